"""A client's reads: in no order, and asked again whenever that may help.

Reads of what one server has go a lane of their own: they are answered where there is no leader,
and wait for nothing that is refused there.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from random import Random

from attrs import define, field

from distinv.client.availability import RETRY_AFTER
from distinv.client.open_calls import OpenCalls
from distinv.client.retries import Backoff
from distinv.config import Limits, Timing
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

PATIENCE_DOUBLINGS = 8

_FINAL = {
    "invalid_request": InvalidRequest,
    "unknown_server": NotFound,
    "permission_denied": PermissionDenied,
}
"""What the answer stays, however often it is asked."""

_NOT_TAKEN_UP = ("not_leader", "overloaded")

_NOT_CONFIRMED = (
    "The cluster has not confirmed the request in time: it may have been carried out, or may be "
    "later. `distinv status` shows who votes and who leads; it is safe to send the request again."
)


@define(eq=False)
class Question:
    """One read. Its id is its number on the wire."""

    linearizable: bool
    min_seq: int
    body: bytes
    deadline: int
    questions: Questions
    id: int = 0
    admin: tuple[str, int, bool, str] | None = None
    """What is wished of the cluster itself, and of which server, instead of a read."""
    patience_us: int = 0
    """How long the answer may be put off while there is nothing new."""
    begun: bool = False
    """A leader may have taken the request up, in a try whose answer is lost or was "later"."""
    unsettled: bool = False
    """The same, but for servers that only said that they had no leader."""
    asked_at: int = 0
    silences: int = 0
    """Servers that lived and let its patience run out, since one last answered."""
    reason: str = ""
    """Why the last try failed."""

    @property
    def lets_go(self) -> bool:
        """It is fulfilled when the server is not there any more."""
        return self.admin is not None and self.admin[0] in ("remove", "leave")

    def expire(self, now: int) -> None:
        self.questions.give_up(self)


@define(eq=False)
class _Lane:
    """Reads that wait to be sent, and those the present server owes an answer to."""

    backoff: Backoff
    waiting: OrderedDict[int, Question] = field(factory=OrderedDict)
    asked: OrderedDict[int, Question] = field(factory=OrderedDict)
    resume_at: int = 0
    paused: bool = False

    def pausing(self, now: int) -> bool:
        self.paused = self.paused and now < self.resume_at
        return self.paused

    def pause(self, now: int) -> None:
        if not self.paused:
            self.paused = True
            self.resume_at = now + self.backoff.pause_us()

    def ask_again(self, question: Question) -> None:
        del self.asked[question.id]
        self.waiting[question.id] = question
        self.waiting.move_to_end(question.id, last=False)


class Questions:
    """All reads of one client."""

    def __init__(
        self,
        *,
        calls: OpenCalls,
        random: Random,
        timing: Timing,
        limits: Limits,
        unavailable: Callable[[str], DistinvError],
    ) -> None:
        self.open: dict[int, Question] = {}
        """Those that somebody waits for."""
        self._calls = calls
        self._timing = timing
        self._limits = limits
        self._unavailable = unavailable
        floor_us, ceiling_us = timing.client_backoff_floor_us, timing.client_backoff_ceiling_us
        self._local = _Lane(Backoff(random, floor_us, ceiling_us))
        self._strict = _Lane(Backoff(random, floor_us, ceiling_us))
        """What needs a leader: linearizable reads, and admin requests."""
        self._lanes = (self._local, self._strict)
        self._impatient_at = 0
        """Not later than the first that was asked is overdue; put right when it is reached."""

    def submit(
        self,
        body: bytes,
        linearizable: bool,
        min_seq: int,
        deadline: int,
        admin: tuple[str, int, bool, str] | None = None,
        patience_us: int = 0,
    ) -> int:
        """Take a read in, or an admin request. Raises Overloaded."""
        if len(self.open) >= self._limits.pending_reads:
            raise Overloaded("This client has too many open reads.", retry_after=RETRY_AFTER)
        question = Question(
            linearizable, min_seq, body, deadline, self, admin=admin, patience_us=patience_us
        )
        call = self._calls.enter(question)
        self.open[call] = self._lane_of(question).waiting[call] = question
        return call

    def _lane_of(self, question: Question) -> _Lane:
        return self._strict if question.linearizable else self._local

    def detach(self, question: Question) -> DistinvError | None:
        """The caller has gone. Returns how an admin request would end now; a read has no effect."""
        end = None if question.admin is None else self._unanswered(question)
        self._calls.abandon(question.id)
        self._drop(question)
        return end

    def give_up(self, question: Question) -> None:
        """Its time is over."""
        self._calls.fail(question.id, self._unanswered(question))
        self._drop(question)

    def _drop(self, question: Question) -> _Lane:
        del self.open[question.id]
        lane = self._lane_of(question)
        if lane.asked.pop(question.id, None) is None:
            del lane.waiting[question.id]
        return lane

    def _unanswered(self, question: Question) -> DistinvError:
        """A read is `Unavailable` however often it was sent; an admin request may take effect."""
        under_way = question.unsettled or question.id in self._lane_of(question).asked
        if question.admin is not None and under_way:
            return OutcomeUnknown(_NOT_CONFIRMED)
        error = self._unavailable(question.reason)
        if question.min_seq and not question.reason and isinstance(error, TimedOut):
            return Unavailable(f"The server asked has not come to seq {question.min_seq} in time.")
        return error

    @property
    def under_way(self) -> bool:
        """The present server owes an answer."""
        return bool(self._local.asked or self._strict.asked)

    def next_query(self, now: int, *, local_only: bool = False) -> Query | AdminRequest | None:
        """The next read to send, as far as the window of its lane allows."""
        for lane in (self._local,) if local_only else self._lanes:
            window = len(lane.asked) < self._limits.session_window
            if lane.waiting and window and not lane.pausing(now):
                return self._take(lane, now)
        return None

    def _take(self, lane: _Lane, now: int) -> Query | AdminRequest:
        _, question = lane.waiting.popitem(last=False)
        question.asked_at = now
        overdue_at = self._overdue_at(question)
        if not self.under_way or overdue_at < self._impatient_at:
            self._impatient_at = overdue_at
        lane.asked[question.id] = question
        if question.admin is not None:
            return AdminRequest(question.id, *question.admin)
        return Query(
            question.id,
            question.linearizable,
            question.min_seq,
            question.body,
            question.patience_us,
        )

    def answer(self, message: Answer) -> None:
        """An answer counts whoever gives it, also to a try that was given up."""
        question = self.open.get(message.number)
        if question is not None:
            self._drop(question).backoff.failures = 0
            self._calls.finish(question.id, message.result)

    def failed(self, message: QueryFailed, now: int) -> None:
        for lane in self._lanes:
            question = lane.asked.get(message.number)
            if question is not None:
                self._fail(lane, question, message, now)
                return

    def _fail(self, lane: _Lane, question: Question, message: QueryFailed, now: int) -> None:
        question.reason = message.reason
        question.silences = 0
        if message.reason == "unknown_server" and question.lets_go and question.begun:
            self._drop(question)
            self._calls.finish(question.id)  # it is gone, as was wished
            return
        final = _FINAL.get(message.reason)
        if final is not None:
            self._drop(question)
            self._calls.fail(question.id, final(message.detail))
            return
        question.begun |= message.reason not in _NOT_TAKEN_UP
        question.unsettled |= message.reason == "not_yet"
        lane.ask_again(question)
        lane.pause(now)

    def rewind(self) -> None:
        """The server is another, or the link was reset: ask it all again, oldest first."""
        for lane in self._lanes:
            for question in reversed(list(lane.asked.values())):
                question.begun = question.unsettled = True
                lane.ask_again(question)

    def resume(self) -> None:
        """There is a new leader: what waits for one need not wait longer."""
        for lane in self._lanes:
            lane.paused = False

    def forgive(self, now: int) -> None:
        """This process stood still: a silence until now proves nothing."""
        for question in self._asked():
            question.asked_at = now

    def lose_patience(self, now: int) -> bool:
        """Whether an answer is overdue, so that another server is to be asked.

        What is overdue waits twice as long the next time; it does not hold back the others.
        """
        if not self.under_way or now < self._impatient_at:
            return False
        asked = self._asked()
        overdue = [each for each in asked if now >= self._overdue_at(each)]
        for question in overdue:
            question.silences += 1
        self._impatient_at = min(map(self._overdue_at, asked))
        return bool(overdue)

    def _asked(self) -> list[Question]:
        return [*self._local.asked.values(), *self._strict.asked.values()]

    def _overdue_at(self, question: Question) -> int:
        doublings = min(question.silences, PATIENCE_DOUBLINGS)
        return question.asked_at + (self._timing.client_read_us << doublings)

    def deadline(self, *, paused: bool = True) -> int | None:
        """When an answer may be overdue, or something that is `paused` is to be sent again."""
        first = self._impatient_at if self.under_way else None
        for lane in self._lanes if paused else ():
            if lane.paused and lane.waiting:
                first = lane.resume_at if first is None else min(first, lane.resume_at)
        return first
