"""Tracks who uses each cluster key, so that an operator can see who would lose access if a key were
dropped.
"""

from collections.abc import Callable, Container

from distinv.entry import NodeId
from distinv.server.clients.handler import ClientHandler
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import KeyInUse, KeyUser

_REMEMBERED_MAX = 1_000
_NAMED_MAX = 200
"""Maximum number of users listed per key in one status reply."""


class KeyUsers:
    """The users of each key. Offline users are remembered for as long as this server runs."""

    def __init__(
        self,
        client_handler: ClientHandler,
        endpoint: Endpoint,
        server_name: Callable[[NodeId], str | None],
    ) -> None:
        """The `server_name` callback returns the name of a peer, or None if the peer is not a known
        server.
        """
        self._client_handler = client_handler
        self._endpoint = endpoint
        self._server_name = server_name
        self._seen: dict[tuple[str, str, int, bytes], int] = {}
        """The time at which each user (a credential name, host or server) last used each key. The
        most recent use comes last.
        """

    def update(self, now: int) -> None:
        """Record the current key users. Call this often enough that no peer can connect and time
        out between two calls.
        """
        client_handler, keys, seen = self._client_handler, self._endpoint.key_prints, self._seen
        if not keys:
            return
        for peer, address, key, seen_at in self._endpoint.connected_peers():
            user: tuple[str, str, int] | None = None
            # A credential holder keeps its identity when its address changes.
            if peer in client_handler.permissions.holders:
                user = client_handler.permissions.holders[peer].name, "", 0
            elif (name := self._server_name(peer)) is not None:
                # A server that forwards commands also appears as a client, so check for servers
                # first.
                user = name, "", peer
            elif peer in client_handler.clients:
                user = "", "" if address is None else address[0], 0
            if user is not None and key in keys:
                seen[*user, key] = max(seen_at, seen.pop((*user, key), 0))
        while len(seen) > _REMEMBERED_MAX:
            del seen[next(iter(seen))]

    def report(self, now: int, revoked: Container[str]) -> tuple[KeyInUse, ...]:
        """Return the users of each key, for the status report. Names in `revoked` are left out,
        because they need no key.
        """
        self.update(now)
        found: dict[bytes, list[KeyUser]] = {key: [] for key in self._endpoint.key_prints}
        for (name, host, server, key), seen_at in reversed(self._seen.items()):
            # A server needs its key even if a revoked credential has the same name.
            if key in found and len(found[key]) < _NAMED_MAX and (server or name not in revoked):
                silent_s = max(0, now - seen_at) // 1_000_000
                found[key].append(KeyUser(name, host, silent_s, server))
        return tuple([KeyInUse(key, tuple(user)) for key, user in found.items()])
