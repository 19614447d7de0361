"""A client's commands: one numbered stream, at most once each and in the order of issue.

Two rules carry the promise of exactly once:

1. *A number once sent is never used for another command.* A caller who leaves turns the number
   into a void, and the log decides which of the two came first.
2. *A copy counts as open until it is answered "not taken" by its own number.* Only a command
   without open copies is known not to have been applied.

The stream goes back to the first unanswered number when a copy is lost or not taken, and sends
all from there on again (go-back-N), each as a new copy.

Session states: none → opening (first command) → open → draining (the log expired it; every
number under way is still waited for) → none.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from random import Random

from attrs import define

from distinv.client.availability import RETRY_AFTER
from distinv.client.open_calls import OpenCalls
from distinv.client.retries import Backoff
from distinv.config import Limits, Timing
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    VersionMismatch,
)
from distinv.inventory.protocol.commands import session_key
from distinv.wire.messages import NotTaken, OpenSession, Reply, Request, SessionOpened

PATIENCE_DOUBLINGS = 3

_REFUSALS: dict[str, type[DistinvError]] = {
    "invalid_request": InvalidRequest,
    "version_mismatch": VersionMismatch,
    "permission_denied": PermissionDenied,
}
"""Reasons that are final: the same command would not be taken a moment later."""


@define(eq=False)
class PendingCommand:
    """One ordered command on its way. An empty body is a void: the caller has gone."""

    body: bytes
    deadline: int
    key: str | None
    """The caller's own idempotency key."""
    stream: CommandStream
    trace: bytes = b""
    id: int = 0
    number: int = 0
    """0 until a copy is sent."""
    copies: int = 0
    open_copies: int = 0
    """Bit n: copy n was sent and has not been answered "not taken"."""
    attempts: int = 0
    """Copies that met with silence."""
    reason: str = ""
    """Why the last copy was not taken."""
    bytes_under_way: int = 0

    def expire(self, now: int) -> None:
        self.stream.give_up(self)


class CommandStream:
    """See the module. The owner sends what `next_open` and `requests` give, in order."""

    def __init__(
        self,
        *,
        calls: OpenCalls,
        random: Random,
        timing: Timing,
        limits: Limits,
        nonces: Random,
        name: str,
        unavailable: Callable[[str], DistinvError],
    ) -> None:
        self.session = 0
        """The id of the open session, 0 while there is none."""
        self.held = 0
        """How many commands wait to be sent or to be decided."""
        self.retries = 0
        """Copies of commands that were sent after the first one."""
        self._calls = calls
        self._nonces = nonces
        self._timing = timing
        self._limits = limits
        self._name = name
        self._unavailable = unavailable
        self._backoff = Backoff(
            random, timing.client_backoff_floor_us, timing.client_backoff_ceiling_us
        )
        self._untaken = UntakenOutcomes(calls, limits)
        self._waiting: OrderedDict[int, PendingCommand] = OrderedDict()
        self._window: dict[int, PendingCommand] = {}
        self._lowest = 1
        self._next = 1
        self._cursor = 1
        """Numbers below it are under way to the present server."""
        self._bytes_held = 0
        self._bytes_under_way = 0
        self._draining = False
        self._again: list[PendingCommand] = []
        """From the session that drains: certainly not applied, for the next session."""
        self._nonce = self._new_nonce()
        self._open_copies = 0
        self._open_under_way = False
        self._reason = ""
        self._resume_at = 0
        self._paused = False
        self._quiet_since = 0
        self._silences = 0

    # --- callers ------------------------------------------------------------------------------

    def submit(self, body: bytes, deadline: int, key: str | None, trace: bytes = b"") -> int:
        """Take a command in. Raises InvalidRequest (empty, too large) and Overloaded."""
        limits, size = self._limits, len(body)
        if not 0 < size <= limits.client_window_bytes:
            raise InvalidRequest(
                f"A command has {size} bytes; "
                f"between 1 and {limits.client_window_bytes} are allowed."
            )
        bytes_held = self._bytes_held + size
        if self.held >= limits.pending_commands or bytes_held > limits.client_queue_bytes:
            raise Overloaded(
                "This client has too many unanswered commands.", retry_after=RETRY_AFTER
            )
        command = PendingCommand(body, deadline, key, self, trace)
        call = self._calls.enter(command)
        self._waiting[call] = command
        self.held += 1
        self._bytes_held = bytes_held
        return call

    def detach(self, command: PendingCommand) -> DistinvError:
        """The caller has gone: no answer is owed, but a number already sent stays in use.

        Returns how the call would end now.
        """
        self._calls.abandon(command.id)
        end = self._unanswered(command)
        self._void(command)
        return end

    def give_up(self, command: PendingCommand) -> None:
        """End a call that got no answer, and void its number."""
        self._calls.fail(command.id, self._unanswered(command))
        self._void(command)

    def _unanswered(self, command: PendingCommand) -> DistinvError:
        """The outcome rule."""
        if command.number and command.open_copies:
            return self._unknown(command)
        return self._unavailable(command.reason or self._reason)

    def knows(self, session: int, number: int) -> bool:
        """This client remembers the outcome of a number, or is going to learn it."""
        undecided = session == self.session and number in self._window
        return undecided or (session, number) in self._untaken.results

    def outcome_of(self, session: int, number: int, deadline: int) -> int:
        """A call that ends with the outcome of a number that is known."""
        return self._untaken.ask(session, number, deadline)

    # --- what to send -------------------------------------------------------------------------

    @property
    def under_way(self) -> bool:
        """The present server owes an answer."""
        return self._cursor > self._lowest or self._open_under_way

    @property
    def progress(self) -> tuple[int, int, int]:
        """The session, its nonce, and the number up to which all commands are decided."""
        return self.session, self._nonce, 0 if self._draining else self._lowest - 1

    def next_open(self, now: int, *, pass_on: bool = False) -> OpenSession | None:
        """While there is no session: the one to open, when commands wait for it."""
        if self._open_under_way or not self._waiting or self._pausing(now):
            return None
        self._open_under_way = True
        self._open_copies += 1
        self._quiet_since = now
        return OpenSession(self._nonce, self._name, self._open_copies, pass_on)

    def requests(self, now: int, *, pass_on: bool = False) -> Iterator[Request]:
        """In an open session: the copies to send, as far as the window allows. Each counts as sent.

        `pass_on`: the server is asked to pass them on to the leader.
        """
        if self._draining or (self._paused and self._pausing(now)):
            return
        window, waiting, limits = self._window, self._waiting, self._limits
        while True:
            while self._cursor < self._next and self._cursor not in window:
                self._cursor += 1
            if self._cursor < self._next:
                command = window[self._cursor]
            elif waiting and self._next - self._lowest < limits.session_window:
                _, command = waiting.popitem(last=False)
            else:
                return
            body, under_way = command.body, self._bytes_under_way
            size = len(body)
            if under_way and under_way + size > limits.client_window_bytes:
                if not command.number:
                    self._wait_first(command)
                return
            if self._cursor <= self._lowest:
                self._quiet_since = now  # nothing was under way
            if not command.number:
                command.number = self._next
                window[self._next] = command
                self._next += 1
            else:
                self.retries += 1
            self._cursor = command.number + 1
            command.copies += 1
            if body:
                command.open_copies |= 1 << command.copies
            command.bytes_under_way = size
            self._bytes_under_way = under_way + size
            number, copy = command.number, command.copies
            yield Request(
                self.session, number, copy, self._lowest, body, pass_on, b"", command.trace
            )

    def _wait_first(self, command: PendingCommand) -> None:
        """It is the next to be sent."""
        self._waiting[command.id] = command
        self._waiting.move_to_end(command.id, last=False)

    # --- answers ------------------------------------------------------------------------------

    def opened(self, message: SessionOpened, now: int) -> None:
        if self.session or message.nonce != self._nonce or message.session <= 0:
            return
        self.session = message.session
        self._open_under_way = False
        self._note_progress(now)

    def reply(self, message: Reply, now: int) -> None:
        """The log has decided this number."""
        if message.session != self.session:
            return
        command = self._window.get(message.number)
        if command is None:
            return
        self._note_progress(now)
        self._leave_window(command)
        session, number, result = message.session, message.number, message.result
        if self._untaken.callers:
            self._untaken.tell(session, number, result)
        if not self._calls.finish(command.id, result, session, number):
            self._untaken.keep(session, number, result)
        if self._draining:
            self._drain()

    def not_taken(self, message: NotTaken, now: int) -> None:
        """One copy was not taken, by its own number: go back, and wait a little."""
        if message.session == 0:
            self._open_not_taken(message, now)
            return
        command = self._window.get(message.number)
        if message.session != self.session or command is None:
            return
        if not 1 <= message.copy <= command.copies:
            return
        command.open_copies &= ~(1 << message.copy)
        under_way = command.number < self._cursor
        latest = message.copy == command.copies
        if message.reason == "session_expired":
            self._draining = True
            if latest and under_way:
                self._leave_expired(command)
        elif message.reason != "gap":
            command.reason = self._reason = message.reason
        if latest and under_way and message.reason != "session_expired":
            self._try_again(command, message, now)
        if self._draining:
            self._drain()

    def _try_again(self, command: PendingCommand, message: NotTaken, now: int) -> None:
        self._quiet_since = now
        if not command.open_copies:  # else a slow leader may still work on an earlier copy
            self._silences = 0
        refusal = _REFUSALS.get(message.reason)
        if refusal is not None and command.body:
            self._refuse(command, refusal(message.detail))
            self._go_back(command.number)
            return
        self._go_back(self._lowest if message.reason == "gap" else command.number)
        self._pause(now)

    def _open_not_taken(self, message: NotTaken, now: int) -> None:
        if message.number != self._nonce or message.copy != self._open_copies:
            return
        self._open_under_way = False
        refusal = _REFUSALS.get(message.reason)
        if refusal is not None:
            for command in [*self._waiting.values()]:
                self._calls.fail(command.id, refusal(message.detail))
                self._void(command)
            return
        self._reason = message.reason
        self._pause(now)

    def _refuse(self, command: PendingCommand, error: DistinvError) -> None:
        """A server cannot read the command, so none of this version ever applies it; or not all
        the servers can, so none of them takes it."""
        if command.open_copies:
            self.give_up(command)
            return
        self._calls.fail(command.id, error)
        self._void(command)

    def _note_progress(self, now: int) -> None:
        self._quiet_since = now
        self._silences = 0
        self._reason = ""
        self._backoff.failures = 0

    # --- no answers ---------------------------------------------------------------------------

    def rewind(self, now: int, *, pause: bool = False) -> None:
        """What was under way is lost, or the server is another: send it all again.

        Not before the present pause is over; the one who knows of a better server ends it.
        """
        pause = pause and self.under_way
        self._open_under_way = False
        self._go_back(self._lowest)
        if pause:
            self._pause(now)
        if self._draining:
            self._drain()

    def silent(self, now: int) -> None:
        """The server did not answer: that was an attempt of everything under way."""
        self._silences += 1
        for number in range(self._lowest, self._cursor):
            command = self._window.get(number)
            if command is None or not command.body:
                continue
            command.attempts += 1
            if command.attempts >= self._limits.client_attempts:
                self.give_up(command)
        self.rewind(now)

    def resume(self) -> None:
        """There is a new leader: what waits for one need not wait longer."""
        self._paused = False

    def forgive(self, now: int) -> None:
        """This process stood still: a silence until now proves nothing."""
        self._quiet_since = now

    def impatient_at(self) -> int | None:
        """When the lack of any answer from a living server counts as silence."""
        if not self.under_way:
            return None
        doublings = min(self._silences, PATIENCE_DOUBLINGS)
        return self._quiet_since + (self._timing.client_answer_us << doublings)

    def deadline(self) -> int | None:
        """When there is something to send again after a pause, or the answer is overdue."""
        impatient_at = self.impatient_at()
        if not self._paused or not self.held or self._draining:
            return impatient_at
        return self._resume_at if impatient_at is None else min(self._resume_at, impatient_at)

    def _pause(self, now: int) -> None:
        self._paused = True
        self._resume_at = now + self._backoff.pause_us()

    def _pausing(self, now: int) -> bool:
        self._paused = self._paused and now < self._resume_at
        return self._paused

    def _go_back(self, number: int) -> None:
        for later in range(number, self._cursor):
            command = self._window.get(later)
            if command is not None:
                self._bytes_under_way -= command.bytes_under_way
                command.bytes_under_way = 0
        self._cursor = min(self._cursor, number)

    # --- leaving ------------------------------------------------------------------------------

    def _void(self, command: PendingCommand) -> None:
        self._bytes_held -= len(command.body)
        command.body = b""
        if self._waiting.pop(command.id, None) is not None:
            self.held -= 1

    def _unknown(self, command: PendingCommand) -> OutcomeUnknown:
        key = command.key or session_key(self.session, command.number)
        return OutcomeUnknown(idempotency_key=key)

    def _leave_window(self, command: PendingCommand) -> None:
        del self._window[command.number]
        self.held -= 1
        self._bytes_held -= len(command.body)
        self._bytes_under_way -= command.bytes_under_way
        command.bytes_under_way = 0
        while self._lowest < self._next and self._lowest not in self._window:
            self._lowest += 1

    # --- an expired session -------------------------------------------------------------------

    def _drain(self) -> None:
        """The session has expired: what is not under way cannot be decided any more."""
        for number in range(self._cursor, self._next):
            if (command := self._window.get(number)) is not None:
                self._leave_expired(command)
        if not self._window:
            self._end_draining()

    def _leave_expired(self, command: PendingCommand) -> None:
        self._leave_window(command)
        self._untaken.lose(self.session, command.number)
        if not command.body:
            return
        if command.open_copies:
            self._calls.fail(command.id, self._unknown(command))
            return
        self._bytes_held += len(command.body)
        command.number = command.copies = 0
        self._again.append(command)

    def _end_draining(self) -> None:
        for command in sorted(self._again, key=lambda command: command.id, reverse=True):
            if command.id in self._calls.open:
                self.held += 1
                self._wait_first(command)
        self._again = []
        self._draining = False
        self.session = 0
        self._lowest = self._next = self._cursor = 1
        self._nonce = self._new_nonce()
        self._open_copies = 0

    def _new_nonce(self) -> int:
        return self._nonces.getrandbits(63) | 1


@define(eq=False)
class OutcomeCall:
    """Somebody asks what becomes of a number that is still undecided."""

    deadline: int
    session: int
    number: int
    calls: OpenCalls
    id: int = 0

    def expire(self, now: int) -> None:
        key = session_key(self.session, self.number)
        self.calls.fail(self.id, OutcomeUnknown(idempotency_key=key))


class UntakenOutcomes:
    """Outcomes whose callers had gone, the oldest forgotten first, and those who ask for them.

    The cluster drops a result as soon as the number is answered, so a client that let its
    caller go has to remember the outcome itself.
    """

    def __init__(self, calls: OpenCalls, limits: Limits) -> None:
        self.callers: dict[tuple[int, int], list[OutcomeCall]] = {}
        """Who asks for what is not decided yet, by session and number."""
        self.results: OrderedDict[tuple[int, int], bytes] = OrderedDict()
        self._calls = calls
        self._count_max = limits.session_window
        self._bytes_max = limits.session_results_bytes
        self._bytes = 0

    def ask(self, session: int, number: int, deadline: int) -> int:
        """A call that ends with the outcome, at once or as soon as it is decided."""
        result = self.results.get((session, number))
        caller = OutcomeCall(deadline, session, number, self._calls)
        call = self._calls.enter(caller)
        if result is None:
            asked = self.callers.get((session, number), [])
            still = [earlier for earlier in asked if earlier.id in self._calls.open]
            self.callers[session, number] = [*still, caller]
        else:
            self._calls.finish(call, result, session, number)
        return call

    def tell(self, session: int, number: int, result: bytes) -> None:
        """The log has decided the number: end the calls of those who asked for it."""
        for caller in self.callers.pop((session, number), ()):
            self._calls.finish(caller.id, result, session, number)

    def keep(self, session: int, number: int, result: bytes) -> None:
        """Nobody waited for it."""
        self.results[session, number] = result
        self._bytes += len(result)
        while len(self.results) > self._count_max or self._bytes > self._bytes_max:
            _, forgotten = self.results.popitem(last=False)
            self._bytes -= len(forgotten)

    def lose(self, session: int, number: int) -> None:
        """The session expired before an answer came: nobody will ever know."""
        for caller in self.callers.pop((session, number), ()):
            caller.expire(0)
