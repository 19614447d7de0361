"""What a client asks of the cluster itself: to close a session, and what each server is."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from attrs import define, field

from distinv.client.open_calls import OpenCalls
from distinv.entry import NodeId
from distinv.errors import DistinvError, PermissionDenied
from distinv.wire.messages import (
    EndSession,
    KeyAnswer,
    KeyRequest,
    NotTaken,
    SessionEnded,
    StatusReply,
    StatusRequest,
)

SurveyRequest: TypeAlias = StatusRequest | KeyRequest
SurveyReply: TypeAlias = StatusReply | KeyAnswer


@define(eq=False)
class Ending:
    """One session to close. Closing is idempotent, so it is asked for until it is confirmed."""

    deadline: int
    session: int
    endings: Endings
    id: int = 0

    def expire(self, now: int) -> None:
        self.endings.give_up(self)


class Endings:
    """Sessions of others that are closed through the log, so that their undecided numbers are
    decided: those that are asked for and not confirmed yet."""

    def __init__(
        self, *, calls: OpenCalls, retry_us: int, unavailable: Callable[[str], DistinvError]
    ) -> None:
        self._calls = calls
        self._retry_us = retry_us
        self._unavailable = unavailable
        self.open: dict[int, Ending] = {}
        self._ask_at = 0

    def submit(self, session: int, now: int, deadline: int) -> int:
        ending = Ending(deadline, session, self)
        call = self._calls.enter(ending)
        self.open[call] = ending
        self._ask_at = now
        return call

    def detach(self, ending: Ending) -> None:
        self._calls.abandon(ending.id)
        self.open.pop(ending.id, None)

    def give_up(self, ending: Ending) -> None:
        self.open.pop(ending.id, None)
        self._calls.fail(ending.id, self._unavailable(""))

    def questions(self, now: int, *, pass_on: bool = False) -> list[EndSession]:
        """What to ask of the home now."""
        if now < self._ask_at:
            return []
        self._ask_at = now + self._retry_us
        return [EndSession(ending.session, pass_on) for ending in self.open.values()]

    def ended(self, message: SessionEnded) -> None:
        for ending in list(self.open.values()):
            if ending.session == message.session:
                del self.open[ending.id]
                self._calls.finish(ending.id)

    def refused(self, message: NotTaken) -> None:
        """It is somebody else's session."""
        for ending in list(self.open.values()):
            if ending.session == message.session:
                del self.open[ending.id]
                self._calls.fail(ending.id, PermissionDenied(message.detail))

    def rewind(self, now: int) -> None:
        """The home is another: ask it."""
        self._ask_at = now

    def deadline(self) -> int | None:
        return self._ask_at if self.open else None


@define(eq=False)
class Survey:
    """One round of questions to every server. Its id is its number on the wire."""

    deadline: int
    ask: Callable[[NodeId, int], SurveyRequest | None]
    """What to ask a server, with this number; None: nothing."""
    surveys: Surveys
    id: int = 0
    asked: dict[NodeId, None] = field(factory=dict)
    """The servers asked, as an ordered set."""
    replies: dict[NodeId, SurveyReply] = field(factory=dict)
    settle_at: int | None = None
    """When to be content with the replies there are; None before the first question."""

    def expire(self, now: int) -> None:
        self.surveys.end(self)


class Surveys:
    """The rounds under way. A server that does not reply in time is left out."""

    def __init__(
        self, *, calls: OpenCalls, patience_us: int, unavailable: Callable[[str], DistinvError]
    ) -> None:
        self._calls = calls
        self._patience_us = patience_us
        self._unavailable = unavailable
        self.open: dict[int, Survey] = {}

    def submit(self, deadline: int, ask: Callable[[NodeId, int], SurveyRequest | None]) -> int:
        survey = Survey(deadline, ask, self)
        call = self._calls.enter(survey)
        self.open[call] = survey
        return call

    def detach(self, survey: Survey) -> None:
        self._calls.abandon(survey.id)
        self.open.pop(survey.id, None)

    def end(self, survey: Survey) -> None:
        """Finish with what came, or fail when nothing did."""
        if self.open.pop(survey.id, None) is None:
            return
        if survey.replies:
            self._calls.finish(survey.id, replies=tuple(survey.replies.values()))
        else:
            self._calls.fail(survey.id, self._unavailable(""))

    def questions(self, servers: list[NodeId], now: int) -> list[tuple[NodeId, SurveyRequest]]:
        """Whom to ask now, and what."""
        asked: list[tuple[NodeId, SurveyRequest]] = []
        for survey in self.open.values():
            for node in servers:
                question = None if node in survey.asked else survey.ask(node, survey.id)
                if question is not None:
                    survey.asked[node] = None
                    asked.append((node, question))
            if survey.settle_at is None and survey.asked:
                survey.settle_at = now + self._patience_us
        return asked

    def reply(self, source: NodeId, message: SurveyReply, servers: list[NodeId]) -> None:
        survey = self.open.get(message.number)
        if survey is None or source not in survey.asked:
            return
        survey.replies[source] = message
        if all(node in survey.replies for node in servers if survey.ask(node, 0) is not None):
            self.end(survey)

    def on_deadline(self, now: int) -> None:
        for survey in list(self.open.values()):
            if survey.settle_at is None or now < survey.settle_at:
                continue
            if survey.replies:
                self.end(survey)
            else:
                survey.asked.clear()
                survey.settle_at = None

    def deadline(self) -> int | None:
        times = [item.settle_at for item in self.open.values() if item.settle_at is not None]
        return min(times, default=None)
