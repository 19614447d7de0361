"""The registry of the model's commands and queries, and the source of their random arguments."""

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from random import Random
from typing import Any, TypeAlias

from attrs import Factory, frozen

from distinv.model import EPOCH, MAIN, TRANSIT, Line
from distinv.testing.reference.quantities import Quantities
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import OPEN_STATES, State

Operation: TypeAlias = tuple[str, Row]
"""The name of a command, and its keyword arguments."""

_DAYS = [datetime(2020, 1, day, tzinfo=UTC) for day in (1, 2, 3)]
"""Dates for both movements and counts, so that either can come first even in a run of seconds."""
_AGES_S = (-3_600, 1, 299, 300, 301, 3_600)
"""Ages of events, on both sides of the five minutes after which a movement can be late."""


@frozen
class Draw:
    """A source of random arguments. A choice that is listed twice is drawn twice as often.

    A seed must reproduce its run, so a refactoring must keep the number and order of the draws.
    """

    random: Random
    skus: Sequence[str] = ("A", "A", "B", "B", "C")
    locations: Sequence[str] = (MAIN, MAIN, MAIN, MAIN, "back", "back", "hidden")
    ttls: Sequence[float] = (1, 3, 5, 60, 60, 60)
    happened_share: float = 0.3
    """The share of the commands with `happened=True`, among those that have this option."""

    def arguments(self, name: str, state: State) -> Row:
        """Draw arguments with which a command or query is likely to succeed in `state`."""
        if name in QUERIES:
            return QUERIES[name].draw(self, state)
        options: Row = {}
        if self.one(False, True):
            options["reference"] = self.reference()
            options["reason"] = self.one(None, "damaged")
            options["note"] = self.one(None, "by hand")
        if self.one(False, False, True):
            options["occurred_at"] = self.time(state)
        if self.random.random() < 0.1:
            options["late"] = self.one("auto", "apply", "apply")
        if name in ("open_count", "apply_count"):  # They refuse a time.
            options.pop("occurred_at", None)
        arguments = options | COMMANDS[name].draw(self, state)
        if COMMANDS[name].may_have_happened and self.random.random() < self.happened_share:
            return self._as_happened(arguments, state)
        return arguments

    def _as_happened(self, request: Row, state: State) -> Row:
        """Turn a request into a report, often with a time at which a request could not be late."""
        arguments: Row = request | {"happened": True}
        if "locations" in arguments:
            arguments["locations"] = arguments["locations"][:1]
        now = EPOCH + timedelta(microseconds=state.time_us)
        if now > _DAYS[-1] and self.one(False, False, True):
            arguments["occurred_at"] = now - timedelta(seconds=self.one(0, 0.1, 1, 2, 299))
        return arguments

    def one[T](self, *choices: T) -> T:
        """Draw one of the choices."""
        return self.random.choice(choices)

    def sku(self) -> str:
        return self.one(*self.skus)

    def location(self) -> str:
        return self.one(*self.locations)

    def ttl(self) -> float:
        return self.one(*self.ttls)

    def reference(self) -> str | None:
        return self.one(None, "order", "distinv-till:front:7")

    def record(self, state: State) -> str:
        """Draw the reference of a purchase order or shipment, usually one that is open."""
        open_ones = [name for name, record in state.records.items() if record.incoming]
        any_ones = [*state.records, f"in-{state.seq}"]
        return self.random.choice(self.one(open_ones, open_ones, open_ones, any_ones) or any_ones)

    def new_record(self, state: State) -> str:
        """Draw a reference for a new record, which is usually unused."""
        return self.one(*[f"in-{state.seq}"] * 4, self.one("in-0", *state.records))

    def due(self) -> date | None:
        return self.one(None, *[day.date() for day in _DAYS])

    def arrival(self, state: State) -> Row:
        """Rarely draw a time on either side of the latest at which goods may be said to arrive."""
        if self.random.random() < 0.95:
            return {}
        ahead = timedelta(hours=24, seconds=self.one(0, 1, 3_600))
        return {"occurred_at": EPOCH + timedelta(microseconds=state.time_us) + ahead}

    def time(self, state: State) -> datetime:
        """Draw the time of an event, either long ago or close to the model's clock."""
        now = EPOCH + timedelta(microseconds=state.time_us)
        if now < _DAYS[-1] or self.one(True, True, False):
            return self.one(*_DAYS)
        return now - timedelta(seconds=self.one(*_AGES_S))

    def point(self, state: State) -> int | datetime | None:
        """Draw a seq or a time in the history or just outside it, or None for the present."""
        points = [(past.seq, past.time_us) for past in state.past]
        seq, time_us = self.random.choice(points or [(0, 0)])
        time_us = max(0, time_us - self.one(0, 0, 1))
        return self.one(None, None, seq, seq + 1, EPOCH + timedelta(microseconds=time_us))

    def prefix(self) -> Row:
        """Draw the `prefix` argument of a listing."""
        return {"prefix": self.one("", "", self.sku()[:1])}

    def search(self) -> Row:
        """Draw the filters and the order of a search in the ledger or the reservations."""
        sku = self.one(None, self.sku())
        return {"sku": sku, "reference": self.reference(), "newest_first": self.one(False, True)}

    def order(self) -> Row:
        """Draw the `lines` and the default `location` of an order."""
        return {"lines": self.lines(located=True), "location": self.location()}

    def part(self, whole: Quantities) -> list[Line]:
        """Draw lines that are usually a part of `whole`, and sometimes all of it or more."""
        keys = [key for key in whole if self.one(True, True, False)]
        if not keys:
            keys = list(whole)[:1]
        lines = []
        for sku, location in keys:
            quantity = self.one(1, 1, 2, abs(whole[sku, location]))
            nameable = None if location == TRANSIT else location
            lines.append(Line(sku, quantity, self.one(None, None, nameable)))
        if lines and self.random.random() < 0.9:
            return lines
        return lines + self.lines(located=True)

    def lines(self, quantities: Sequence[int] = (1, 2, 3), *, located: bool = False) -> list[Line]:
        """Draw a few order lines. If `located` is true, some of them name their own location."""
        lines = []
        for _ in range(self.one(1, 1, 2, 3)):
            sku = self.sku()
            quantity = self.one(*quantities)
            location = self.one(None, self.location()) if located else None
            lines.append(Line(sku, quantity, location))
        return lines

    def id(self, table: Mapping[int, Row]) -> int:
        """Draw the id of a reservation or stocktake, usually one that is open."""
        open_ids = [row_id for row_id, row in table.items() if row["state"] in OPEN_STATES]
        unused_id = max(table, default=0) + 1
        any_ids = [*table, unused_id]
        group = self.one(open_ids, open_ids, open_ids, any_ids)
        return self.random.choice(group or any_ids)


Drawer: TypeAlias = Callable[[Draw, State], Row]


@frozen
class Definition:
    """One command or query of the model."""

    run: Callable[..., Any]
    draw: Drawer
    reason: str = ""
    """The reason to record in the ledger if the caller gives none. Only movements have one."""
    after: str = "receive"
    """The prerequisite command, which creates the object that this command acts on."""
    implied: Row = Factory(dict)
    """Default options, if this command is a shorthand for another command."""
    is_sale: bool = False
    """Whether the command ships goods, which a customer can then return."""
    kind: str = ""
    """The kind that a watch reports, if it is not the name of `run`."""
    may_have_happened: bool = False
    """Whether the command takes the option `happened`."""


COMMANDS: dict[str, Definition] = {}
QUERIES: dict[str, Definition] = {}


def is_movement_kind(kind: str) -> bool:
    """Return whether operations of this kind change `on_hand`, and so appear in the ledger."""
    return kind in COMMANDS and COMMANDS[kind].reason != ""


def is_sale_kind(kind: str) -> bool:
    return kind in COMMANDS and COMMANDS[kind].is_sale


def command[Function: Callable[..., Any]](
    draw: Drawer,
    *,
    reason: str = "",
    after: str = "receive",
    is_sale: bool = False,
    may_have_happened: bool = False,
) -> Callable[[Function], Function]:
    """Return a decorator that registers a function as the model of a command.

    The function returns the command's result, or None if the result is just a receipt.
    """

    def declare(run: Function) -> Function:
        COMMANDS[run.__name__] = Definition(
            run, draw, reason, after, is_sale=is_sale, may_have_happened=may_have_happened
        )
        return run

    return declare


def query[Function: Callable[..., Any]](
    draw: Drawer = lambda draw, state: {},
) -> Callable[[Function], Function]:
    """Declare a query. For a paged query, the function returns the rows of all pages."""

    def declare(run: Function) -> Function:
        QUERIES[run.__name__] = Definition(run, draw)
        return run

    return declare
