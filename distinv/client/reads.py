"""A client's reads and admin requests. They are unordered, and are retried whenever a retry may
help.

Local reads have their own queue. They can be answered without a leader, so they must not wait for
requests that need one.
"""

from collections import OrderedDict
from collections.abc import Callable

import msgspec
from attrs import define, field

from distinv.client.availability import RETRY_AFTER
from distinv.client.context import Context
from distinv.client.retries import Backoff
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    TimedOut,
    Unavailable,
)
from distinv.wire.messages import AdminRequest, Answer, Query, QueryFailed

TIMEOUT_DOUBLINGS_MAX = 8

_FINAL = {
    "invalid_request": InvalidRequest,
    "unknown_server": NotFound,
    "permission_denied": PermissionDenied,
}
"""Failure reasons that a retry cannot fix, with their exception classes."""

_NOT_STARTED = ("not_leader", "overloaded")

_NOT_CONFIRMED = (
    "The cluster has not confirmed the request in time. It may have taken effect, or may do so "
    "later. `distinv status` shows the voters and the leader; it is safe to send the request "
    "again."
)
_LOGGED = ("switch", "limits")
"""The admin requests that append a command to the log."""
_RETRY_REJECTED = (
    "The change may have taken effect. It was not confirmed, and its retry was rejected"
)


def too_many_reads(limit: int) -> Overloaded:
    text = f"This client has too many pending reads. The limit is {limit} (`Limits.pending_reads`)."
    return Overloaded(text, retry_after=RETRY_AFTER)


class PendingRead(msgspec.Struct, eq=False):
    """A pending read or admin request. `id` is the request number on the wire."""

    linearizable: bool
    min_seq: int
    body: bytes
    deadline: int
    reads: Reads
    id: int = 0
    admin: tuple[str, int, bool, str] | None = None
    """The tuple (action, server, confirmed, name) for an admin request, or None for a read."""
    patience_us: int = 0
    """Time that the server may wait for new changes before it responds."""
    may_extend: bool = False
    """Whether the deadline is only the default one, and moves while the read makes progress."""
    begun: bool = False
    """Whether a leader may have started to process the request.

    Set when an attempt goes unanswered, or fails for a reason that is not in `_NOT_STARTED`.
    """
    unsettled: bool = False
    """Whether the request may have taken effect.

    This is stricter than `begun`, which is also set by a "no leader" response.
    """
    sent_at: int = 0
    first_sent_at: int = 0
    """Time at which the read was sent as a `ShortQuery`."""
    timeouts: int = 0
    """Number of consecutive timeouts of this request. Timeouts caused by a dead server are not
    counted.
    """
    reason: str = ""
    """Reason why the last attempt failed."""

    @property
    def removes_server(self) -> bool:
        """Whether this request removes a server.

        If a retry of such a request gets the error "unknown_server", the removal has succeeded.
        """
        return self.admin is not None and self.admin[0] in ("remove", "leave")

    def expire(self, now: int) -> None:
        self.reads.give_up(self)


@define(eq=False)
class _Queue:
    """A queue of unsent reads, and the reads that await a response from the current server."""

    backoff: Backoff
    waiting: OrderedDict[int, PendingRead] = field(factory=OrderedDict)
    sent: OrderedDict[int, PendingRead] = field(factory=OrderedDict)
    resume_at: int = 0
    paused: bool = False

    def pausing(self, now: int) -> bool:
        self.paused = self.paused and now < self.resume_at
        return self.paused

    def pause(self, now: int) -> None:
        if not self.paused:
            self.paused = True
            self.resume_at = now + self.backoff.pause_us()

    def requeue(self, read: PendingRead) -> None:
        del self.sent[read.id]
        self.waiting[read.id] = read
        self.waiting.move_to_end(read.id, last=False)


class Reads:
    """All pending reads and admin requests of one client."""

    def __init__(self, context: Context, unavailable: Callable[[str], DistinvError]) -> None:
        self.open: dict[int, PendingRead] = {}
        """Pending reads by id."""
        self.long_polls = 0
        """Number of pending reads that wait for new changes."""
        self._calls = context.calls
        self._timing = timing = context.timing
        self._limits = context.limits
        self._unavailable = unavailable
        floor_us, ceiling_us = timing.client_backoff_floor_us, timing.client_backoff_ceiling_us
        self._local = _Queue(Backoff(context.random, floor_us, ceiling_us))
        self._strict = _Queue(Backoff(context.random, floor_us, ceiling_us))
        """Queue for requests that need a leader: linearizable reads and admin requests."""
        self._queues = (self._local, self._strict)
        self._timeout_at = 0
        """Earliest time at which a request can time out. The value is recomputed once that time is
        reached.
        """

    def submit(
        self,
        body: bytes,
        linearizable: bool,
        min_seq: int,
        deadline: int,
        admin: tuple[str, int, bool, str] | None = None,
        patience_us: int = 0,
        may_extend: bool = False,
    ) -> int:
        """Queue a read or an admin request, and return its id. Raises Overloaded."""
        if len(self.open) >= self._limits.pending_reads:
            raise too_many_reads(self._limits.pending_reads)
        read = PendingRead(
            linearizable, min_seq, body, deadline, self, 0, admin, patience_us, may_extend
        )
        return self.enter(read)

    def enter(self, read: PendingRead) -> int:
        """Register and queue a read that has been admitted, and return its id."""
        call = self._calls.enter(read)
        if read.patience_us:
            self.long_polls += 1
        self.open[call] = self._queue_of(read).waiting[call] = read
        return call

    def enter_as_sent(self, read: PendingRead, now: int) -> None:
        """Register a short read whose attempt is about to be reported to `failed`."""
        self.enter(read)
        queue = self._queue_of(read)
        queue.waiting.move_to_end(read.id, last=False)
        self._take(queue, now)

    def reset_backoff(self, read: PendingRead) -> None:
        """Record that a short read has succeeded."""
        self._queue_of(read).backoff.failures = 0

    def _queue_of(self, read: PendingRead) -> _Queue:
        return self._strict if read.linearizable else self._local

    def detach(self, read: PendingRead) -> DistinvError | None:
        """Drop a cancelled request. If it was an admin request, return an error that says whether
        it may still take effect.
        """
        end = None if read.admin is None else self._unanswered(read)
        self._calls.abandon(read.id)
        self._drop(read)
        return end

    def give_up(self, read: PendingRead) -> None:
        """Fail a request whose deadline has passed."""
        self._calls.fail(read.id, self._unanswered(read))
        self._drop(read)

    def _drop(self, read: PendingRead) -> _Queue:
        del self.open[read.id]
        if read.patience_us:
            self.long_polls -= 1
        queue = self._queue_of(read)
        if queue.sent.pop(read.id, None) is None:
            del queue.waiting[read.id]
        return queue

    def _unanswered(self, read: PendingRead) -> DistinvError:
        """Return the error for an unanswered request.

        The error is `OutcomeUnknown` for an admin request that may still take effect, and
        `Unavailable` otherwise.
        """
        in_flight = read.unsettled or read.id in self._queue_of(read).sent
        if read.admin is not None and in_flight:
            return OutcomeUnknown(_NOT_CONFIRMED)
        error = self._unavailable(read.reason)
        if read.min_seq and not read.reason and isinstance(error, TimedOut):
            return Unavailable(f"The server did not reach seq {read.min_seq} in time.")
        return error

    @property
    def in_flight(self) -> bool:
        """Whether any request awaits a response from the current server."""
        return bool(self._local.sent or self._strict.sent)

    @property
    def has_backlog(self) -> bool:
        """Whether any request is waiting to be sent."""
        return bool(self._local.waiting or self._strict.waiting)

    def next_query(self, now: int, *, local_only: bool = False) -> Query | AdminRequest | None:
        """Return the next request to send, or None if no queue can send now."""
        for queue in (self._local,) if local_only else self._queues:
            fits = queue.waiting and len(queue.sent) < self._limits.session_window
            if fits and not (queue.paused and queue.pausing(now)):
                return self._take(queue, now)
        return None

    def _take(self, queue: _Queue, now: int) -> Query | AdminRequest:
        _, read = queue.waiting.popitem(last=False)
        read.sent_at = now
        overdue_at = self._overdue_at(read)
        if not self.in_flight or overdue_at < self._timeout_at:
            self._timeout_at = overdue_at
        queue.sent[read.id] = read
        if read.admin is not None:
            return AdminRequest(read.id, *read.admin)
        return Query(
            read.id,
            read.linearizable,
            read.min_seq,
            read.body,
            read.patience_us,
        )

    def answer(self, message: Answer) -> None:
        """Complete a request with its response. The response may come from any server, and may
        belong to an earlier attempt.
        """
        read = self.open.get(message.number)
        if read is not None:
            self._drop(read).backoff.failures = 0
            self._calls.finish(read.id, message.result)

    def on_progress(self, number: int, now: int) -> None:
        """Keep waiting for a read that a server is working on. A retry would start from nothing."""
        read = self.open.get(number)
        if read is None:
            return
        read.sent_at = now
        timeout_us = self._timing.client_deadline_us
        if read.may_extend and read.deadline - now < timeout_us // 2:
            self._calls.postpone(read, now + timeout_us)

    def on_link_progress(self, progress_at: int, after_call: int) -> None:
        """Keep waiting for the requests in flight that are younger than the call `after_call`."""
        for read in self._sent():
            if read.id > after_call and read.sent_at < progress_at:
                self.on_progress(read.id, progress_at)

    def failed(self, message: QueryFailed, now: int) -> None:
        for queue in self._queues:
            read = queue.sent.get(message.number)
            if read is not None:
                self._fail(queue, read, message, now)
                return

    def _fail(self, queue: _Queue, read: PendingRead, message: QueryFailed, now: int) -> None:
        read.reason = message.reason
        read.timeouts = 0
        if message.reason == "unknown_server" and read.removes_server and read.begun:
            self._drop(read)
            self._calls.finish(read.id)  # The server is gone, as requested.
            return
        final = _FINAL.get(message.reason)
        if final is not None:
            error: DistinvError = final(message.detail)
            what = "" if read.admin is None else read.admin[0]
            if what in _LOGGED and read.unsettled:
                error = OutcomeUnknown(f"{_RETRY_REJECTED}: {message.detail}")
            self._drop(read)
            self._calls.fail(read.id, error)
            return
        read.begun |= message.reason not in _NOT_STARTED
        read.unsettled |= message.reason == "not_yet"
        queue.requeue(read)
        queue.pause(now)

    def rewind(self) -> None:
        """Queue all sent requests again, oldest first, after a server change or a link reset."""
        for queue in self._queues:
            for read in reversed(list(queue.sent.values())):
                read.begun = read.unsettled = True
                queue.requeue(read)

    def resume(self) -> None:
        """End any backoff, because there is a new leader."""
        for queue in self._queues:
            queue.paused = False

    def on_paused(self, now: int) -> None:
        """Restart the timeouts, because this process was paused and may have missed responses."""
        for read in self._sent():
            read.sent_at = now

    def check_timeout(self, now: int) -> bool:
        """Return whether a response is overdue. If so, the client should try another server.

        Each overdue request has its timeout doubled. Other requests keep their timeouts.
        """
        if not self.in_flight or now < self._timeout_at:
            return False
        sent = self._sent()
        overdue = [each for each in sent if now >= self._overdue_at(each)]
        for read in overdue:
            read.timeouts += 1
        self._timeout_at = min(map(self._overdue_at, sent))
        return bool(overdue)

    def _sent(self) -> list[PendingRead]:
        return [*self._local.sent.values(), *self._strict.sent.values()]

    def _overdue_at(self, read: PendingRead) -> int:
        doublings = min(read.timeouts, TIMEOUT_DOUBLINGS_MAX)
        return read.sent_at + (self._timing.client_read_us << doublings)

    def deadline(self, *, paused: bool = True) -> int | None:
        """Return the time of the next timeout.

        If `paused` is true, the end of a queue's backoff also counts as a timeout.
        """
        first = self._timeout_at if self.in_flight else None
        for queue in self._queues if paused else ():
            if queue.paused and queue.waiting:
                first = queue.resume_at if first is None else min(first, queue.resume_at)
        return first
