"""The stock as one would keep it on a blackboard: what each operation does to it, written plainly.

No count is kept that could drift: what is reserved is the sum over the reservations that there are.
Only what the simulated clients use is here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

from attrs import Factory, define, evolve, frozen

from distinv.inventory.protocol import commands as wire
from distinv.inventory.protocol.outcomes import CountState, State

Level: TypeAlias = tuple[str, str]
"""Sku and location."""
Moves: TypeAlias = dict[Level, int]
Found: TypeAlias = dict[str, tuple[int, int]]
"""Per sku: what was counted, and what was on hand then."""


class Refused(Exception):
    """Its text is the code of the refusal."""


@frozen
class Reservation:
    lines: Moves
    deadline_us: int
    """While it is held, else 0."""
    state: State = State.HELD


@frozen
class Stocktake:
    location: str
    found: Found = Factory(dict)
    state: CountState = CountState.OPEN


@define
class Blackboard:
    """Every command works on a copy, which takes the place of this when it is accepted."""

    items: set[str] = Factory(set)
    locations: set[str] = Factory(lambda: {"main"})
    on_hand: Moves = Factory(dict)
    reservations: dict[int, Reservation] = Factory(dict)
    stocktakes: dict[int, Stocktake] = Factory(dict)
    reorder_points: dict[str, int] = Factory(dict)
    reversed: set[int] = Factory(set)
    """Seqs."""
    moved: dict[int, Moves] = Factory(dict)
    """What each accepted command did to on_hand, by its seq."""
    skipped_to: tuple[int, int] = (0, 0)
    """After `distinv restore`, new reservations and stocktakes have ids above these."""

    levels_named: set[Level] = Factory(set)
    """Since the copy was made, as are the next two: those in the order of the operations."""
    reservations_named: list[tuple[int, State, int]] = Factory(list)
    """Number, state and deadline, as an operation left them."""
    stocktakes_named: list[tuple[int, CountState, Found]] = Factory(list)
    """Number, state, and what the operation has recorded."""

    def copy(self) -> Blackboard:
        """Nothing is named on it yet."""
        return Blackboard(
            set(self.items),
            set(self.locations),
            dict(self.on_hand),
            dict(self.reservations),
            dict(self.stocktakes),
            dict(self.reorder_points),
            set(self.reversed),
            dict(self.moved),
            self.skipped_to,
        )

    # --- what there is ------------------------------------------------------------------------

    def counts(self, level: Level) -> tuple[int, int, int]:
        """On hand, reserved, committed."""
        return (
            self.on_hand.get(level, 0),
            self._set_aside(level, State.HELD),
            self._set_aside(level, State.COMMITTED),
        )

    def _set_aside(self, level: Level, state: State) -> int:
        reservations = self.reservations.values()
        return sum(each.lines.get(level, 0) for each in reservations if each.state == state)

    def available(self, level: Level) -> int:
        on_hand, reserved, committed = self.counts(level)
        return on_hand - reserved - committed

    def held(self) -> list[tuple[int, int]]:
        """(deadline, number) of every reservation that is held, in that order."""
        return sorted(
            (each.deadline_us, number)
            for number, each in self.reservations.items()
            if each.state == State.HELD
        )

    def signals(self, sku: str) -> set[str]:
        """What there is to say of an item with a reorder point."""
        if sku not in self.reorder_points:
            return set()
        free = sum(self.available((sku, location)) for location in self.locations)
        low = {"low_stock"} if free <= self.reorder_points[sku] else set()
        return low | ({"out_of_stock"} if free <= 0 else set())

    # --- operations ---------------------------------------------------------------------------

    def apply(self, operation: Any, time_us: int) -> None:
        """Raises Refused; then this copy is of no use any more."""
        _OPERATIONS[type(operation)](self, operation, time_us)

    def _put_item(self, operation: wire.PutItem, time_us: int) -> None:
        self.items.add(operation.sku)

    def _put_location(
        self, operation: wire.PutLocation | wire.EnsureLocation, time_us: int
    ) -> None:
        self.locations.add(operation.name)

    def _set_thresholds(self, operation: wire.SetThresholds, time_us: int) -> None:
        self._check((operation.sku, "main"))
        assert operation.reorder_point is not None, "no client ends one"
        self.reorder_points[operation.sku] = operation.reorder_point

    def _receive(self, operation: wire.Receive | wire.Adjust, time_us: int) -> None:
        self._move(_sums(operation.lines, operation.location))

    def _ship(self, operation: wire.Ship, time_us: int) -> None:
        self._move(_opposite(_sums(operation.lines, operation.location)))

    def _set_on_hand(self, operation: wire.SetOnHand, time_us: int) -> None:
        level = operation.sku, operation.location
        self._check(level)
        on_hand = self.on_hand.get(level, 0)
        if operation.if_on_hand not in (None, on_hand):
            raise Refused("stale_version")
        self._move({level: operation.quantity - on_hand})

    def _transfer(self, operation: wire.Transfer, time_us: int) -> None:
        gone = _opposite(_sums(operation.lines, operation.source))
        self._move(gone | _sums(operation.lines, operation.destination))

    def _reverse(self, operation: wire.Reverse, time_us: int) -> None:
        if operation.seq not in self.moved:
            raise Refused("not_found")
        if operation.seq in self.reversed:
            raise Refused("already_exists")
        if not any(self.moved[operation.seq].values()):
            raise Refused("invalid_request")
        moved = self.moved[operation.seq]
        self._move(_opposite({level: delta for level, delta in moved.items() if delta}))
        self.reversed.add(operation.seq)

    def _move(self, moves: Moves) -> None:
        self._check(*moves)
        if any(self.available(level) + delta < 0 for level, delta in moves.items()):
            raise Refused("insufficient_stock")
        for level, delta in moves.items():
            self.on_hand[level] = self.on_hand.get(level, 0) + delta
        self.levels_named |= moves.keys()

    def _check(self, *levels: Level) -> None:
        for sku, location in levels:
            if sku not in self.items:
                raise Refused("unknown_item")
            self._check_location(location)

    def _check_location(self, location: str) -> None:
        if location not in self.locations:
            raise Refused("unknown_location")

    # --- reservations -------------------------------------------------------------------------

    def _reserve(self, operation: wire.Reserve, time_us: int) -> None:
        wanted = _sums(operation.lines, operation.location)
        self._check(*wanted)
        if any(self.available(level) < quantity for level, quantity in wanted.items()):
            raise Refused("insufficient_stock")
        number = max([self.skipped_to[0], *self.reservations]) + 1
        self._put(number, Reservation(wanted, time_us + operation.ttl_us))
        self.levels_named |= wanted.keys()

    def _extend(self, operation: wire.Extend, time_us: int) -> None:
        before = self._open(operation.reservation, time_us)
        if before.state == State.HELD:
            deadline_us = max(before.deadline_us, time_us + operation.ttl_us)
            before = evolve(before, deadline_us=deadline_us)
        self._put(operation.reservation, before)

    def _commit(self, operation: wire.Commit, time_us: int) -> None:
        self._open(operation.reservation, time_us)
        self.settle(operation.reservation, State.COMMITTED)

    def _release(self, operation: wire.Release, time_us: int) -> None:
        """One whose units are back already is left as it is."""
        number = operation.reservation
        if number not in self.reservations:
            raise Refused("unknown_reservation")
        before = self.reservations[number]
        if before.state == State.FULFILLED:
            raise Refused("reservation_closed")
        if before.state in (State.RELEASED, State.EXPIRED):
            self._put(number, before)
        else:
            self.settle(number, State.RELEASED)

    def _fulfill(self, operation: wire.Fulfill, time_us: int) -> None:
        before = self._open(operation.reservation, time_us)
        self.settle(operation.reservation, State.FULFILLED)
        self._move(_opposite(before.lines))

    def _open(self, number: int, time_us: int) -> Reservation:
        """One that is committed, or held and not due: that is nobody's any more."""
        if number not in self.reservations:
            raise Refused("unknown_reservation")
        found = self.reservations[number]
        due = found.state == State.HELD and found.deadline_us <= time_us
        if due or found.state == State.EXPIRED:
            raise Refused("reservation_expired")
        if found.state in (State.FULFILLED, State.RELEASED):
            raise Refused("reservation_closed")
        return found

    def settle(self, number: int, state: State) -> None:
        """It is not held any more."""
        before = self.reservations[number]
        if before.state != state:
            self.levels_named |= before.lines.keys()
        self._put(number, evolve(before, state=state, deadline_us=0))

    def _put(self, number: int, after: Reservation) -> None:
        self.reservations[number] = after
        self.reservations_named.append((number, after.state, after.deadline_us))

    # --- stocktakes ---------------------------------------------------------------------------

    def _open_count(self, operation: wire.OpenCount, time_us: int) -> None:
        self._check_location(operation.location)
        number = max([self.skipped_to[1], *self.stocktakes]) + 1
        self._put_stocktake(number, Stocktake(operation.location))

    def _record_count(self, operation: wire.RecordCount, time_us: int) -> None:
        before = self._stocktake(operation.count)
        counted = {line.sku: line.quantity for line in operation.lines}
        self._check(*((sku, before.location) for sku in counted))
        found = {
            sku: (quantity, self.on_hand.get((sku, before.location), 0))
            for sku, quantity in counted.items()
        }
        self._put_stocktake(operation.count, evolve(before, found=before.found | found), found)

    def _apply_count(self, operation: wire.ApplyCount, time_us: int) -> None:
        """What was found too much or too little is added: what happened since then stays."""
        before = self._stocktake(operation.count)
        moves = {
            (sku, before.location): counted - expected
            for sku, (counted, expected) in before.found.items()
        }

        def short() -> set[Level]:
            return {level for level, delta in moves.items() if self.available(level) + delta < 0}

        for level, delta in moves.items():
            on_hand, _, committed = self.counts(level)
            if on_hand + delta < committed:
                raise Refused("count_below_committed")
        if operation.release_held:
            for number in sorted([number for _, number in self.held()], reverse=True):
                if short() & self.reservations[number].lines.keys():
                    self.settle(number, State.RELEASED)
        self._move(moves)
        self._put_stocktake(operation.count, evolve(before, state=CountState.APPLIED))

    def _stocktake(self, number: int) -> Stocktake:
        """One that is open."""
        if number not in self.stocktakes:
            raise Refused("unknown_count")
        if self.stocktakes[number].state != CountState.OPEN:
            raise Refused("already_exists")
        return self.stocktakes[number]

    def _put_stocktake(self, number: int, after: Stocktake, found: Found | None = None) -> None:
        self.stocktakes[number] = after
        self.stocktakes_named.append((number, after.state, found or {}))


def _sums(lines: Iterable[wire.LineRow], location: str) -> Moves:
    sums: Moves = {}
    for line in lines:
        level = line.sku, line.location or location
        sums[level] = sums.get(level, 0) + line.quantity
    return sums


def _opposite(moves: Moves) -> Moves:
    return {level: -delta for level, delta in moves.items()}


_OPERATIONS: dict[type, Callable[[Blackboard, Any, int], None]] = {
    wire.PutItem: Blackboard._put_item,
    wire.PutLocation: Blackboard._put_location,
    wire.EnsureLocation: Blackboard._put_location,
    wire.SetThresholds: Blackboard._set_thresholds,
    wire.Receive: Blackboard._receive,
    wire.Ship: Blackboard._ship,
    wire.Adjust: Blackboard._receive,
    wire.SetOnHand: Blackboard._set_on_hand,
    wire.Transfer: Blackboard._transfer,
    wire.Reverse: Blackboard._reverse,
    wire.Reserve: Blackboard._reserve,
    wire.Extend: Blackboard._extend,
    wire.Commit: Blackboard._commit,
    wire.Release: Blackboard._release,
    wire.Fulfill: Blackboard._fulfill,
    wire.OpenCount: Blackboard._open_count,
    wire.RecordCount: Blackboard._record_count,
    wire.ApplyCount: Blackboard._apply_count,
}
