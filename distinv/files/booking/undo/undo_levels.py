"""Plan the reversals that undo an import's changes of stock, as far as the stock allows.

The undo asks for a plan, sends it, reads the history, and asks again until the plan is empty.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import batched, chain, islice, starmap

from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv.api import query_builders
from distinv.api.arguments import all_happened
from distinv.api.backend import Backend
from distinv.api.history.reading import read_command
from distinv.api.kits import read_kits
from distinv.errors import InsufficientStock, Rejected
from distinv.files.booking.history.import_run import CommandToUndo, Run
from distinv.files.booking.history.marks import COUNTED_SINCE
from distinv.files.booking.history.rebookings import Rebooked, with_cancellations
from distinv.files.booking.jobs.batching import BATCH_ROWS
from distinv.files.booking.report.reporting import new_shortfalls
from distinv.files.booking.stock.figures import free_units, shortfall_growth
from distinv.inventory.protocol.commands import Adjust, LineRow, Metadata, Operation, ReverseLines
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import LevelRow
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import MAIN, Line, Remainder

_PAIRS_MAX = 50
"""Pairs of adjustments per command. Each has two references, which may be long."""


class LevelUndo:
    """Plans reversals, learns from their rejections, and explains what stays booked."""

    def __init__(
        self, backend: Backend, run: Run, about: Metadata, *, dry_run: bool, happened: bool
    ) -> None:
        self._happened = happened
        self._backend = backend
        self._run = run
        self._about = about
        self._dry_run = dry_run
        self.caution = 1
        """A plan takes at most the available units divided by this number."""
        self.planned: Counter[LevelKey] = Counter()
        """In a dry run, the changes that would have been made so far."""
        self.short_skus: set[str] = set()
        """The items of which the undo takes more than is free, which leaves a shortfall."""
        self._lines_max = LIMITS.lines_per_command
        self._blocked: dict[LevelKey, str] = {}
        """The error for each level that the inventory would not reverse."""
        if backend.claims is not None and not backend.claims.may("count"):
            # Only adjustments cancel a rebooking. The right `sell` can still undo the other sales.
            text = Message("a count has included it; repeat the undo with the right 'count'")
            self._blocked = dict.fromkeys(run.rebookings.levels(), text)
        self._obstacles: dict[LevelKey, str | int] = {}
        """Why a level could not be undone in full: a reason, or the number of reserved units."""

    async def plan(self, group: Sequence[CommandToUndo], sign: int) -> Sequence[Operation]:
        """Plan the increases (`sign` is 1) or the decreases (-1) that reverse a group.

        The sign 0 stands for the lines that changed nothing, but would if a count were reversed.
        """
        owed = [_owed_with_sign(movement, sign) for movement in group]
        keys = dict.fromkeys(key for changes in owed for key in changes if key not in self._blocked)
        levels = await self._reversible_levels(keys)
        room = {key: self._room(level, sign) for key, level in levels.items()}
        planned = []
        for movement, changes in zip(group, owed, strict=True):
            feasible = self._feasible(movement, changes, levels, room)
            planned.append((movement, feasible))
            if self._dry_run:
                # Only a complete reversal withdraws a count.
                for key in [key for key in feasible if feasible[key] == changes[key]]:
                    await self._assume_withdrawn(movement, levels[key], feasible)
                for key, change in feasible.items():
                    self.planned[key] += change - self._run.spared(movement, key, change)
        return self._reversals(planned, self._about)

    async def _assume_withdrawn(
        self, movement: CommandToUndo, level: LevelRow, feasible: dict[LevelKey, int]
    ) -> None:
        """Add what a count has contained to a dry run, or keep the count if the stock lacks it."""
        key = level.sku, level.location
        released = await self._released_units(movement, key)
        room = self._room(level, -1)
        if released >= 0 or feasible[key] + released >= -room:
            self.planned[key] += released
        elif self._may_be_short(movement, key, room):
            self.planned[key] += released
            self.short_skus.add(level.sku)
        else:
            # The servers accept every decrease but the last unit, which would withdraw the count.
            change = feasible.pop(key)
            if change < -1:
                feasible[key] = change + 1
            self._obstacles[key] = Message("sold or moved since")

    def _may_be_short(self, movement: CommandToUndo, key: LevelKey, room: int) -> bool:
        """Return whether a decrease may exceed the free units.

        It may if the user accepts a shortfall, the level is already short, or the batch changed a
        shortfall that its reversal restores.
        """
        return self._happened or room < 0 or key in movement.changed_shortfalls

    async def _released_units(self, movement: CommandToUndo, key: LevelKey) -> int:
        """Return the late changes that take effect if a count of the import is withdrawn."""
        earlier_us = movement.earlier_counts_us.get(key)
        if earlier_us is None or self._run.reset_of(movement, key):
            return 0
        units = 0
        for change in self._run.late_changes[key]:
            time_us = change.time_us or await self._time_of(change.corrected_seq)
            if time_us >= earlier_us:  # Otherwise, the earlier count contains it too.
                units += change.units
        return units

    async def _time_of(self, seq: int) -> int:
        """Return the time at which a command's goods moved, or 0 if it is archived."""
        command = await read_command(self._backend, seq) if seq else None
        if command is None:
            return 0
        return min(each.about.occurred_at_us or command.time_us for each in command.operations)

    async def plan_counted(self, group: Sequence[CommandToUndo], sign: int) -> Sequence[Operation]:
        """Plan the corrections of what a later count has replaced. They need and move no stock."""
        owed = [
            (movement, key, change)
            for movement in group
            for key, change in _owed_with_sign(movement, sign).items()
            if key not in self._blocked and self._run.is_correctable(movement, key)
        ]
        levels = await self._reversible_levels({key for _, key, _ in owed})
        feasible: defaultdict[int, dict[LevelKey, int]] = defaultdict(dict)
        for movement, key, change in owed:
            # The ledger shows the units before it cancels them, and must not overflow.
            if key in levels and movement.left(key) <= self._room(levels[key], +1):
                feasible[movement.seq][key] = change
        planned = [(movement, feasible[movement.seq]) for movement in group]
        return self._reversals(planned, replace(self._about, note=COUNTED_SINCE))

    def _reversals(
        self, planned: Sequence[tuple[CommandToUndo, Mapping[LevelKey, int]]], about: Metadata
    ) -> Sequence[Operation]:
        """Return the reversals for as many of the planned changes as fit into one command."""
        operations = []
        lines_left = self._lines_max
        for movement, changes in planned:
            if self._dry_run:
                self._assume(movement, changes)
            elif self._to_cancel(movement, changes):
                return self._rebooked_reversal(movement, changes, about)  # The rest can wait.
            elif changes and lines_left:
                lines = tuple(islice(self._lines(movement, changes), lines_left))
                operations.append(ReverseLines(movement.seq, lines, about=about))
                # A reversal without lines means "all that is left", and is counted as one line.
                lines_left -= len(lines) or 1
        return all_happened(operations, self._happened)

    def _rebooked_reversal(
        self, movement: CommandToUndo, changes: Mapping[LevelKey, int], about: Metadata
    ) -> Sequence[Operation]:
        """Return a command that reverses some of the changes, and cancels their rebookings."""
        changes = dict(islice(changes.items(), min(self._lines_max, _PAIRS_MAX)))
        reversal = ReverseLines(movement.seq, tuple(self._lines(movement, changes)), about=about)
        # A short level must get its shortfall back, after the first adjustment has paid it off.
        return all_happened(with_cancellations(reversal, self._to_cancel(movement, changes)), True)

    def _to_cancel(self, movement: CommandToUndo, changes: Mapping[LevelKey, int]) -> Rebooked:
        """Return the rebookings that end with a reversal that makes these changes."""
        rebooked: Rebooked = {}
        for key, change in changes.items():
            rebooked |= self._run.to_cancel(movement, key, change)
        return rebooked

    def _assume(self, movement: CommandToUndo, changes: Mapping[LevelKey, int]) -> None:
        """Continue a dry run as if a reversal had booked these changes."""
        self._run.rebookings.assume_cancelled(movement.seq, self._to_cancel(movement, changes))
        for key, change in changes.items():
            units = max(abs(change), movement.units_of(key, change))
            self._run.assume_reversed(movement, key, units)

    async def plan_offsetting(self, levels: Collection[LevelKey]) -> Sequence[Operation]:
        """Plan the opposite of adjustments such as +5 for one reference and -5 for another.

        This changes no stock, but takes the units off the references.
        """
        usable = await self._reversible_levels(levels)
        changes: defaultdict[LevelKey, dict[str, int]] = defaultdict(dict)
        for (key, reference), units in self._run.offsetting.items():
            # At a short level, the increase would be paid out before the decrease could take it.
            if units and key in usable and not usable[key].shortfall:
                changes[key][reference] = -units
        pairs = chain.from_iterable(starmap(self._opposite_pairs, changes.items()))
        operations = list(chain.from_iterable(islice(pairs, _PAIRS_MAX)))
        if not operations:
            return ()
        # The reference of its first operation tells to which undo a command belongs.
        return [self.no_op(next(iter(changes))), *operations]

    def _opposite_pairs(
        self, key: LevelKey, changes: Mapping[str, int]
    ) -> Iterator[list[Operation]]:
        """Divide changes that add up to 0 into pairs of an increase and an equal decrease."""
        sku, location = key
        increases = +Counter(changes)
        decreases = -Counter(changes)
        for raised, lowered in zip(increases, decreases):  # The next plan has the rest.
            units = min(increases[raised], decreases[lowered], LIMITS.quantity_max)
            yield [
                Adjust((LineRow(sku, units),), location, replace(self._about, reference=raised)),
                Adjust((LineRow(sku, -units),), location, replace(self._about, reference=lowered)),
            ]

    def no_op(self, key: LevelKey) -> Operation:
        """Return an operation that books a ledger entry of 0 units under the undo's reference."""
        sku, location = key
        return Adjust((LineRow(sku, 1), LineRow(sku, -1)), location, self._about)

    def _feasible(
        self,
        movement: CommandToUndo,
        owed: Mapping[LevelKey, int],
        levels: Mapping[LevelKey, LevelRow],
        room: dict[LevelKey, int],
    ) -> dict[LevelKey, int]:
        """Return the part of the owed changes that can be made, and deduct it from `room`.

        The obstacles to the rest are recorded for the report.
        """
        feasible = {}
        for key, change in owed.items():
            if key not in levels:
                continue
            # The level did not change, as after a count without a variance. Its reversal needs no
            # stock, but withdraws that count.
            if not change:
                feasible[key] = 0
                continue
            if reset := self._run.reset_of(movement, key):
                self._obstacles[key] = Message(
                    "the quantity has been replaced by {reset}", reset=reset.name
                )
                continue
            spared = self._run.spared(movement, key, change)
            if (change - spared) * change <= 0:  # The rebooked rows need no room, and cover it all.
                feasible[key] = change
                continue
            change -= spared
            quantity = min(abs(change), room[key])
            may_be_short = self._may_be_short(movement, key, room[key])
            if change < 0 and may_be_short and quantity < -change:  # The servers cover the rest.
                quantity = -change
                self.short_skus.add(levels[key].sku)
            if quantity < abs(change):
                if change > 0:
                    self._obstacles[key] = Message("the level would overflow")
                else:
                    # `remainders` makes a message of this number once it knows how much is missing.
                    self._obstacles[key] = levels[key].reserved + levels[key].committed
            possible = spared + (quantity if change > 0 else -quantity)
            if possible * change > 0:
                feasible[key] = possible
                room[key] -= quantity
        return feasible

    def _lines(self, movement: CommandToUndo, changes: Mapping[LevelKey, int]) -> Iterator[LineRow]:
        """Yield the lines of a reversal with these changes. No lines mean "all that is left"."""
        owed = movement.owed()
        is_narrowed = self._blocked or self._lines_max < LIMITS.lines_per_command
        # "All that is left" fits only if nothing is to be left out. After `narrow` or `take_less`
        # has set a limit, the lines are spelled out, so that they can be divided or blocked.
        if movement.is_batch and changes == owed and not is_narrowed:
            return
        for key, change in changes.items():
            sku, location = key
            quantity = movement.units_of(key, change)
            # The change by a `set` import can exceed the limit of one line.
            for left in range(quantity, 0, -LIMITS.quantity_max):
                yield LineRow(sku, min(left, LIMITS.quantity_max), location)

    def _room(self, level: LevelRow, sign: int) -> int:
        """Return the number of units by which the next command may raise or lower a level.

        The room for lowering is negative if the level is short.
        """
        on_hand = level.on_hand + self.planned[level.sku, level.location]
        if sign > 0:
            return LIMITS.level_max - on_hand
        available = on_hand - level.shortfall - level.reserved - level.committed
        if available < 0:
            return available
        return (available + self.caution - 1) // self.caution  # Rounding up takes the last unit.

    async def _reversible_levels(self, keys: Collection[LevelKey]) -> dict[LevelKey, LevelRow]:
        """Read the levels that can be undone, and record the obstacles of the others."""
        if not keys:
            return {}
        skus = list(dict.fromkeys(sku for sku, _ in keys))
        locations = list(dict.fromkeys(location for _, location in keys))
        unknown = await self._backend.query(query_builders.unknown(skus, locations))
        kits = await read_kits(self._backend, skus)
        usable = []
        for key in keys:
            sku, location = key
            if sku in unknown.skus:
                self._obstacles[key] = Message("the item has been deleted")
            elif location in unknown.locations:
                self._obstacles[key] = Message("the location has been deleted")
            elif sku in kits:
                self._obstacles[key] = Message("the item has become a kit")
            elif sku not in self._run.other_units:
                usable.append(key)
            elif self._run.units[sku]:
                self._obstacles[key] = Message("the item's unit has changed")
            else:  # The unit at the time of the import has been archived.
                self._obstacles[key] = Message("the item's unit may have changed")
        if not usable:
            return {}
        levels = await self._backend.query(query_builders.level_rows(usable))
        return {(level.sku, level.location): level for level in levels}

    def take_less(self, error: InsufficientStock) -> None:
        """Halve the share of the available units that the next plan takes.

        Asking for every unit again could keep failing until the tills had sold them all.
        """
        self.caution *= 2
        if self.caution > LIMITS.level_max:
            # Even one unit fails, because withdrawing a count can take more than the count added.
            for shortage in error.shortages:
                self._blocked[shortage.sku, shortage.location] = text_of(error)
            self.caution = 1

    def narrow(self, reversal: ReverseLines, error: Rejected) -> bool:
        """Plan less after an error about a level's history. Return False for any other error."""
        reason, values = reason_of(error)
        if reason in (Reason.HISTORY_MISSING, Reason.HISTORY_UNCERTAIN):
            sku, location = values[:2]
            self._blocked[str(sku), str(location)] = text_of(error)
            return True
        if reason == Reason.REVERSE_WHOLE:  # The item belongs to several orders or shipments.
            text = Message("on several notes, and partly sold or moved since")
            for line in reversal.lines:
                if line.sku == values[1]:
                    self._blocked[line.sku, line.location or MAIN] = text
            return True
        if reason != Reason.HISTORY_TOO_LONG:
            return False
        # The servers limit the history that one command reads, so fewer lines may succeed.
        if self._lines_max > 1:
            self._lines_max = min(self._lines_max, BATCH_ROWS) // 2
        else:
            for line in reversal.lines:
                self._blocked[line.sku, line.location or MAIN] = text_of(error)
        return True

    async def new_shortfalls(self, changes: Mapping[LevelKey, int]) -> tuple[Line, ...]:
        """Return the shortfalls that the undo's changes have caused, or would in a dry run."""
        keys = [(sku, location) for sku, location in changes if sku in self.short_skus]
        growth = {}
        for batch in batched(keys, BATCH_ROWS):
            levels = await self._reversible_levels(batch)
            for key, level in levels.items():
                free_before = free_units(level)
                # A real undo has already changed the level, whereas a dry run has not. If the
                # change was -5 and the free units are now -2, then 3 were free before.
                if not self._dry_run:
                    free_before -= changes[key]
                growth[key] = shortfall_growth(free_before, changes[key])
        return new_shortfalls(growth)

    def remainders(self) -> list[Remainder]:
        """Return the changes that the undo could not make, each with its reason."""
        owed = self._run.owed()
        reasons: dict[LevelKey, str] = {}
        for movement in self._run.movements.values():
            for key in movement.owed():
                # A count absorbed one row, but the servers reverse only the sum of all rows.
                if owed[key] and movement.booked.get(key) == 0:
                    reasons[key] = Message("rows on both sides of a count cancel out")
        for key in self._run.offsetting_postings:
            if units := self._offsetting_after_count(key):
                owed[key] -= units
                reasons[key] = Message("rows on both sides of a count cancel out")
        for key, obstacle in self._obstacles.items():
            if not owed[key]:
                continue  # A later plan got past the obstacle.
            if isinstance(obstacle, str):
                reasons[key] = obstacle
            else:
                reasons[key] = _shortage_reason(missing=-owed[key], reserved=obstacle)
        reasons.update(self._blocked)
        return [Remainder(*key, owed[key], reason) for key, reason in reasons.items()]

    def _offsetting_after_count(self, key: LevelKey) -> int:
        """Return the units that rows no longer cancel, as a count was later dated between them."""
        resets = self._run.resets[key]
        # After +3 at 9:00 and -3 at 11:00, a count dated 10:00 absorbs the +3, and the -3 stays. A
        # plain `set_on_hand` has no such time, and replaces both rows.
        if not resets or not all(reset.is_count for reset in resets):
            return 0
        counted_us = max(reset.time_us or 0 for reset in resets)
        postings = self._run.offsetting_postings[key]
        return sum(units for posting, units in postings.items() if posting.time_us > counted_us)


def _owed_with_sign(movement: CommandToUndo, sign: int) -> dict[LevelKey, int]:
    """Return the changes with one sign that are owed, and that a reversal can make.

    Increases are sent separately and first, because a decrease may need their units.
    """
    if sign:
        owed = {key: change for key, change in movement.owed().items() if change * sign > 0}
    else:
        owed = {key: 0 for key, moved in movement.moved.items() if not moved}
    return {key: change for key, change in owed.items() if movement.left(key)}


def _shortage_reason(*, missing: int, reserved: int) -> Message:
    """Explain where the imported units are that the undo could not take back."""
    if reserved >= missing:
        return Message("reserved")
    if reserved:
        return Message("sold or moved since; {reserved} reserved", reserved=reserved)
    return Message("sold or moved since")
