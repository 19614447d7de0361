"""Versions of the server's components for a shared log. `Relay` has its own module.

On a shared log, a server's store may lack commands that other servers have already acknowledged.
These components therefore catch up with the log before they read the store (a read barrier).
"""

from functools import partial

from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.errors import InvalidRequest
from distinv.server.admin.control import Control
from distinv.server.backend import LogBackend
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import CheckCommand, Checked, Context
from distinv.server.peers.handler import Peers
from distinv.sharedlog.records import COMMAND_BYTES_MAX
from distinv.sharedlog.relay import LogSettings, Relay
from distinv.wire.events import Incoming
from distinv.wire.messages import AdminRequest, Beacon, ClusterDissolved, Request


def shared_log_backend(settings: LogSettings) -> LogBackend:
    return LogBackend(partial(Relay, settings), _RelayClientHandler, _RelayControl, _RelayPeers)


class _RelayClientHandler(ClientHandler):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._check_command = partial(_check_size, context.check_command)
        self._denied: dict[NodeId, tuple[int, int]] = {}
        """Maps each client to the (session, command number) of its last denied command.

        The first denial may rest on outdated state, so the client must retry. If the retry is
        denied too, the denial is final.
        """

    def drop_idle_clients(self, before: int) -> None:
        super().drop_idle_clients(before)
        self._denied = {peer: key for peer, key in self._denied.items() if peer in self.clients}

    def _may_be_opened_later(self, session: int) -> bool:
        return self.permissions.is_ahead(session)

    def _deny(self, client: NodeId, message: Request, claims: Claims, reason: str) -> None:
        key = (message.session, message.number)
        if claims.locations and self._denied.get(client) != key:
            # The command may refer to a reservation that another server has just created.
            self.reads.after_barrier(client, 0, lambda: self._denied.update({client: key}))
            self._reject(client, key, message.copy, "overloaded")
        else:
            super()._deny(client, message, claims, reason)

    def on_installed(self) -> None:
        super().on_installed()
        self._waiting.clear()  # The outcomes are unknown, as the sessions may have ended.


def _check_size(check_command: CheckCommand, command: bytes) -> Checked:
    if len(command) > COMMAND_BYTES_MAX:
        raise InvalidRequest(
            f"a command on a shared log can have at most {COMMAND_BYTES_MAX} bytes"
        )
    return check_command(command)


class _RelayControl(Control):
    _node: Relay

    def _on_cluster_request(self, client: NodeId, message: AdminRequest, now: int) -> None:
        """Catch up with the log before handling an admin request.

        Another server may have just revoked or reinstated a credential.
        """
        relay, term = self._node, self._node.term

        def decide() -> None:
            if relay.term != term:  # The client may have moved to another server.
                self.admin.deny(client, message, "not_yet")
            elif client == relay.self_id or client in self._client_handler.clients:
                # The rights of a disconnected client are no longer known.
                self._decide_admin_request(client, message, relay.now, term)

        self._client_handler.reads.after_barrier(client, message.number, decide)


class _RelayPeers(Peers):
    def _beacon_mark(self) -> bytes:
        """Return the history mark to send in beacons, so that peers can detect a copied log."""
        return self.announcer.histories.mark()

    def _on_peer_beacon(self, incoming: Incoming, message: Beacon, now: int) -> None:
        """Ignore the beacon. Servers learn about each other from the shared log instead."""

    def _on_dissolved(self, incoming: Incoming, message: ClusterDissolved, now: int) -> None:
        """Ignore the message, because a cluster on a shared log never dissolves."""
