"""The random workload of a simulated client, modeled on a shop."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, NamedTuple

from distinv.testing.reference.archiving import ARCHIVE
from distinv.testing.reference.catalog import draw_components
from distinv.testing.reference.model import Operation
from distinv.testing.reference.operations import COMMANDS, Draw
from distinv.testing.reference.reservations import AMEND_AS_READ, SET_MEMO
from distinv.testing.reference.returns import draw_shipments
from distinv.testing.reference.reversals import draw_exchange
from distinv.testing.reference.rows import matching
from distinv.testing.simulator.checks.history import History

SKUS = ("apple", "Äpfel", "bolt")
KIT = "case"
LOCATIONS = ("main", "shelf")
_TTLS_S = (0.02, 0.1, 0.3, 1.0)
"""Reservation lifetimes in seconds. They are short, so that reservations expire during a run."""


class WorkloadCommand(NamedTuple):
    """A command in the reference model's notation, with an optional idempotency key."""

    operations: Sequence[Operation]
    key: str | None = None


def _one(name: str, /, **arguments: Any) -> list[Operation]:
    return [(name, arguments)]


SETUP = (
    WorkloadCommand(_one("put_location", name="shelf")),
    *(WorkloadCommand(_one("put_item", sku=sku, name=sku.title())) for sku in SKUS),
    WorkloadCommand(_one("set_reorder_point", sku=SKUS[0], reorder_point=5)),
)
"""Commands that create the catalog."""

FINAL_COMMAND = WorkloadCommand(
    _one("receive", lines={SKUS[0]: 1}) + _one("reserve", lines={SKUS[0]: 1}, ttl=_TTLS_S[1])
)
"""The last command of a run. It creates a reservation in order to test expiry."""


class Workload:
    """Generates commands from `random`, using `history` to find reservations and stocktakes."""

    def __init__(
        self, random: Random, history: History, *, any_command: bool, archiving: bool = False
    ) -> None:
        """Create a workload.

        If `any_command` is true, the workload uses every command in the reference model. A seed
        then produces a different run whenever a command is added to the model.
        """
        self._work = (*_WORK, *_LATER_WORK) if any_command else _WORK
        if archiving:
            self._work += (Workload._archive,) * 3
            self._work += (Workload._set_memo,) * 2  # Memos exist to outlive an archive.
        self._any_command = any_command
        self._random = random
        self._history = history
        # The spare SKU and location can be created and deleted without disrupting other commands.
        self._draw = Draw(random, (*SKUS * 3, "spare"), (*LOCATIONS * 3, "van"), _TTLS_S)
        self._orders = Draw(random, SKUS[:2], LOCATIONS, _TTLS_S[2:])
        self._kits = Draw(random, (KIT, KIT, *SKUS[:2]), LOCATIONS, _TTLS_S[2:])
        self._counts = Draw(random, SKUS[2:], LOCATIONS[:1])

    def next(self) -> WorkloadCommand:
        return WorkloadCommand(self._random.choice(self._work)(self))

    def keyed(self, key: str) -> WorkloadCommand:
        """Return a random command with this idempotency key."""
        if self._any_command and self._random.random() < 0.5:
            return WorkloadCommand(self._draw.one(self._order, self._count)(), key)
        if self._random.random() < 0.5:
            return WorkloadCommand(_one("receive", lines=self._lines()), key)
        return WorkloadCommand(_one("reserve", lines=self._lines(), ttl=self._ttl()), key)

    def _any(self) -> list[Operation]:
        """Return a command of any type that the reference model knows."""
        return self._drawn(self._draw, *COMMANDS)

    def _any_several(self) -> list[Operation]:
        """Return several operations, which are often rolled back because the last one fails."""
        topics = self._order, self._count, self._supply, self._any
        parts = [self._draw.one(*topics)() for _ in range(2)]
        return [*parts[0], *parts[1], *self._draw.one([], [], self._ship_unknown())]

    def _order(self) -> list[Operation]:
        """Return a step in the life of an order, from the cart to the return."""
        if self._random.random() < 0.1:
            return draw_exchange(self._orders, self._history.model.state)
        names = ["reserve", "backorder", "purchase", "reverse", "receive"]
        if self._history.model.state.open_rows("reservations"):
            names += ["amend", "fulfill"] * 2 + ["commit", "release", "reverse"]
        return self._drawn(self._orders, *names)

    def _count(self) -> list[Operation]:
        """Return a count or a movement of one level, for overlapping counts and late movements."""
        draw, state = self._counts, self._history.model.state
        counts = matching(state.open_rows("counts"), location=LOCATIONS[0])
        if draw.one(True, False, False):
            name = draw.one("receive", "adjust", *["set_on_hand", "reverse"] * 2)
            return [(name, draw.arguments(name, state) | {"occurred_at": draw.time(state)})]
        if self._random.random() < 0.15:
            return _one("purchase", lines=draw.lines(), occurred_at=draw.time(state), happened=True)
        if len(counts) < 2:
            return _one("open_count")
        count = draw.one(*counts)
        names = ["record_count", *["apply_count"] * 3, "remove_from_count"]
        name = draw.one(*names) if count["lines"] else "record_count"
        arguments = draw.arguments(name, state) | {"count": count["id"]}
        if "if_version" in arguments:  # Another client may still get in between.
            arguments["if_version"] = count["version"]
        return [(name, arguments)]

    def _take_from_cart(self) -> list[Operation]:
        """Report that a cart's unit has left, so that the cart's expiry pays off a shortfall."""
        state = self._history.model.state
        carts = state.held()
        if not carts:
            return self._reserve()
        line = self._draw.one(*carts)["lines"][0]
        sku = line["sku"]
        source = line["location"]
        units = state.free((sku, source)) + 1
        elsewhere = next(location for location in LOCATIONS if location != source)
        return self._draw.one(
            _one("purchase", lines={sku: units}, location=source, happened=True),
            _one("adjust", lines={sku: -units}, location=source, happened=True),
            _one(
                "transfer", lines={sku: units}, source=source, destination=elsewhere, happened=True
            ),
        )

    def _kit(self) -> list[Operation]:
        """Define a kit, or move one together with the items that may be its parts."""
        state = self._history.model.state
        draw = self._kits
        if not state.components(KIT) or self._random.random() < 0.2:
            reason = draw.one(None, "correction")
            return _one("put_item", sku=KIT, components=draw_components(draw, KIT), reason=reason)
        names = ["receive", "ship", "purchase", "reserve", "backorder", "adjust", "transfer"]
        names += ["amend", "fulfill", "reverse", "record_count", "delete_item"]
        return self._drawn(draw, *names)

    def _return(self) -> list[Operation]:
        """Ship for one or two orders, or take their goods back."""
        draw = self._random.choice([self._orders, self._orders, self._kits])
        if self._random.random() < 0.4:
            return draw_shipments(draw)
        return self._drawn(draw, *["take_back"] * 4, "reverse")

    def _supply(self) -> list[Operation]:
        """Return a step in the life of a purchase order or shipment, or a pre-order."""
        state = self._history.model.state
        draw = self._orders
        expected = [key for record in state.records.values() for key in record.incoming]
        if not expected:
            return self._drawn(draw, "expect", "dispatch")
        if self._random.random() < 0.15:
            sku, location = draw.one(*expected)
            lines = {sku: draw.one(1, 2, 5)}
            return _one("backorder", lines=lines, location=location, at_most="incoming")
        names = ["expect", "set_reorder_point", *["dispatch", "close_incoming", "reverse"] * 2]
        return self._drawn(draw, *names, *["receive"] * 4)

    def _amend_as_read(self) -> list[Operation]:
        return [("amend_as_read", AMEND_AS_READ.draw(self._orders, self._history.model.state))]

    def _drawn(self, draw: Draw, *names: str) -> list[Operation]:
        name = draw.one(*names)
        return [(name, draw.arguments(name, self._history.model.state))]

    def _archive(self) -> list[Operation]:
        return [("archive", ARCHIVE.draw(self._draw, self._history.model.state))]

    def _set_memo(self) -> list[Operation]:
        return [("set_memo", SET_MEMO.draw(self._draw, self._history.model.state))]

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

    def _receive(self) -> list[Operation]:
        return _one("receive", lines=self._lines(), location=self._location())

    def _ship(self) -> list[Operation]:
        return _one("ship", lines=self._lines(), location=self._location())

    def _transfer(self) -> list[Operation]:
        return _one("transfer", lines=self._lines(), source="main", destination="shelf")

    def _adjust(self) -> list[Operation]:
        delta = self._random.randrange(-5, 6) or 1
        return _one("adjust", lines={self._sku(): delta}, location=self._location())

    def _set_on_hand(self) -> list[Operation]:
        seen, wanted = self._random.randrange(4), self._random.randrange(9)
        sku, location = self._sku(), self._location()
        return _one("set_on_hand", sku=sku, quantity=wanted, location=location, if_on_hand=seen)

    def _ship_unknown(self) -> list[Operation]:
        return _one("ship", lines={"no-such-sku": 1})

    def _reverse(self) -> list[Operation]:
        return _one("reverse", seq=max(1, self._history.observed[0] - self._random.randrange(10)))

    def _several(self) -> list[Operation]:
        """Return several operations that execute atomically."""
        first, second = self._random.sample((self._receive, self._reserve, self._settle), 2)
        return first() + second() + self._ship()

    # --- reservations -------------------------------------------------------------------------

    def _ttl(self) -> float:
        return self._random.choice(_TTLS_S)

    def _reserve(self) -> list[Operation]:
        return _one("reserve", lines=self._lines(), ttl=self._ttl(), location=self._location())

    def _settle(self) -> list[Operation]:
        """Extend, commit, release or fulfill a recent reservation of any client."""
        last = self._history.model.issued("reservations")
        if not last:
            return self._reserve()
        number = self._recent(last)
        choice = self._random.randrange(5)
        if choice == 0:
            return _one("extend", reservation=number, ttl=self._ttl())
        return _one(("commit", "commit", "release", "fulfill")[choice - 1], reservation=number)

    def _recent(self, last: int) -> int:
        return max(1, last - self._random.randrange(4))

    # --- stocktakes ---------------------------------------------------------------------------

    def _stocktake(self) -> list[Operation]:
        """Open, record or apply a stocktake. The counts are low, so shortages are common."""
        last = self._history.model.issued("counts")
        choice = self._random.randrange(6)
        if choice == 0 or not last:
            return _one("open_count", location=self._location())
        if choice < 4:
            found = {sku: self._random.randrange(4) for sku in self._lines()}
            return _one("record_count", count=self._recent(last), lines=found)
        on_shortage = self._random.choice(("reject", "release_held", "release_held"))
        return _one("apply_count", count=self._recent(last), on_shortage=on_shortage)


_WORK: tuple[Callable[[Workload], list[Operation]], ...] = (
    *(Workload._receive,) * 5,
    *(Workload._ship,) * 4,
    *(Workload._transfer,) * 2,
    *(Workload._adjust,) * 2,
    *(Workload._reserve,) * 4,
    *(Workload._settle,) * 5,
    *(Workload._stocktake,) * 3,
    *(Workload._several,) * 2,
    Workload._set_on_hand,
    Workload._reverse,
    Workload._ship_unknown,
)
"""Command generators, repeated in proportion to their frequency."""

_LATER_WORK: tuple[Callable[[Workload], list[Operation]], ...] = (
    *(Workload._any,) * 8,
    *(Workload._order,) * 20,
    *(Workload._count,) * 16,
    *(Workload._any_several,) * 4,
    *(Workload._take_from_cart,) * 4,
    *(Workload._kit,) * 10,
    *(Workload._return,) * 10,
    *(Workload._supply,) * 18,
    *(Workload._amend_as_read,) * 2,
)
"""The additional generators of a workload that uses every command."""
