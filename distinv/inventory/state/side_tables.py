"""Two small tables of schema 5, which are read on demand: last counts and partial reversals."""

from collections.abc import Sequence
from typing import TypeAlias

import msgspec

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database
from distinv.inventory.database.table import BULK_ROWS
from distinv.inventory.protocol.history import LastCount

Quantities: TypeAlias = tuple[tuple[str, str, int], ...]
"""Lines as (sku, location, quantity)."""

decode_quantities = msgspec.msgpack.Decoder(Quantities).decode


class LastCounts:
    def __init__(self, database: Database) -> None:
        self._table = database.last_counts
        self.changed: dict[tuple[str, str], LastCount | None] = {}
        self._preloaded: dict[tuple[str, str], tuple[LastCount, int]] = {}
        """The written counts that `preload` has found, each with the hash of its row."""

    def preload(self, skus: Sequence[str], location: str) -> None:
        """Read many counts that are about to change, so that `get` and `write` need no lookups."""
        if len(skus) >= BULK_ROWS:
            for row, hashed in self._table.find_many(skus, location):
                self._preloaded[row[:2]] = LastCount(*row[2:]), hashed

    def get(self, key: tuple[str, str]) -> LastCount | None:
        """Return the last count of a (sku, location) pair."""
        if key in self.changed:
            return self.changed[key]
        if key in self._preloaded:
            count, _ = self._preloaded[key]
            return count
        row = self._table.get(*key)
        return None if row is None else LastCount(*row[2:])

    def put(self, key: tuple[str, str], count: LastCount | None) -> None:
        self.changed[key] = count

    def put_many(self, counts: dict[tuple[str, str], LastCount | None]) -> None:
        self.changed.update(counts)

    def write(self) -> None:
        """Write the changes in the open transaction."""
        self._preload_changed()
        removed, replaced, old_hashes, others = [], [], [], []
        for key, count in self.changed.items():
            if count is None:
                removed.append(key)
            elif key in self._preloaded:
                _, old_hash = self._preloaded[key]
                replaced.append(key + count)
                old_hashes.append(old_hash)
            else:
                others.append(key + count)
        self._table.delete_many(sorted(removed))
        self._table.update(replaced, old_hashes)
        self._table.put(others)
        self._preloaded = {}
        self.changed = {}

    def _preload_changed(self) -> None:
        skus_by_location: dict[str, list[str]] = {}
        for key, count in self.changed.items():
            if count is not None and key not in self._preloaded:
                sku, location = key
                skus_by_location.setdefault(location, []).append(sku)
        for location, skus in skus_by_location.items():
            self.preload(skus, location)


class PartialReversals:
    """The units that have been reversed so far, for each command that was reversed in parts.

    Each reversing command adds a row with the new totals. Rows never change, so archiving and
    `restore --until` can delete them together with the commands that added them.
    """

    def __init__(self, database: Database) -> None:
        self._table = database.partial_reversals
        self.changed: dict[int, dict[int, Quantities]] = {}
        """The unwritten totals, by reversed seq and then by reversing seq."""

    def get(self, seq: int, until: int) -> tuple[int, Quantities]:
        """Return a command's last totals up to the seq `until`, and the seq that stored them."""
        for by_seq, lines in reversed(self.changed.get(seq, {}).items()):
            if by_seq <= until:
                return by_seq, lines
        row = next(self._table.scan((seq,), (seq, until), reverse=True), None)
        try:
            return (0, ()) if row is None else (row[1], decode_quantities(row[2]))
        except (msgspec.MsgspecError, TypeError, ValueError) as error:
            message = f"the store is damaged: a reversal of seq {seq} cannot be read: {error}"
            raise StoreDamaged(message) from error

    def put(self, seq: int, by_seq: int, lines: Quantities | None) -> Quantities | None:
        """Set or remove an unwritten row, and return its previous value."""
        rows = self.changed.setdefault(seq, {})
        before = rows.pop(by_seq, None)
        if lines is not None:
            rows[by_seq] = lines
        return before

    def write(self) -> None:
        """Write the new rows in the open transaction."""
        for seq, rows in self.changed.items():
            for by_seq, lines in rows.items():
                self._table.put([(seq, by_seq, msgspec.msgpack.encode(lines))])
        self.changed = {}
