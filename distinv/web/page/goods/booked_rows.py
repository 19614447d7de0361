"""The rows in which a clerk reads a booking: what was entered, and the resulting stock.

The ledger has further entries for shortfalls and for movements that were already counted. They
belong to the row of their movement, even if they are on another page of the ledger. A row is shown
on the page that has its last movement.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from operator import attrgetter

from attrs import evolve, frozen

from distinv.api.backend import Backend
from distinv.api.history.entered import CountedFigure, Entered, StocktakeCache, read_entered
from distinv.api.history.names import COUNT
from distinv.api.history.reversals import Reversal
from distinv.inventory.protocol.causes import NOT_RESTOCKED
from distinv.model import LedgerEntry

SIDE_EFFECTS = ("already_counted", "shortfall")
"""The kinds of ledger entries that only accompany a movement."""
_NEVER_ADDED_UP = ("set_on_hand", "apply_count", "reverse")
_TIMEOUT_S = 4.0
_description = attrgetter("kind", "reason", "reference", "note", "occurred_at")


@frozen
class BookedRow:
    entry: LedgerEntry
    """The entry that describes the row."""
    entries: tuple[LedgerEntry, ...]
    """All of the row's entries, oldest first."""
    figure: CountedFigure | None = None
    reversal: Reversal | None = None
    """How much of the row's command is reversed, if that has been looked up."""

    @property
    def not_restocked(self) -> int:
        """The units that a return, or its undo, has booked without changing the stock."""
        return abs(self.entry.breakdown.get(NOT_RESTOCKED, 0))

    @property
    def reversed_units(self) -> int:
        if self.reversal is None:
            return 0
        return self.reversal.units_at(self.entry.sku, self.entry.location, self._units)

    @property
    def is_reversed(self) -> bool:
        """Whether nothing of the row is left to undo or return."""
        return self.reversed_units == max(1, self._units)

    @property
    def _units(self) -> int:
        return abs(self.moved) or self.not_restocked

    @property
    def on_hand(self) -> int:
        return self.entries[-1].on_hand_after

    @property
    def shortfall_change(self) -> int:
        return sum(entry.delta for entry in self.entries if entry.kind == "shortfall")

    @property
    def net_change(self) -> int:
        return sum(entry.delta for entry in self.entries if entry.kind != "shortfall")

    @property
    def is_already_counted(self) -> bool:
        # A reversed count can have such an entry, and still change the stock.
        has_correction = any(entry.kind == "already_counted" for entry in self.entries)
        return has_correction and not self.net_change

    @property
    def moved(self) -> int:
        """The signed quantity of a movement, or the variance of a count."""
        if self.entry.kind in SIDE_EFFECTS:
            return sum(entry.delta for entry in self.entries)
        if self.entry.kind == "reverse" and self.net_change:
            return self.net_change
        return sum(entry.delta for entry in self.entries if entry.kind not in SIDE_EFFECTS)


def combined(rows: Sequence[BookedRow]) -> BookedRow:
    """Add up the rows of one level, which are given oldest first."""
    if len(rows) == 1:
        return rows[0]
    return BookedRow(rows[-1].entry, tuple(entry for row in rows for entry in row.entries))


async def read_rows(
    backend: Backend,
    entries: Sequence[LedgerEntry],
    incomplete: Collection[int] = (),
    cache: StocktakeCache | None = None,
) -> list[BookedRow]:
    """Turn the entries that a page of the ledger lists into rows. Both are oldest first.

    `incomplete` has the seqs of which a filter or the end of a page may have left entries out. Only
    these commands, stocktakes and back-dated counts need a query.
    """
    entries_by_seq: dict[int, list[LedgerEntry]] = defaultdict(list)
    for entry in entries:
        entries_by_seq[entry.seq].append(entry)
    commands = await _read_commands(backend, entries_by_seq, incomplete, cache)
    rows = []
    for seq, listed in entries_by_seq.items():
        command = commands.get(seq)
        if not command:  # It was not looked up, or is no longer in the history.
            command = [Entered(entry) for entry in listed]
        rows += _listed_rows(listed, command)
    return rows


async def _read_commands(
    backend: Backend,
    entries_by_seq: Mapping[int, list[LedgerEntry]],
    incomplete: Collection[int],
    cache: StocktakeCache | None,
) -> dict[int, list[Entered]]:
    """Look up the commands that may lack entries or counted quantities, and return them by seq."""
    if backend.is_partitioned:
        return {}  # Each partition has its own seqs.

    async def read_command(backend: Backend, seq: int) -> list[Entered]:
        entries = entries_by_seq[seq]
        if cache is not None and seq not in incomplete:
            from_cache = await _with_stocktake(backend, entries, cache)
            if from_cache:
                return from_cache
        skus = {entry.sku for entry in entries}
        return await read_entered(backend, seq, skus, _TIMEOUT_S)

    seqs = []
    for seq, entries in entries_by_seq.items():
        if seq in incomplete or any(_lacks_counted_quantity(entry) for entry in entries):
            seqs.append(seq)
    commands = await backend.run_each(read_command, seqs)
    return dict(zip(seqs, commands, strict=True))


async def _with_stocktake(
    backend: Backend, entries: list[LedgerEntry], cache: StocktakeCache
) -> list[Entered]:
    """Add the counted quantities to entries. Return [] unless all belong to one stocktake."""
    if any(entry.kind not in ("apply_count", *SIDE_EFFECTS) for entry in entries):
        return []
    stocktakes = await cache.figures(backend, entries[0], _TIMEOUT_S)
    if len(stocktakes) != 1:
        return []
    return [
        Entered(entry, None if entry.kind in SIDE_EFFECTS else stocktakes[0].get(entry.sku))
        for entry in entries
    ]


def _lacks_counted_quantity(entry: LedgerEntry) -> bool:
    """Return whether an entry is a count that may differ from the resulting stock."""
    if entry.kind == "set_on_hand":
        return entry.reason == COUNT and entry.occurred_at is not None
    return entry.kind == "apply_count"


def _listed_rows(listed: list[LedgerEntry], command: list[Entered]) -> list[BookedRow]:
    """Return the rows of a command whose describing entries are listed."""
    levels: dict[tuple[str, str], list[Entered]] = defaultdict(list)
    for each in command:
        levels[each.entry.sku, each.entry.location].append(each)
    candidates: dict[object, list[BookedRow]] = defaultdict(list)
    for level in levels.values():
        for row in _added_up([_row_of(operation) for operation in _operations(level)]):
            candidates[_identity(row.entry)].append(row)
    rows = []
    for entry in listed:
        if matches := candidates.get(_identity(entry)):
            rows.append(evolve(matches.pop(0), entry=entry))  # The listed entry has the facts.
    return rows


def _identity(entry: LedgerEntry) -> object:
    # Without the server's facts, a reversal lacks the reference that it inherits.
    description = entry.kind if entry.kind == "reverse" else _description(entry)
    return entry.sku, entry.location, entry.delta, entry.on_hand_after, description


def _operations(level: list[Entered]) -> list[list[Entered]]:
    """Split a level's entries. Side effects add units before a movement, or remove them after."""
    operations: list[list[Entered]] = []
    waiting: list[Entered] = []
    for each in level:
        if each.entry.kind not in SIDE_EFFECTS:
            operations.append([*waiting, each])
            waiting = []
        elif operations and not waiting and each.entry.delta < 0:
            operations[-1].append(each)
        else:
            waiting.append(each)
    if not operations:
        return [waiting]  # For example, a cancelled order has paid off a shortfall.
    operations[-1] += waiting
    return operations


def _row_of(operation: list[Entered]) -> BookedRow:
    movements = [each for each in operation if each.entry.kind not in SIDE_EFFECTS]
    entry, figure = (movements or operation)[-1]
    entries = tuple(each.entry for each in operation)
    if figure is None and entry.kind == "set_on_hand" and not _lacks_counted_quantity(entry):
        figure = CountedFigure(entries[-1].on_hand_after)
    return BookedRow(entry, entries, figure)


def _added_up(rows: list[BookedRow]) -> list[BookedRow]:
    """Combine a level's repeated lines. The orders of one import keep their own rows."""
    result = rows[:1]
    for row in rows[1:]:
        if _continues(result[-1], row.entry):
            result[-1] = combined([result[-1], row])
        else:
            result.append(row)
    return result


def _continues(row: BookedRow, entry: LedgerEntry) -> bool:
    if entry.kind in _NEVER_ADDED_UP or _description(entry) != _description(row.entry):
        return False
    return entry not in row.entries  # Equal entries on two pages would both show the sum.
