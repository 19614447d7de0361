"""Make a consistent store from the intact rows of a damaged one.

The history and the current state are two records of the same facts. If the history is whole, a
replay gives the state. Otherwise the intact state is kept, and the remaining history supplies
guesses for its missing rows. A guess counts as proved if it restores its table's total, or dates
from after the last gap. Stock that depends on any other guess is taken off sale.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from msgspec.msgpack import encode
from msgspec.structs import astuple, replace

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database, StoreState
from distinv.inventory.database.remains import HISTORY, has_total
from distinv.inventory.database.replay import (
    OPENING_TYPES,
    PartialReversal,
    Replay,
    Reversal,
    Row,
    replayed_records,
)
from distinv.inventory.database.scrub import check_table, sum_of_rows
from distinv.inventory.database.table import Key
from distinv.inventory.protocol.outcomes import CountRow, ItemRow, LocationRow, ReservationRow
from distinv.inventory.state.horizon import Gap
from distinv.inventory.state.keys import keys_forgotten_to, lost_key
from distinv.inventory.state.ledger_blocks import LedgerReader
from distinv.inventory.state.ledger_index import KeyIndex
from distinv.inventory.state.ledger_table import former_unit_key
from distinv.inventory.state.numbered import encode_row
from distinv.model import MAIN
from distinv.runtime.maintenance.rewind import (
    rebuild_indexes,
    restore_keys,
    write_replay,
    write_totals,
)

_NUMBERED = ("reservations", "counts")
_FINISHED = (*_NUMBERED, "reversals", "partial_reversals")
_GUARDS_OF_REVERSALS = {"reversals", "partial_reversals", "ledger_references"}


class Rebuild:
    """The repair of a store that `copy_remains` has filled, in its open transaction."""

    def __init__(self, database: Database, state: StoreState, damaged: dict[str, list[Key]]):
        self._database, self._state, self._breaks = database, state, damaged
        self.damaged = set(damaged)
        self.incomplete = self.damaged & {"sessions", "expiries"}
        """The damaged tables that may still lack rows, apart from those of the `gaps`."""
        self.gaps: list[Gap] = []
        self.recount: dict[tuple[str, str], int] = {}
        needed = {*HISTORY, "opening"}
        if state.salvage.seq:  # No replay reaches the rows from before an earlier salvage.
            needed |= {*_FINISHED, *_GUARDS_OF_REVERSALS, "keys"}
        self.can_replay = not self.damaged & needed

    def run(self) -> None:
        """Raises StoreDamaged if the stock cannot be proved."""
        database, state = self._database, self._state
        summaries = state.summaries or {}
        is_checked = bool(summaries) and all(each.complete for each in summaries.values())
        if self.can_replay:
            self._replace_state(is_checked)
        elif is_checked or (state.indexed_after is not None and self._has_digest()):
            self.gaps = [self._keep_keys(gap) for gap in self._find_gaps()]
            self._complete_state()
            ids = [max(summaries[name].last, default=0) if summaries else 0 for name in _NUMBERED]
            old, is_unguarded = state.salvage, self.incomplete & _GUARDS_OF_REVERSALS
            salvage = replace(
                old,
                gaps=(*old.gaps, *self.gaps),
                last_reservation=max(old.last_reservation, ids[0]),
                last_count=max(old.last_count, ids[1]),
                irreversible_to=state.seq if is_unguarded else old.irreversible_to,
            )
            state = replace(state, salvage=salvage, last_row=None, open_rows=None)
        else:
            raise StoreDamaged("its history is damaged, and its rows have no checksums")
        restore_keys(database, replace(state, keys_forgotten_to=keys_forgotten_to(database, state)))
        older = state.seq if state.indexed_after is None else state.indexed_after
        for record in LedgerReader(database).records(last=older):
            references = {effect.about.reference for effect in record.effects} - {""}
            database.ledger_references.put((each, record.seq) for each in references)
        rebuild_indexes(database, state)
        write_totals(database, state)

    def _has_digest(self) -> bool:
        return sum_of_rows(self._database) == int.from_bytes(self._state.digest_sum)

    def _replace_state(self, is_checked: bool) -> None:
        database, had_digest = self._database, self._has_digest()
        before = {table: check_table(table) for table in database.tables() if table.label}
        for table in before:
            if table.name in _FINISHED and not (is_checked or had_digest):
                database.execute(f"DELETE FROM {table.name}")
        write_replay(database, self._state, self._replay())
        changed = {table.name for table, total in before.items() if check_table(table) != total}
        self.damaged |= changed
        if self._has_digest() or (is_checked and not had_digest):
            return
        if changed:
            raise StoreDamaged("its history and its stock disagree, and either may be wrong")
        # The stock agrees with the history, so the damage is in the digest's other tables.
        self.incomplete.add("sessions")
        database.execute("DELETE FROM sessions")
        database.execute("DELETE FROM keys WHERE seq >= ?", (self._state.keys_recorded_from,))

    def _replay(self) -> Replay:
        """Replay the remaining history, and put back the missing rows that it finishes."""
        database = self._database
        replay = Replay.opened(database, self._state.horizon)
        for record, _ in replayed_records(database):
            for found in replay.add(record):
                if not isinstance(found, str):
                    self._put_back(found)
            for effect in () if self.can_replay else record.effects:
                for line in effect.lines:  # A line has the quantities that a gap has left out.
                    level = replay.levels[line.sku, line.location]
                    level.on_hand, level.reserved, level.committed = astuple(line)[3:6]
        if "ledger_references" in self.damaged and self._state.indexed_after is not None:
            for item, seq in replay.former_units:
                key = former_unit_key(item.sku, item.unit, item.scale)
                database.ledger_references.put([(key, seq)])
        return replay

    def _put_back(self, row: Row) -> None:
        database = self._database
        if isinstance(row, Reversal):
            database.reversals.put([tuple(row)])
        elif isinstance(row, PartialReversal):
            database.partial_reversals.put([(row.seq, row.by_seq, encode(row.lines))])
        else:
            table = database.counts if isinstance(row, CountRow) else database.reservations
            if (stored := table.get(row.id)) is None or stored[1] != row.state:
                table.put([(row.id, row.state, encode_row(row))])

    # --- with gaps in the history -------------------------------------------------------------

    def _find_gaps(self) -> Iterator[Gap]:
        state, ledger = self._state, LedgerReader(self._database)
        in_blocks = self._database.ledger_blocks.last_key()
        self._database.ledger.delete((), in_blocks or (0,))  # These can come from an outdated page.
        keys = [max(key, in_blocks) for key in self._breaks.get("ledger", ())]
        keys += self._breaks.get("ledger_blocks", ())
        for seq in sorted({max([*key, state.horizon.removed[0]]) for key in keys}):
            before = next(ledger.rows(seq, seq), (0, 0))
            after = next(ledger.rows(seq + 1), (state.seq + 1, state.time_us))
            if seq + 1 < after[0]:
                yield Gap(seq + 1, after[0] - 1, before[1], after[1])

    def _keep_keys(self, gap: Gap) -> Gap:
        """Move the keys of lost commands from the index to the table, where they stay in force."""
        database, first, last = self._database, gap.first_seq, gap.last_seq
        select = "SELECT entries FROM key_index UNION ALL SELECT keys FROM index_steps"
        for (packed,) in database.execute(select):
            for at in range(0, len(packed), KeyIndex.ENTRY_BYTES):
                middle = at + KeyIndex.HASH_BYTES
                seq = int.from_bytes(packed[middle : at + KeyIndex.ENTRY_BYTES])
                if first <= seq <= last:
                    row = lost_key(packed[at:middle]), seq, gap.until_us, b""
                    database.execute(
                        "REPLACE INTO keys (key, seq, time_us, hash) VALUES (?, ?, ?, ?)", row
                    )
        update = "UPDATE keys SET hash = x'' WHERE seq BETWEEN ? AND ?"
        has_all = database.execute(update, (first, last)).rowcount > last - first
        step = next(database.index_steps.scan(reverse=True), (0, self._state.indexed_after or 0))
        is_indexed = last <= step[1] and not self.damaged & {"key_index", "index_steps", "keys"}
        return replace(gap, keys_kept=has_all or is_indexed)

    def _complete_state(self) -> None:
        database, state = self._database, self._state
        history, stock = self._replay(), Replay.of_tables(database)
        history.locations.setdefault(MAIN, LocationRow(MAIN, True, 0))
        guesses: list[tuple[str, Any]] = []
        for name in self.damaged & OPENING_TYPES.keys():
            rows = getattr(stock, name)
            for key, row in getattr(history, name).items():
                is_finished = name in _NUMBERED and getattr(database, name).get(key)
                if _version(row) > _version(rows[key]) if key in rows else not is_finished:
                    rows[key] = row
                    guesses.append((name, key))
        write_replay(database, state, stock)
        for name in self.damaged & {*OPENING_TYPES, *_GUARDS_OF_REVERSALS, "keys"}:
            if not has_total(getattr(database, name), state):
                self.incomplete.add(name)
        doubtful = {
            (name, key)
            for name, key in guesses
            if name in self.incomplete and self._may_be_outdated(getattr(stock, name)[key])
        }
        for name, key in doubtful:
            if name in _NUMBERED:  # It may have been fulfilled or applied in a gap.
                del getattr(stock, name)[key]
                getattr(database, name).delete((key,))
        self._withhold(stock, doubtful)
        write_replay(database, state, stock)

    def _may_be_outdated(self, guess: object) -> bool:
        if isinstance(guess, ReservationRow) and 0 < guess.deadline_us <= self._state.time_us:
            return True  # Its expiry may be lost, and its units sold.
        is_cumulative = isinstance(guess, CountRow)
        return is_cumulative or any(_version(guess) <= gap.last_seq for gap in self.gaps)

    def _withhold(self, stock: Replay, doubtful: set[tuple[str, Any]]) -> None:
        """Reduce each level that is not proved to the units that its reservations hold."""
        version = self._state.seq + 1
        for key, held in stock.held_levels().items():
            sku, location = key
            if key not in stock.levels:
                doubtful.add(("levels", key))
            level = stock.levels.setdefault(key, held)
            if level.on_hand or held.on_hand or held.waiting:
                if sku not in stock.items:
                    stock.items[sku] = ItemRow(sku, "", "each", 0, {}, False, version)
                    doubtful.add(("items", sku))
                if location not in stock.locations:
                    stock.locations[location] = LocationRow(location, False, version)
                    doubtful.add(("locations", location))
            is_held = (level.reserved, level.committed) == (held.reserved, held.committed)
            if not is_held or doubtful & {("levels", key), ("items", sku), ("locations", location)}:
                self.recount[key] = level.on_hand
                stock.levels[key] = replace(held, version=version, chain=level.chain)


def _version(row: object) -> int:
    return getattr(row, "version", 0)
