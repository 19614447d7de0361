"""A simulated client's watch: it must be told every change that was committed, in order and once.

Whatever happens to the client and to its servers. One that dies goes on from a place that it had
noted down, the last one or one a little before.
"""

from __future__ import annotations

from bisect import bisect
from random import Random

from distinv.api.watching import Watch, parse_token
from distinv.errors import DistinvError, WatchCompacted
from distinv.model import Change
from distinv.testing.reference.model import plain
from distinv.testing.reference.operations import Row
from distinv.testing.simulator.checkers import History, SafetyViolation
from distinv.testing.simulator.model import Place

_NOTED_MAX = 10


class SimWatch:
    def __init__(self, who: str, history: History, random: Random) -> None:
        self._who = who
        self._history = history
        self._random = random
        self._watch = Watch()
        self._next = 0
        """Which of the model's changes it is to be told next."""
        self._noted: list[tuple[str, int]] = []
        """Tokens, and which change comes after each."""
        self._lost: list[str] = []
        """Tokens of changes that a restore has undone."""
        self._restored = False
        self._doomed = False
        """The watch is at such a token, so it must fail."""

    def on_restore(self) -> None:
        """The history has been rewound."""
        kept = len(self._history.model.changes)
        self._lost = [token for token, told in self._noted if told > kept]
        self._restored, self._doomed = True, self._next > kept

    def resume(self) -> None:
        """In another life."""
        if self._noted:
            token, self._next = noted = self._random.choice(self._noted)
            self._watch, self._noted = Watch(after=token), [noted]
            self._doomed = token in self._lost

    @property
    def answered(self) -> bool:
        """The next question may wait for something to happen."""
        return self._watch.answered

    @property
    def up_to_date(self) -> bool:
        return self.answered and self._next == len(self._history.model.changes)

    def ask(self) -> bytes:
        return self._watch.ask().encode()

    def on_answer(self, answer: bytes) -> None:
        begins = not self._noted
        try:
            history = self._watch.ask().value(answer)
            if self._restored and self.answered and history.end_checksum is None:
                return  # the server has not come as far as the token, so it cannot judge it
            for news in self._watch.read(history):
                if self._doomed:
                    self._fail("continues from a history that is lost")
                token = parse_token(news.token)
                place = token.seq, token.number
                if isinstance(news, Change):
                    self._check(place, news)
                    self._next += 1
                elif begins:
                    self._next = self._behind(place)
                elif self._next != self._behind(place):
                    self._fail(f"is at {place} and was not told {self._untold}")
                self._noted = [*self._noted[1 - _NOTED_MAX :], (news.token, self._next)]
                self._history.told = max(self._history.told, place)
        except DistinvError as problem:
            if self._restored and isinstance(problem, WatchCompacted):
                self._watch, self._noted, self._doomed = Watch(), [], False
                return
            self._fail(f"cannot go on: {problem!r}")

    def _behind(self, place: Place) -> int:
        """How many changes there are up to that place."""
        return bisect(self._history.model.places, place)

    @property
    def _untold(self) -> tuple[Place, Row] | None:
        model, at = self._history.model, self._next
        return (model.places[at], model.changes[at]) if at < len(model.changes) else None

    def _check(self, place: Place, change: Change) -> None:
        told = place, plain(change)
        if told != self._untold:
            self._fail(f"was told {told}, and not {self._untold}")

    def _fail(self, what: str) -> None:
        raise SafetyViolation(f"{self._who} watches, and {what}")
