"""Compare this server's history with that of a client or of another server.

Every response to a client carries a mark (`distinv.wire.mark`). Before the client switches to
another server, it asks whether that server's history contains its latest mark. Relays also put
their marks into beacons, which lets them detect that the database or stream holding their log has
been copied.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from msgspec.structs import replace

from distinv._util.throttle import Throttle
from distinv.entry import NodeId
from distinv.server.client_handler import ClientHandler
from distinv.server.context import Context
from distinv.server.machine import Machine
from distinv.wire.batch import opened_at
from distinv.wire.endpoint import Incoming
from distinv.wire.mark import HASH_PREFIX_BYTES, Mark, decode_mark_untrusted
from distinv.wire.messages import (
    Answer,
    Beacon,
    HistoryAnswer,
    HistoryQuery,
    Reply,
    ServerInfo,
    SessionOpened,
)

_MARKED = (Reply, Answer, SessionOpened)


class _Fork(NamedTuple):
    server: ServerInfo
    seen_at: int
    commit: int
    """This server's commit index at `seen_at`."""


class Histories:
    def __init__(self, context: Context, client_handler: ClientHandler) -> None:
        self._node = context.node
        self._send = context.send
        self._log = context.log
        self._client_handler = client_handler
        self._cluster_name = context.settings.cluster_name
        self._max_forks = context.limits.servers_max
        self._silence_us = 3 * context.timing.beacon_us
        self._alarms = Throttle(context.timing.alarm_us, context.limits.servers_max)
        self.forked: dict[int, _Fork] = {}
        """Servers that have this cluster's id but a different history."""
        self._mark = 0, b""

    @property
    def _machine(self) -> Machine:
        return self._client_handler.permissions.machine  # A snapshot may replace the machine.

    def mark(self) -> bytes:
        """Return the encoded mark of everything applied so far, or b"" before the first entry."""
        machine = self._machine
        index, _, entry_hash = machine.position
        if index != self._mark[0]:
            mark = Mark(index, entry_hash[:HASH_PREFIX_BYTES], *machine.ledger_end())
            self._mark = index, mark.encode()
        return self._mark[1]

    def marked(self, messages: list[tuple[NodeId, Any]]) -> list[tuple[NodeId, Any]]:
        """Add the mark to each client's first response in a turn.

        The first is enough, because links deliver in order.
        """
        done: set[NodeId] = set()
        for at, (client, message) in enumerate(messages):
            if client not in done and type(message) in _MARKED:
                done.add(client)
                messages[at] = client, replace(message, mark=self.mark())
        return messages

    def _holds(self, mark: Mark) -> bool | None:
        """Return whether this history contains the mark, or None if this server may be lagging."""
        node = self._node
        if mark.log_index < node.log.base.index:
            return self._machine.ledger_checksum(mark.seq, mark.number) == mark.checksum
        own = node.log.position(mark.log_index)
        if own is not None and own.hash.startswith(mark.hash_prefix):
            return True
        return False if mark.log_index <= node.commit else None

    def _holds_session(self, query: HistoryQuery) -> bool | None:
        """Return whether this history contains the session, or None if this server may be lagging.

        The mark alone is not enough, because rejected and cancelled commands have no ledger row.
        """
        machine = self._machine
        last = machine.last_number(query.session)
        if last is None:  # The session has expired or has not been opened yet.
            return True if opened_at(query.session) <= machine.position.index else None
        if machine.session_nonce(query.session) != query.nonce:
            return False
        return True if last >= query.answered else None

    def _decide(
        self,
        holds: Callable[[], bool | None],
        client: NodeId | None,
        callback: Callable[[bool], None],
    ) -> None:
        """Call `callback` with the result of `holds`, after a read barrier if necessary. If the
        barrier fails, notify `client`.
        """
        held = holds()
        if held is None:
            self._client_handler.reads.after_barrier(client, 0, lambda: callback(bool(holds())))
        else:
            callback(held)

    # --- clients ------------------------------------------------------------------------------

    def on_query(self, client: NodeId, query: HistoryQuery, now: int) -> None:
        def holds() -> bool | None:
            # A client that was idle when the log was copied has a mark that is in both histories.
            if mark is None or query.server in self.forked:
                return False
            return self._holds(mark) and self._holds_session(query)

        def answer(held: bool) -> None:
            self._send(client, HistoryAnswer(query.mark, held), max(now, self._node.now))

        mark = decode_mark_untrusted(query.mark)
        self._decide(holds, client, answer)

    # --- other servers ------------------------------------------------------------------------

    def on_beacon(
        self, incoming: Incoming, beacon: Beacon, now: int, on_fork: Callable[[Incoming, int], None]
    ) -> None:
        """Check a relay of this cluster, and call `on_fork`, now or later, if it has diverged."""

        def conclude(held: bool) -> None:
            fork = self.forked.get(incoming.peer)
            if not held:
                self._note_fork(incoming, beacon, now)
                on_fork(incoming, now)
            elif fork and mark and mark.log_index > max(fork.commit, self._node.log.base.index):
                del self.forked[incoming.peer]  # The peer has since read new records of this log.

        mark = decode_mark_untrusted(beacon.mark)
        if beacon.forked == self._node.self_id:
            conclude(False)
        elif mark is not None:
            self._decide(lambda: self._holds(mark), None, conclude)

    def _note_fork(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        peer, name = incoming.peer, beacon.server_name
        if self.forked.pop(peer, None) is None and len(self.forked) >= self._max_forks:
            del self.forked[next(iter(self.forked))]
        server = ServerInfo(peer, name, incoming.address, beacon.role, beacon.log_index, False)
        self.forked[peer] = _Fork(server, now, self._node.commit)
        if self._alarms.allows(peer, now):
            host, port = incoming.address
            self._log(
                f"another cluster is also named {self._cluster_name!r}: server {name} at "
                f"{host}:{port} has this cluster's id but a different history, so one of the two "
                "uses a copy of the shared log. The histories will not be merged; stop the "
                "servers that use the copy",
                "error",
            )

    def forks(self) -> tuple[ServerInfo, ...]:
        """Return the diverged servers that were seen recently."""
        since = self._node.now - self._silence_us
        return tuple([each.server for each in self.forked.values() if each.seen_at >= since])
