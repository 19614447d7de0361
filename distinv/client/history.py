"""Keep a client within one history.

Invariant: a client sends commands and linearizable reads only to a server process that has shown
that its history holds everything the client has seen. So after a restore, or beside a copy, no
session, seq or reservation id that it remembers can come to mean something else.

A server that cannot decide, because it lags and has no leader, still gets local reads.
"""

from __future__ import annotations

from distinv.config import Timing
from distinv.entry import NodeId
from distinv.wire.endpoint import Endpoint
from distinv.wire.mark import MARKS_SINCE, decode_mark_untrusted
from distinv.wire.messages import HistoryAnswer, HistoryQuery

PATIENCE_DOUBLINGS = 4

_Process = tuple[NodeId, int]
"""A server and its boot, which is 0 while there is no link."""


class HistoryCheck:
    def __init__(self, endpoint: Endpoint, timing: Timing) -> None:
        self._endpoint = endpoint
        self._timing = timing
        self._silences = 0
        self.forget()

    def forget(self) -> None:
        """Start without a history."""
        self._mark = b""
        self._holder: _Process = (NodeId(0), 0)
        """The process that is known to hold the mark."""
        self.restart()

    def restart(self) -> None:
        """The current server has changed, or its link was reset."""
        self._asked: _Process | None = None
        self._asked_at = 0
        self._retry_at: int | None = None
        self.undecided = ""
        """Why the current server cannot decide; empty unless it has said so."""

    @property
    def has_data(self) -> bool:
        """The client has seen the effects of a command."""
        mark = decode_mark_untrusted(self._mark)
        return mark is not None and mark.seq > 0

    @property
    def under_way(self) -> bool:
        return self._asked is not None

    def _process(self, server: NodeId) -> _Process:
        return server, self._endpoint.boot_of(server)

    def saw(self, server: NodeId, mark: bytes, *, checked: bool) -> None:
        """An answer has arrived. `checked`: its request is only ever sent after the check."""
        if mark > self._mark:
            process = self._process(server)
            if checked or process == self._holder or not self._mark:
                self._mark, self._holder = mark, process

    def allows(self, server: NodeId) -> bool:
        """Whether anything may be sent to this server. A server of protocol 2 cannot be asked."""
        allowed = (
            not self._mark
            or self._holder == (server, self._endpoint.boot_of(server))
            or 0 < self._endpoint.protocol_of(server) < MARKS_SINCE
        )
        if allowed and (self._asked is not None or self.undecided):
            self.restart()
        return allowed

    def begin(self, server: NodeId, now: int) -> bool:
        """Whether it is time to connect to the server or, once connected, to send `query`."""
        process = self._process(server)
        if self._asked == process or (self._retry_at is not None and now < self._retry_at):
            return False
        self._asked, self._asked_at, self._retry_at = process, now, None
        return True

    def query(self, session: int, nonce: int, answered: int) -> HistoryQuery:
        return HistoryQuery(self._mark, self._holder[0], session, nonce, answered)

    def on_answer(self, server: NodeId, answer: HistoryAnswer) -> None:
        """The current server holds the mark that it was asked about."""
        if answer.mark == self._mark:
            self._holder = self._process(server)
        self._silences = 0
        self.restart()

    def on_failed(self, reason: str, now: int) -> None:
        self._asked, self._retry_at = None, now + self._timing.client_ping_us
        self.undecided = reason

    def resume(self) -> None:
        """There is a new leader, so the server may be able to decide now."""
        self._retry_at = None

    def forgive(self, now: int) -> None:
        """This process was paused, so the silence so far proves nothing."""
        self._asked_at = now

    def lose_patience(self, now: int) -> bool:
        """Whether the answer is overdue, so that another server should be tried."""
        overdue = self._asked is not None and now >= self._overdue_at()
        self._silences += overdue
        return overdue

    def _overdue_at(self) -> int:
        doublings = min(self._silences, PATIENCE_DOUBLINGS)
        return self._asked_at + (self._timing.client_read_us << doublings)

    def deadline(self) -> int | None:
        return self._retry_at if self._asked is None else self._overdue_at()
