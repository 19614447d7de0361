"""The work of a made-up shop: what a simulated client wants next."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

from distinv.api import calls
from distinv.api.calls import Call
from distinv.testing.simulator.checkers import History

SKUS = ("apple", "Äpfel", "bolt")
LOCATIONS = ("main", "shelf")
_LASTS_S = (0.02, 0.1, 0.3, 1.0)
"""How long something is held: an election takes longer than some, and most of a run less."""


def opening() -> list[Call[Any]]:
    """What must be there before anything else."""
    return [
        calls.put_location("shelf"),
        *(calls.put_item(sku, name=sku.title()) for sku in SKUS),
        calls.set_thresholds(SKUS[0], reorder_point=5),
    ]


def closing() -> Call[Any]:
    """A last command that nothing can refuse. What it holds is left to expire."""
    return calls.execute(
        [calls.receive({SKUS[0]: 1}), calls.reserve({SKUS[0]: 1}, ttl=_LASTS_S[1])]
    )


class Shop:
    """All chance is `random`'s. What others have reserved or counted is known from `history`."""

    def __init__(self, random: Random, history: History) -> None:
        self._random = random
        self._history = history

    def next(self) -> Call[Any]:
        return self._random.choice(_WORK)(self)

    def keyed(self, key: str) -> Call[Any]:
        """What is sent again when the caller has died before it knew."""
        if self._random.random() < 0.5:
            return calls.receive(self._lines(), idempotency_key=key)
        return calls.reserve(self._lines(), ttl=self._ttl(), idempotency_key=key)

    # --- stock --------------------------------------------------------------------------------

    def _sku(self) -> str:
        return self._random.choice(SKUS)

    def _location(self) -> str:
        return self._random.choice(LOCATIONS)

    def _lines(self) -> dict[str, int]:
        lines = {self._sku(): self._random.randrange(1, 8)}
        if self._random.random() < 0.2:
            lines[self._sku()] = self._random.randrange(1, 8)
        return lines

    def _receive(self) -> Call[Any]:
        return calls.receive(self._lines(), location=self._location())

    def _ship(self) -> Call[Any]:
        return calls.ship(self._lines(), location=self._location())

    def _transfer(self) -> Call[Any]:
        return calls.transfer(self._lines(), source="main", destination="shelf")

    def _adjust(self) -> Call[Any]:
        delta = self._random.randrange(-5, 6) or 1
        return calls.adjust(self._sku(), delta, location=self._location())

    def _set_on_hand(self) -> Call[Any]:
        seen, wanted = self._random.randrange(4), self._random.randrange(9)
        return calls.set_on_hand(self._sku(), wanted, location=self._location(), if_on_hand=seen)

    def _ship_unknown(self) -> Call[Any]:
        return calls.ship({"no-such-sku": 1})

    def _reverse(self) -> Call[Any]:
        return calls.reverse(max(1, self._history.told[0] - self._random.randrange(10)))

    def _several(self) -> Call[Any]:
        """All of it or nothing."""
        first, second = self._random.sample((self._receive, self._reserve, self._settle), 2)
        return calls.execute([first(), second(), self._ship()])

    # --- reservations -------------------------------------------------------------------------

    def _ttl(self) -> float:
        return self._random.choice(_LASTS_S)

    def _reserve(self) -> Call[Any]:
        return calls.reserve(self._lines(), ttl=self._ttl(), location=self._location())

    def _settle(self) -> Call[Any]:
        """Whoever made it."""
        last = len(self._history.model.board.reservations)
        if not last:
            return self._reserve()
        number = self._recent(last)
        choice = self._random.randrange(5)
        if choice == 0:
            return calls.extend(number, ttl=self._ttl())
        return (calls.commit, calls.commit, calls.release, calls.fulfill)[choice - 1](number)

    def _recent(self, last: int) -> int:
        return max(1, last - self._random.randrange(4))

    # --- stocktakes ---------------------------------------------------------------------------

    def _count(self) -> Call[Any]:
        """Somebody opens it, somebody counts, somebody applies it; much is missing."""
        last = len(self._history.model.board.stocktakes)
        choice = self._random.randrange(6)
        if choice == 0 or not last:
            return calls.open_count(location=self._location())
        if choice < 4:
            found = {sku: self._random.randrange(4) for sku in self._lines()}
            return calls.record_count(self._recent(last), found)
        on_shortage = self._random.choice(("reject", "release_held", "release_held"))
        return calls.apply_count(self._recent(last), on_shortage=on_shortage)


_WORK: tuple[Callable[[Shop], Call[Any]], ...] = (
    *(Shop._receive,) * 5,
    *(Shop._ship,) * 4,
    *(Shop._transfer,) * 2,
    *(Shop._adjust,) * 2,
    *(Shop._reserve,) * 4,
    *(Shop._settle,) * 5,
    *(Shop._count,) * 3,
    *(Shop._several,) * 2,
    Shop._set_on_hand,
    Shop._reverse,
    Shop._ship_unknown,
)
"""As often as they stand here."""
