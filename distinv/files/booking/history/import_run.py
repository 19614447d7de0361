"""The changes that one import has made, and what has become of them since.

`import_history` collects these facts, and an undo plans its commands from them.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from attrs import Factory, define

from distinv._util.messages import Message
from distinv.files.booking.history.backorder_history import BackorderChanges
from distinv.files.booking.history.rebookings import Rebooked, Rebookings
from distinv.inventory.protocol.incoming import ReorderRule
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import CountLineRow, ItemRow

_RESETS_MAX = 16
"""Number of resets to remember per level. Older ones count as never withdrawn."""


@define
class CommandToUndo:
    """A command that an undo must reverse.

    This is a batch of the import, or a command that restored a batch by reversing its reversal.
    """

    seq: int
    booked_seq: int
    """A count or `set_on_hand` after this seq has replaced what the command moved."""
    moved: Counter[LevelKey] = Factory(Counter)
    """The change of each level's stock on hand minus its shortfall."""
    done: dict[LevelKey, int] = Factory(dict)
    """Number of units of each level that have been reversed."""
    booked: Counter[LevelKey] = Factory(Counter)
    """Like `moved`, but including what a count had absorbed. A count without a variance has 1."""
    times_us: dict[LevelKey, int] = Factory(dict)
    """The time at which the last change of each level happened."""
    own_sales: dict[LevelKey, Counter[int]] = Factory(dict)
    """If the command returns goods that the same import sold, their units by level and sale."""
    is_back_dated: bool = True
    """Whether each operation states an earlier time, which it would also have if imported again."""
    changed_shortfalls: set[LevelKey] = Factory(set)
    """The levels whose shortfall the command changed. Its reversal needs no stock there."""
    earlier_counts_us: dict[LevelKey, int] = Factory(dict)
    """For each level that the command counted, the time of the count before, or 0."""

    def left(self, level: LevelKey) -> int:
        """Return the number of booked units that can still be reversed."""
        return max(0, abs(self.booked[level]) - self.done.get(level, 0))

    def owed(self) -> dict[LevelKey, int]:
        """Return the changes that would complete the reversal, leaving out zeros."""
        changes = {}
        for level, moved in self.moved.items():
            left = abs(moved) - self.done.get(level, 0)
            if left > 0:
                changes[level] = -left if moved > 0 else left
        return changes

    def units_of(self, level: LevelKey, change: int) -> int:
        """Return the number of booked units that a reversal with this change of stock corrects."""
        rest = abs(self.moved[level]) - self.done.get(level, 0)
        # A complete reversal also covers the units that a count had absorbed.
        return self.left(level) if abs(change) >= rest else abs(change)

    def add_done(self, level: LevelKey, units: int) -> None:
        """Count units as reversed, or with a negative number as reversible again."""
        self.done[level] = abs(self.booked[level]) - self.left(level) + units

    @property
    def is_batch(self) -> bool:
        """Whether the import sent this command. If not, the command restored a batch."""
        return self.seq == self.booked_seq


class LateChange(NamedTuple):
    """A change that has left the stock as it was, because a count contained it."""

    units: int
    time_us: int | None
    corrected_seq: int
    """A correction has no `time_us`, because it has the time of the command at this seq."""


class Reset(NamedTuple):
    """A command that set a level, or applied a count to it."""

    seq: int
    read_seq: int
    """Seq of the command that entered the quantity. For a stocktake, that is an earlier one."""
    is_count: bool
    """Whether the servers keep it as the level's last count, which only a reversal withdraws."""
    time_us: int | None = None
    """The time of a physical count, which does not replace what happened later."""
    import_id: str | None = None
    stocktake: int | None = None
    absorbs_corrections: bool = False
    """Whether the stock stays if an earlier entry is corrected, as for counts since protocol 4."""

    @property
    def name(self) -> Message:
        """The name under which a user can look the reset up."""
        if self.stocktake is not None:
            return Message("stocktake {number}", number=self.stocktake)
        if self.import_id is not None:
            return Message("import {import_id}", import_id=self.import_id)
        return Message("seq {seq}", seq=self.read_seq)


class Posting(NamedTuple):
    """The place of an adjustment in a report by event date."""

    time_us: int
    cause: str


class ImportedItemChange(NamedTuple):
    before: ItemRow | None
    """None if the item is new, or if its earlier state has been archived."""
    after: ItemRow


class RuleChange(NamedTuple):
    """The change of a location's reorder point, or of the terms of an item's."""

    before: ReorderRule | None
    """None if the history has no earlier rule."""
    after: ReorderRule


class PointChange(NamedTuple):
    """The change of a reorder point. A removed one is -1."""

    before: int | None
    """None if the history has no earlier reorder point."""
    after: int


class Run:
    """One application of an import, including any reruns that resumed it."""

    def __init__(self) -> None:
        self.batches: set[str] = set()
        """The numbers of the batches that have been found."""
        self.time_us = 0
        """Time of the last batch."""
        self.actor = ""
        """Name of the client that sent the last batch."""
        self.has_keys = False
        """Whether the import is known to give each of its commands a key."""
        self.stocktake: int | None = None
        """The stocktake in which the import recorded counts."""
        self.movements: dict[int, CommandToUndo] = {}
        """The movements by seq."""
        self.offsetting: Counter[tuple[LevelKey, str]] = Counter()
        """Remaining adjustments that cancel out within a batch, by level and reference."""
        self.offsetting_postings: dict[LevelKey, Counter[Posting]] = {}
        """The units of those adjustments as the import booked them. An undo cannot change these."""
        self.rebookings = Rebookings()
        self.has_orders = False
        self.backorders = BackorderChanges()
        self.absorbed: dict[int, Counter[LevelKey]] = {}
        """The changes that the undo made only in the books, by seq; see `COUNTED_SINCE`."""
        self.reversals: set[int] = set()
        """Seqs of the commands that have reversed a movement, including those of the undo."""
        self.exchanges: set[int] = set()
        """Seqs of the reversals that also shipped goods."""
        self.resets: dict[LevelKey, list[Reset]] = {}
        """The later resets of each level that the import named, except for reversed ones."""
        self.late_changes: dict[LevelKey, list[LateChange]] = {}
        """The changes that came after the import's count of a level, but happened before it."""
        self.recorded: dict[int, dict[str, CountLineRow]] = {}
        """Each line that was recorded for such a level, by open stocktake and SKU."""
        self.undone_imports: set[str] = set()
        """Ids of the other imports that have been undone."""
        self.corrected_by: list[str] = []
        """Ids of the later imports that have booked a difference to one of its documents."""
        self.replaced_by: list[str] = []
        """Ids of the later imports that have taken its place."""
        self.replaces: str | None = None
        """The id of the import whose place it has taken."""
        self.discarded_stocktakes: set[int] = set()
        self.units: dict[str, tuple[str, int] | None] = {}
        """Unit and scale of each moved item at the time, or None if the history lacks them."""
        self.other_units: set[str] = set()
        """The moved items that have, or may have, had another unit or scale since."""
        self.items: dict[str, ImportedItemChange] = {}
        self.points: dict[str, PointChange] = {}
        self.rules: dict[str, dict[str, RuleChange]] = {}
        """The changed reorder rules, by SKU and location."""
        self.is_undone = False
        """Whether an undo has begun."""
        self.taken_back: Counter[LevelKey] = Counter()
        """Net change of each level by the undo's commands."""
        self.reverted: set[str] = set()
        """SKUs of the items that the undo has changed back."""

    @property
    def has_goods(self) -> bool:
        """Whether the import has moved or reserved goods, unlike one of items."""
        return bool(self.movements) or self.has_orders

    def standing(self, import_ids: Iterable[str]) -> list[str]:
        """Return those of some later imports that have not been undone."""
        return [each for each in dict.fromkeys(import_ids) if each not in self.undone_imports]

    def owed(self) -> Counter[LevelKey]:
        """Return the changes that would complete the undo."""
        changes: Counter[LevelKey] = Counter()
        for movement in self.movements.values():
            changes.update(movement.owed())
            for level in movement.own_sales:
                for sale, units in self._sales_behind(movement, level, movement.left(level)):
                    if sale.moved[level]:  # Otherwise, a count had absorbed the sale.
                        changes[level] += units
        return changes

    def own_returns(self) -> list[CommandToUndo]:
        """Return the import's returns of its own sales, unless they have been reversed."""
        return [
            movement
            for movement in self.movements.values()
            if any(map(movement.left, movement.own_sales))
        ]

    def assume_reversed(self, movement: CommandToUndo, level: LevelKey, units: int) -> None:
        """Record a reversal that a dry run does not send."""
        movement.add_done(level, units)
        for sale, share in self._sales_behind(movement, level, units):
            sale.add_done(level, -share)

    def _sales_behind(
        self, movement: CommandToUndo, level: LevelKey, units: int
    ) -> Iterator[tuple[CommandToUndo, int]]:
        """Yield the sales that get units back if those of an own return are reversed."""
        for seq, returned in movement.own_sales.get(level, Counter()).items():
            share = min(units, returned)
            units -= share
            yield self.movements[seq], share

    def add_reset(self, level: LevelKey, reset: Reset) -> None:
        """Remember a reset if the import named its level, using bounded memory."""
        resets = self.resets.get(level)
        if resets is None:
            return
        resets.append(reset)
        if len(resets) > _RESETS_MAX:
            forgotten = resets.pop(0)
            absorbs = forgotten.absorbs_corrections and resets[0].absorbs_corrections
            # The next reset stands in for the forgotten one, so no reversal or undo may match it.
            resets[0] = resets[0]._replace(seq=0, is_count=True, absorbs_corrections=absorbs)

    def reset_of(self, movement: CommandToUndo, level: LevelKey) -> Reset | None:
        """Return the last reset that has replaced a level's quantity, and with it the movement.

        Taking such a movement off the stock would correct the mistake a second time.
        """
        return next(self._resets_after(movement, level), None)

    def to_cancel(self, movement: CommandToUndo, level: LevelKey, change: int) -> Rebooked:
        """Return the rebookings that end with a reversal that makes this change."""
        return self.rebookings.to_cancel(movement.seq, level, movement.units_of(level, change))

    def spared(self, movement: CommandToUndo, level: LevelKey, change: int) -> int:
        """Return the part of a reversal's change that moves no stock, because it was rebooked."""
        counts_us = [reset.time_us or 0 for reset in self.resets[level] if reset.is_count]
        counted_us = max(counts_us, default=0)
        rebooked = self.to_cancel(movement, level, change)
        # The count may have been withdrawn since, or its stocktake may not have been applied.
        return -sum(units for each, units in rebooked.items() if each.before_us < counted_us)

    def is_correctable(self, movement: CommandToUndo, level: LevelKey) -> bool:
        """Return whether counts have replaced a movement, and an undo can take it off the books."""
        resets = list(self._resets_after(movement, level))
        # Without a later count, the undo reverses the movement in the ordinary way. Only the
        # import's own batches are corrected, and not a command that restored one of them.
        if not resets or not movement.is_batch:
            return False
        # The correction must leave the stock as it is: after a wrong receipt of 5 and a count of
        # 20, it stays 20. A plain `set_on_hand` or a count under protocol 3 does not ensure that.
        if not all(reset.absorbs_corrections for reset in resets):
            return False
        # Orders need two more checks, because any later export may list an undone order again.
        if not self.has_orders:
            return True
        # Part of the sale has come back, say 1 of 3 units, and that return would stay booked. A
        # later file would sell the order again, and book the return a second time.
        if movement.done.get(level):
            return False
        # A sale that is dated 9:00 can be booked again without changing a stock counted at 10:00.
        # An undated sale would be booked as of now, and be subtracted from the counted stock.
        counted_us = max(reset.time_us or 0 for reset in resets)
        return movement.is_back_dated and movement.times_us[level] < counted_us

    def _resets_after(self, movement: CommandToUndo, level: LevelKey) -> Iterator[Reset]:
        for reset in reversed(self.resets[level]):
            # A quantity that was entered before the movement was booked does not replace it, even
            # if its stocktake was applied later.
            if reset.read_seq <= movement.booked_seq:
                continue
            if reset.time_us is not None and reset.time_us < movement.times_us.get(level, 0):
                continue  # The shelf was counted before the goods moved.
            is_withdrawn = (
                reset.import_id in self.undone_imports
                or reset.stocktake in self.discarded_stocktakes
            )
            # A plain `set_on_hand` stops counting once its import is undone. The servers keep a
            # count until it is reversed, and `ImportHistory` then removes it from `resets`.
            if reset.is_count or not is_withdrawn:
                yield reset
