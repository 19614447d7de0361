"""A client's numbered stream of commands, each applied at most once and in submission order.

The exactly-once guarantee rests on two rules:

1. *A number that has been sent is never reused for another command.* If the caller cancels, a
   cancellation is sent under the same number, and the log decides which of the two came first.
2. *An attempt stays unresolved until a "not appended" reply names that attempt.* Only a command
   without unresolved attempts is known not to have been applied.

When an attempt is lost or not appended, the stream goes back to the first unanswered number, and
resends everything from there as new attempts (go-back-N).

Session states: none → opening (on the first command) → open → draining (the session has expired,
but commands in flight still await replies) → none.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator

import msgspec
from attrs import define

from distinv.client.availability import RETRY_AFTER
from distinv.client.context import Context
from distinv.client.open_calls import OpenCalls
from distinv.client.retries import Backoff
from distinv.config import Limits
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    StoreDamaged,
    Unavailable,
    VersionMismatch,
)
from distinv.inventory.protocol.commands import session_key
from distinv.wire.messages import OpenSession, Reply, Request, RequestNotAppended, SessionOpened

TIMEOUT_DOUBLINGS_MAX = 3
BULK_BYTES = 8 << 10
"""Size from which a command is costly to repeat. Such a command has hundreds of lines."""

_FINAL_REJECTIONS: dict[str, type[DistinvError]] = {
    "invalid_request": InvalidRequest,
    "version_mismatch": VersionMismatch,
    "permission_denied": PermissionDenied,
    "store_damaged": StoreDamaged,
    "duplicate_cluster": Unavailable,
}
"""Rejection reasons that a retry cannot fix, with their exception classes."""


class PendingCommand(msgspec.Struct, eq=False):
    """A command that has not been decided yet. An empty body marks a cancelled command."""

    body: bytes
    deadline: int
    key: str | None
    """The caller's idempotency key."""
    stream: CommandStream
    trace: bytes = b""
    id: int = 0
    number: int = 0
    """Number within the session, or 0 until the command is first sent."""
    attempts: int = 0
    unresolved_attempts: int = 0
    """Bit mask of the attempts that may have been applied.

    Bit n is set when attempt n is sent, and cleared when a server replies that the attempt was not
    appended.
    """
    timeouts: int = 0
    """Number of attempts that timed out."""
    reason: str = ""
    """Reason why the last attempt was not appended."""
    bytes_in_flight: int = 0

    def expire(self, now: int) -> None:
        self.stream.give_up(self)


class StreamProgress(msgspec.Struct, frozen=True):
    """The session that a stream uses, and how far the stream has come in it."""

    session: int
    nonce: int
    finished: int
    """Number up to which all commands of the session are finished."""


class CommandStream:
    """The stream of commands from one client.

    The caller must send the messages from `next_open` and `requests` in order.
    """

    def __init__(self, context: Context, unavailable: Callable[[str], DistinvError]) -> None:
        self.session = 0
        """Id of the open session, or 0 if there is none."""
        self.held = 0
        """Number of commands that are waiting to be sent or decided."""
        self.retries = 0
        """Number of times that a command was resent."""
        self._calls = context.calls
        self._nonces = context.nonces or context.random
        timing = context.timing
        self._timing = timing
        self._limits = context.limits
        self._name = context.name
        self._unavailable = unavailable
        self._backoff = Backoff(
            context.random, timing.client_backoff_floor_us, timing.client_backoff_ceiling_us
        )
        self.unclaimed = UnclaimedOutcomes(context.calls, context.limits)
        self._waiting: OrderedDict[int, PendingCommand] = OrderedDict()
        """Commands that have no number yet, by call id, in the order in which to send them."""
        self._window: dict[int, PendingCommand] = {}
        """Commands that have a number and no reply yet, by number."""
        self._lowest = 1
        """Lowest number without a reply, or `_next` if the window is empty."""
        self._next = 1
        """Number that the next new command gets."""
        self._cursor = 1
        """Number of the next command to send. Commands with lower numbers have been sent to the
        current server.
        """
        self._bytes_held = 0
        self._bytes_in_flight = 0
        self._draining = False
        self._again: list[PendingCommand] = []
        """Commands that were not applied before the session expired. They are resent in the next
        session.
        """
        self._nonce = self._new_nonce()
        """Identifies the request to open a session, so that repeating it opens only one."""
        self._open_attempts = 0
        self._open_in_flight = False
        self._reason = ""
        """The latest reason why a request was not appended, to explain a later timeout."""
        self._resume_at = 0
        self._paused = False
        """Whether the stream is backing off until `_resume_at`."""
        self._quiet_since = 0
        """Start of the current wait for a reply."""
        self._timeouts = 0
        """Number of consecutive timeouts, each of which doubles the next."""

    # --- Calls --------------------------------------------------------------------------------

    def submit(self, body: bytes, deadline: int, key: str | None, trace: bytes = b"") -> int:
        """Queue a command, and return its call id. Raises InvalidRequest or Overloaded."""
        limits = self._limits
        size = len(body)
        if not 0 < size <= limits.client_window_bytes:
            raise InvalidRequest(
                f"The command has {size} bytes, but must have between 1 and "
                f"{limits.client_window_bytes}."
            )
        bytes_held = self._bytes_held + size
        if self.held >= limits.pending_commands:
            raise _overloaded(f"{limits.pending_commands} commands (`Limits.pending_commands`)")
        if bytes_held > limits.client_queue_bytes:
            raise _overloaded(f"{limits.client_queue_bytes} bytes (`Limits.client_queue_bytes`)")
        command = PendingCommand(body, deadline, key, self, trace)
        call = self._calls.enter(command)
        self._waiting[call] = command
        self.held += 1
        self._bytes_held = bytes_held
        return call

    def detach(self, command: PendingCommand) -> DistinvError:
        """Drop a cancelled call, and return the error that describes its outcome.

        If the command has already been sent, its command number is not reused.
        """
        self._calls.abandon(command.id)
        end = self._unanswered(command)
        self._cancel(command)
        return end

    def give_up(self, command: PendingCommand) -> None:
        """Fail an unanswered call, and cancel its command."""
        self._calls.fail(command.id, self._unanswered(command))
        self._cancel(command)

    def _unanswered(self, command: PendingCommand) -> DistinvError:
        """Return OutcomeUnknown if any attempt is unresolved, and Unavailable otherwise."""
        if command.number and command.unresolved_attempts:
            return self._unknown(command)
        return self._unavailable(command.reason or self._reason)

    def knows(self, session: int, number: int) -> bool:
        """Return whether this client knows a command's outcome, or is going to learn it."""
        undecided = session == self.session and number in self._window
        return undecided or (session, number) in self.unclaimed.results

    # --- Sending ------------------------------------------------------------------------------

    @property
    def in_flight(self) -> bool:
        """Whether any request awaits a reply from the current server."""
        return self._cursor > self._lowest or self._open_in_flight

    @property
    def is_bulk(self) -> bool:
        """Whether the oldest unanswered command is large. All later commands must wait for it."""
        oldest = self._window.get(self._lowest)
        return oldest is not None and len(oldest.body) >= BULK_BYTES

    @property
    def progress(self) -> StreamProgress:
        finished = 0 if self._draining else self._lowest - 1
        return StreamProgress(self.session, self._nonce, finished)

    def succeed(self, old: CommandStream, progress: StreamProgress) -> None:
        """Continue the session of `old` from its `progress` at a time when it held no command."""
        self.session = progress.session
        self._nonce = progress.nonce
        self._lowest = self._next = self._cursor = progress.finished + 1
        self.retries = old.retries
        self._open_attempts = old._open_attempts
        for (session, number), result in old.unclaimed.results.items():
            self.unclaimed.keep(session, number, result)

    def next_open(self, now: int, *, pass_on: bool = False) -> OpenSession | None:
        """Return the request that opens a session, if commands are waiting and it is due."""
        if self._open_in_flight or not self._waiting or self._pausing(now):
            return None
        self._open_in_flight = True
        self._open_attempts += 1
        self._quiet_since = now
        return OpenSession(self._nonce, self._name, self._open_attempts, pass_on)

    def requests(self, now: int, *, pass_on: bool = False) -> Iterator[Request]:
        """Yield as many requests as the session's window allows, and mark them as sent.

        If `pass_on` is true, the requests ask the server to forward them to the leader.
        """
        if self._draining:
            return
        if self._paused and self._pausing(now):
            return
        window = self._window
        limits = self._limits
        while True:
            # Choose a command. After going back, resend the unanswered ones before any new one.
            if self._cursor < self._next:
                command = window.get(self._cursor)
                if command is None:  # This one has been answered.
                    self._cursor += 1
                    continue
            elif self._waiting and self._next - self._lowest < limits.session_window:
                _, command = self._waiting.popitem(last=False)
            else:
                return
            is_new = not command.number

            # Stop at the byte limit, but always allow one command in flight.
            size = len(command.body)
            bytes_before = self._bytes_in_flight
            if bytes_before and bytes_before + size > limits.client_window_bytes:
                if is_new:
                    self._queue_first(command)
                return

            # Record the attempt.
            if self._cursor <= self._lowest:
                self._quiet_since = now  # Nothing was in flight, so the timeout starts now.
            if is_new:
                command.number = self._next
                window[self._next] = command
                self._next += 1
            else:
                self.retries += 1
            self._cursor = command.number + 1
            command.attempts += 1
            if command.body:  # A cancellation cannot apply the command, so it adds no doubt.
                command.unresolved_attempts |= 1 << command.attempts
            command.bytes_in_flight = size
            self._bytes_in_flight = bytes_before + size
            yield Request(
                self.session,
                command.number,
                command.attempts,
                self._lowest,
                command.body,
                pass_on,
                b"",
                command.trace,
            )

    def _queue_first(self, command: PendingCommand) -> None:
        """Put a command at the front of the send queue."""
        self._waiting[command.id] = command
        self._waiting.move_to_end(command.id, last=False)

    # --- Replies ------------------------------------------------------------------------------

    def opened(self, message: SessionOpened, now: int) -> None:
        """Adopt a new session, unless the message is a duplicate or answers an earlier request."""
        if self.session or message.nonce != self._nonce or message.session <= 0:
            return
        self.session = message.session
        self._open_in_flight = False
        self._note_progress(now)

    def reply(self, message: Reply, now: int) -> None:
        """Complete a command that the log has decided."""
        if message.session != self.session:
            return
        command = self._window.get(message.number)
        if command is None:
            return
        # Replies come in order. If this one skips a command, only a retry gets that command's
        # reply, so the timeout must keep running.
        if message.number == self._lowest:
            self._note_progress(now)
        self._leave_window(command)
        session = message.session
        number = message.number
        result = message.result
        if self.unclaimed.callers:
            self.unclaimed.complete(session, number, result)
        if not self._calls.finish(command.id, result, session, number):
            self.unclaimed.keep(session, number, result)  # The caller has stopped waiting.
        if self._draining:
            self._drain()

    def not_appended(self, message: RequestNotAppended, now: int) -> None:
        """Handle a "not appended" reply to one attempt, usually by backing off and resending."""
        if message.session == 0:
            self._open_not_appended(message, now)
            return
        command = self._window.get(message.number)
        if message.session != self.session or command is None:
            return
        attempt = message.copy
        if not 1 <= attempt <= command.attempts:
            return
        command.unresolved_attempts &= ~(1 << attempt)  # Rule 2.
        # A reply to an attempt that has been or will be repeated anyway needs no further action.
        is_awaited = attempt == command.attempts and command.number < self._cursor
        if message.reason == "session_expired":
            self._draining = True
            if is_awaited:
                self._leave_expired(command)
        else:
            if message.reason != "gap":  # A gap only follows from an earlier command's failure.
                command.reason = message.reason
                self._reason = message.reason
            if is_awaited:
                self._try_again(command, message, now)
        if self._draining:
            self._drain()

    def _try_again(self, command: PendingCommand, message: RequestNotAppended, now: int) -> None:
        """Go back to resend a command that was not appended, or to cancel it if no retry helps."""
        rejection = _FINAL_REJECTIONS.get(message.reason)
        if rejection is not None and command.body:
            self._reject(command, rejection(message.detail))
            self._go_back(command.number)  # A cancellation must use up the number (rule 1).
            return
        self._quiet_since = now  # A server that is busy but answers must not time out.
        # While an attempt is unresolved, a slow leader may still be processing it.
        if not command.unresolved_attempts:
            self._timeouts = 0
        if message.reason == "gap":  # The server is missing an earlier command.
            self._go_back(self._lowest)
        else:
            self._go_back(command.number)
        self._pause(now)

    def _open_not_appended(self, message: RequestNotAppended, now: int) -> None:
        """Back off after a session was not opened, or fail all commands if no retry can help."""
        if message.number != self._nonce or message.copy != self._open_attempts:
            return  # The reply is not about the latest request.
        self._open_in_flight = False
        rejection = _FINAL_REJECTIONS.get(message.reason)
        if rejection is not None:
            for command in [*self._waiting.values()]:
                self._calls.fail(command.id, rejection(message.detail))
                self._cancel(command)
            return
        self._reason = message.reason
        self._pause(now)

    def _reject(self, command: PendingCommand, error: DistinvError) -> None:
        """Fail a command that was permanently rejected, for example as malformed or unsupported.

        If an earlier attempt is still unresolved, the outcome is unknown instead.
        """
        if command.unresolved_attempts:
            self.give_up(command)
            return
        self._calls.fail(command.id, error)
        self._cancel(command)

    def _note_progress(self, now: int) -> None:
        self._quiet_since = now
        self._timeouts = 0
        self._reason = ""
        self._backoff.failures = 0

    # --- Timeouts and retries -----------------------------------------------------------------

    def rewind(self, now: int, *, pause: bool = False) -> None:
        """Resend all commands in flight, because they were lost or the current server has changed.

        Sending starts when the current backoff ends, or when `resume` ends it early.
        """
        was_in_flight = self.in_flight
        self._open_in_flight = False
        self._go_back(self._lowest)
        if pause and was_in_flight:
            self._pause(now)
        if self._draining:
            self._drain()

    def silent(self, now: int) -> None:
        """Record a timeout for every command in flight. Resend each command unless it has used up
        its attempts.
        """
        self._timeouts += 1
        for number in range(self._lowest, self._cursor):
            command = self._window.get(number)
            if command is None or not command.body:
                continue
            command.timeouts += 1
            if command.timeouts >= self._limits.client_attempts:
                self.give_up(command)
        self.rewind(now)

    def resume(self) -> None:
        """End any backoff, because there is a new leader."""
        self._paused = False

    def on_paused(self, now: int) -> None:
        """Restart the timeout, because this process was paused and may have missed replies."""
        self._quiet_since = now

    def on_link_progress(self, progress_at: int, after_call: int) -> None:
        """Restart the timeout, unless the oldest command is older than the call `after_call`."""
        oldest = self._window.get(self._lowest) or next(iter(self._waiting.values()), None)
        if oldest is not None and oldest.id > after_call:
            self._quiet_since = max(self._quiet_since, progress_at)

    def timeout_at(self) -> int | None:
        """Return the time at which the commands in flight time out, or None if there are none."""
        if not self.in_flight:
            return None
        doublings = min(self._timeouts, TIMEOUT_DOUBLINGS_MAX)
        return self._quiet_since + (self._timing.client_answer_us << doublings)

    def deadline(self) -> int | None:
        """Return the time of the next retry or timeout, or None."""
        timeout_at = self.timeout_at()
        if not self._paused or not self.held or self._draining:
            return timeout_at  # No command is waiting for a backoff to end.
        if timeout_at is None:
            return self._resume_at
        return min(self._resume_at, timeout_at)

    def _pause(self, now: int) -> None:
        self._paused = True
        self._resume_at = now + self._backoff.pause_us()

    def _pausing(self, now: int) -> bool:
        """Return whether the stream is still backing off, and end a backoff that is over."""
        if now >= self._resume_at:
            self._paused = False
        return self._paused

    def _go_back(self, number: int) -> None:
        """Treat the commands from `number` on as not in flight, so that `requests` resends them."""
        for later in range(number, self._cursor):
            command = self._window.get(later)
            if command is not None:
                self._bytes_in_flight -= command.bytes_in_flight
                command.bytes_in_flight = 0
        self._cursor = min(self._cursor, number)

    # --- Removing commands --------------------------------------------------------------------

    def _cancel(self, command: PendingCommand) -> None:
        """Drop an unsent command. A sent one stays in the window as a cancellation (rule 1)."""
        self._bytes_held -= len(command.body)
        command.body = b""
        if self._waiting.pop(command.id, None) is not None:
            self.held -= 1

    def _unknown(self, command: PendingCommand) -> OutcomeUnknown:
        key = command.key or session_key(self.session, command.number)
        return OutcomeUnknown(idempotency_key=key)

    def _leave_window(self, command: PendingCommand) -> None:
        """Remove a numbered command that needs no more replies, and advance `_lowest`."""
        del self._window[command.number]
        self.held -= 1
        self._bytes_held -= len(command.body)
        self._bytes_in_flight -= command.bytes_in_flight
        command.bytes_in_flight = 0
        while self._lowest < self._next and self._lowest not in self._window:
            self._lowest += 1

    # --- Session expiry -----------------------------------------------------------------------

    def restart_session(self) -> None:
        """Queue all commands for a new session, because their cluster has accepted none."""
        for command in [*self._window.values()]:
            command.unresolved_attempts = 0
            self._leave_expired(command)
        self._end_draining()

    def _drain(self) -> None:
        """Remove the unsent commands from an expired session, because they would never get a
        reply.
        """
        for number in range(self._cursor, self._next):
            if (command := self._window.get(number)) is not None:
                self._leave_expired(command)
        if not self._window:
            self._end_draining()

    def _leave_expired(self, command: PendingCommand) -> None:
        """Remove a command from an expired session, and keep it for the next one if that is safe.

        It is not safe if an attempt may have been applied: a new session would apply it again.
        """
        self._leave_window(command)
        self.unclaimed.lose(self.session, command.number)
        if not command.body:
            return
        if command.unresolved_attempts:
            self._calls.fail(command.id, self._unknown(command))
            return
        self._bytes_held += len(command.body)
        command.number = command.attempts = 0
        self._again.append(command)

    def _end_draining(self) -> None:
        """Forget the expired session, and queue its unapplied commands first, in their order."""
        for command in sorted(self._again, key=lambda command: command.id, reverse=True):
            if command.id in self._calls.open:
                self.held += 1
                self._queue_first(command)
        self._again = []
        self._draining = False
        self.session = 0
        self._lowest = self._next = self._cursor = 1
        self._nonce = self._new_nonce()
        self._open_attempts = 0

    def _new_nonce(self) -> int:
        return self._nonces.getrandbits(63) | 1


@define(eq=False)
class OutcomeCall:
    """A call that waits for the outcome of an undecided command."""

    deadline: int
    session: int
    number: int
    calls: OpenCalls
    id: int = 0

    def expire(self, now: int) -> None:
        key = session_key(self.session, self.number)
        self.calls.fail(self.id, OutcomeUnknown(idempotency_key=key))


class UnclaimedOutcomes:
    """A cache of command outcomes that arrived after the caller stopped waiting.

    `resolve` looks up outcomes here, because the cluster discards them after delivery. When the
    cache is full, the oldest outcome is evicted. This class also tracks the calls that wait for
    outcomes that have not arrived yet.
    """

    def __init__(self, calls: OpenCalls, limits: Limits) -> None:
        self.callers: dict[tuple[int, int], list[OutcomeCall]] = {}
        """Calls that wait for undecided commands, by session and number."""
        self.results: OrderedDict[tuple[int, int], bytes] = OrderedDict()
        self._calls = calls
        self._count_max = limits.session_window
        self._bytes_max = limits.session_results_bytes
        self._bytes = 0

    def wait_for(self, session: int, number: int, deadline: int) -> int:
        """Start a call that completes with a command's outcome as soon as it is known."""
        result = self.results.get((session, number))
        caller = OutcomeCall(deadline, session, number, self._calls)
        call = self._calls.enter(caller)
        if result is None:
            # Drop the calls that have ended, so that repeated lookups cannot grow the list.
            earlier = self.callers.get((session, number), [])
            still_waiting = [other for other in earlier if other.id in self._calls.open]
            self.callers[session, number] = [*still_waiting, caller]
        else:
            self._calls.finish(call, result, session, number)
        return call

    def complete(self, session: int, number: int, result: bytes) -> None:
        """Complete the calls that wait for a command that has just been decided."""
        for caller in self.callers.pop((session, number), ()):
            self._calls.finish(caller.id, result, session, number)

    def keep(self, session: int, number: int, result: bytes) -> None:
        """Store an outcome that no caller was waiting for."""
        self.results[session, number] = result
        self._bytes += len(result)
        while len(self.results) > self._count_max or self._bytes > self._bytes_max:
            _, forgotten = self.results.popitem(last=False)
            self._bytes -= len(forgotten)

    def lose(self, session: int, number: int) -> None:
        """Fail the waiting calls with OutcomeUnknown, because the session has expired."""
        for caller in self.callers.pop((session, number), ()):
            caller.expire(0)


def _overloaded(limit: str) -> Overloaded:
    text = f"This client has too many unanswered commands. The limit is {limit}."
    return Overloaded(text, retry_after=RETRY_AFTER)
