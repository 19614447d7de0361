"""Storage of the history: command effects, expiries between commands, and reversals.

New rows are buffered until the next database write. The most recently written rows also stay in
memory. Watchers can therefore be served without reading the database or forcing an early write.
"""

from bisect import bisect_right
from collections.abc import Iterator
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import Any, TypeAlias
from zlib import crc32

import msgspec

from distinv.config import Limits
from distinv.inventory.database.contents import Database, StoreState
from distinv.inventory.database.table import Table
from distinv.inventory.ledger.inheritance_rows import InheritanceRows
from distinv.inventory.ledger.landmark_index import (
    LANDMARK_KINDS,
    LandmarkScan,
    landmark_text,
    new_landmark_texts,
)
from distinv.inventory.ledger.ledger_blocks import LAST_SEQ, LedgerReader, LedgerWriter, Row
from distinv.inventory.ledger.ledger_cache import SizedCache
from distinv.inventory.ledger.ledger_index import (
    LedgerIndex,
    expiry_cutoff,
    next_sampled,
    sample_text,
    sampled_after,
)
from distinv.inventory.ledger.ledger_lines import LineReader
from distinv.inventory.ledger.ledger_walk import Walk
from distinv.inventory.protocol.history import Kind, Record, decode_effects
from distinv.inventory.protocol.query_results import Measure, row_checksum
from distinv.wire.key_lifetime import key_lifetime_us

HistoryPosition: TypeAlias = tuple[int, int]
"""A position in the history, as (seq, number).

Number 0 is the command with that seq. Higher numbers are the expiries after that command.
"""
Line: TypeAlias = tuple[int, int, int, str, bytes]
"""The fields of a `query_results.HistoryRow`."""

_encode = msgspec.msgpack.Encoder().encode
_COMMAND = itemgetter(0, 2, 3, 4)
_EXPIRY = itemgetter(0, 1, 2, 4)
_BODY = itemgetter(4)
_SAMPLES_TRIED = 16
"""Number of index entries to try for a level. An entry may belong to a text with the same hash."""
_SAMPLE_COST = 40
_INDEX_BYTES_PER_COST = 500
_WALKS_CACHED_BYTES = 4 << 20
_BLOCKS_CACHED_BYTES = 8 << 20


def _position_of(line: Line) -> HistoryPosition:
    return line[:2]


def former_unit_key(sku: str, unit: str, scale: int) -> bytes:
    """Return the `ledger_references` key for a unit and scale that an item used to have.

    A command is indexed under this key if it replaced that unit or scale, or deleted the item. The
    key is `bytes`, so it never collides with a user's reference. NUL is a safe separator because
    SKUs and units never contain it.
    """
    return f"{sku}\0{unit}\0{scale}".encode()


def measure_in(key: bytes) -> Measure:
    """Return the unit and scale in a `former_unit_key`."""
    _, unit, scale = key.decode().split("\0")
    return unit, int(scale)


class LedgerTable:
    def __init__(self, database: Database, limits: Limits, state: StoreState) -> None:
        self._database = database
        self._limits = limits
        self._key_lifetime_us = key_lifetime_us(limits, state.protocol)
        self._keys_expired_us = state.keys_expired_us
        after, seq = state.indexed_after, state.seq
        # `after` is None before schema 5, which added the indexes, the samples and the blocks.
        self.index = None if after is None else LedgerIndex(database, after)
        self._next_sampled = LAST_SEQ if after is None else next_sampled(seq + 1)
        self.landmarks_after = state.unindexed_landmarks_to
        self._landmark_scan = LandmarkScan(self.landmarks_after)
        self.inheritance = InheritanceRows(database)
        self.inheritance_missing_from = state.inheritance_missing_from
        self.new_reversals: list[tuple[int, bytes]] = []
        """The seqs and effects of the reversals that `inheritance_index` has not seen yet."""
        self.last_reversal = 0
        """Seq of the last reversal that was added since the store was loaded."""
        self.horizon = state.horizon
        self.reader = LedgerReader(database, _BLOCKS_CACHED_BYTES)
        """Reader of the rows that have been written."""
        self.lines = LineReader(self.reader)
        self.walks: SizedCache[tuple[str, ...], Walk] = SizedCache(_WALKS_CACHED_BYTES)
        """The walks of unfinished listings, by SKU and optional location."""
        self._sample_lookups = 0
        self._writer = LedgerWriter(database, 0 if after is None else limits.ledger_block_rows)
        self.digest, self.last_row = state.history_digest, state.last_row
        """The fields of the state row, as of the last write."""
        self.new: list[Line] = []
        self.ahead_rows = limits.store_ahead_rows
        """Number of new rows worth writing before the commit. With the tail, they fill blocks."""
        self._new_expiries = False
        """Whether `new` contains any expiry rows."""
        self._written: list[Line] = []
        """The rows of the most recent write."""
        self._references: list[tuple[str | bytes, int]] = []
        self._reversed: dict[int, int] = {}
        self._former_units: dict[str, list[tuple[bytes, int]]] = {}
        """Unwritten (key, seq) pairs, by SKU."""
        self._expired: HistoryPosition = database.expiries.last_key() or (0, 0)
        """Position of the last expiry row."""

    def end(self, seq: int) -> HistoryPosition:
        """Return the position at which the history ends, given the seq of the last command."""
        return self._expired if self._expired[0] >= seq else (seq, 0)

    def add(self, seq: int, time_us: int, actor: str, effects: list[tuple[Any, ...]]) -> None:
        """Append the effects of an accepted command."""
        body = _encode(effects)
        self.new.append((seq, 0, time_us, actor, body))  # Only expiry rows have a number above 0.
        may_be_landmark = False  # See `landmark_index.py`.
        for effect in effects:
            kind = effect[0]
            about = effect[1]
            if kind in LANDMARK_KINDS:
                may_be_landmark = True
                # A command with several reversals is listed only once.
                if kind == Kind.REVERSE and seq != self.last_reversal:
                    self.last_reversal = seq
                    self.new_reversals.append((seq, body))
            if reference := about.reference:
                # Before schema 5, each reference gets a row of `ledger_references`.
                if self.index is None:
                    self._references.append((reference, seq))
                else:
                    self.index.references.add(reference, seq)
        if may_be_landmark and self.index is not None:
            for text in new_landmark_texts(effects):
                self.index.references.add(text, seq)
        if seq >= self._next_sampled:
            self._sample(seq, effects)

    def _sample(self, seq: int, effects: list[tuple[Any, ...]]) -> None:
        assert self.index is not None
        if seq > self._next_sampled:  # That command was rejected, or a restore skipped its seq.
            self._next_sampled = next_sampled(seq)
        if seq == self._next_sampled:
            self._next_sampled = sampled_after(seq)
            for effect in effects:
                for line in effect[2]:
                    self.index.references.add(sample_text(line[0], line[1]), seq)

    def add_expiry(self, seq: int, time_us: int, body: bytes) -> None:
        """Append a row of expiries that follow the last command, whose seq is `seq`."""
        _, number = self.end(seq)
        self._expired = (seq, number + 1)
        self.new.append((seq, number + 1, time_us, "", body))
        self._new_expiries = True

    # --- reversals ----------------------------------------------------------------------------

    def reverser_of(self, seq: int) -> int | None:
        """Return the seq of the command that reversed `seq`, or None."""
        known = self._reversed.get(seq)
        if known is not None:
            return known
        row = self._database.reversals.get(seq)
        return None if row is None else int(row[1])

    def reversal_tables(self) -> list[Table]:
        """Return the tables of whole and of partial reversals, omitting an empty one."""
        tables = [self._database.reversals]
        if self.index is not None:  # Older schemas have no partial reversals.
            tables.append(self._database.partial_reversals)
        return [table for table in tables if table.last_key()]

    def mark_reversed(self, seq: int, by: int) -> None:
        self._reversed[seq] = by

    def unmark_reversed(self, seq: int) -> None:
        """Undo `mark_reversed`."""
        del self._reversed[seq]

    # --- unit changes -------------------------------------------------------------------------

    def add_former_unit(self, sku: str, unit: str, scale: int, seq: int) -> None:
        """Record that the command at `seq` changed the item's unit or scale, or deleted it."""
        self._former_units.setdefault(sku, []).append((former_unit_key(sku, unit, scale), seq))

    def drop_former_unit(self, sku: str) -> None:
        """Undo `add_former_unit`."""
        self._former_units[sku].pop()

    def had_other_unit(self, sku: str, unit: str, scale: int, since: int) -> bool:
        """Return whether the item's unit or scale differed from the given values at any time from
        seq `since` on.
        """
        own = former_unit_key(sku, unit, scale)
        changes = chain(self._former_units.get(sku, ()), self._written_units(sku))
        return any(key != own and seq >= since for key, seq in changes)

    def retirements(self, sku: str) -> list[int]:
        """Return the seqs that changed an item's unit or scale, or deleted it, newest first."""
        changes = chain(self._former_units.get(sku, ()), self._written_units(sku))
        return sorted({seq for _, seq in changes}, reverse=True)

    def _written_units(self, sku: str) -> Iterator[tuple[bytes, int]]:
        """Iterate over the written (key, seq) pairs of an item's former units."""
        return self._database.ledger_references.scan((f"{sku}\0".encode(),), (f"{sku}\1".encode(),))

    def retired_units(self, sku: str) -> list[tuple[int, bytes]]:
        """Return the written (seq, key) pairs of the former units of an item, oldest first."""
        return sorted([(seq, key) for key, seq in self._written_units(sku)])

    # --- reading ------------------------------------------------------------------------------

    def sample_after(self, sku: str, location: str, seq: int, end: int, *, moved: bool) -> int:
        """Return the seq of an early written command between `seq` and `end`, both exclusive, that
        changed a level. Return 0 if none was sampled. With `moved`, it must have moved stock.
        """
        if self.index is None or end <= seq + 1:
            return 0
        found = self.index.references.oldest_first(sample_text(sku, location), seq + 1, end - 1)
        self._sample_lookups += 1
        for candidate in islice(found, _SAMPLES_TRIED):
            if self.has_changed(sku, location, candidate, moved=moved):
                return candidate
        return 0

    def has_changed(self, sku: str, location: str, seq: int, *, moved: bool) -> bool:
        """Return whether a written command changed a level. With `moved`, only movements count."""
        group = self.lines.group(seq, sku)
        if group is None:
            return False
        for found in group.lines:
            is_of_level = found.line.sku == sku and found.line.location == location
            if is_of_level and (found.is_movement or not moved):
                return True
        return False

    @property
    def read_cost(self) -> int:
        """A running total of the work of reading, as the equivalent number of scanned rows."""
        cost = self.reader.cost + self.lines.cost + self._sample_lookups * _SAMPLE_COST
        return cost + self.index_cost

    @property
    def index_cost(self) -> int:
        """The share of `read_cost` that is due to the size of the reference index."""
        if self.index is None:
            return 0
        return self.index.references.bytes_read // _INDEX_BYTES_PER_COST

    def record(self, seq: int, cache: dict[int, Row] | None = None) -> Record | None:
        """Return the record of the command at `seq`, or None if it is missing, was rejected or is
        archived.
        """
        row = self._row(seq, cache)
        if row is None:
            return None
        _, time_us, actor, body = row
        return Record(seq, time_us, actor, decode_effects(seq, body))

    def time_of(self, seq: int) -> int | None:
        """Return the time of the command that `record` finds, without decoding its effects."""
        row = self._row(seq)
        if row is None:
            return None
        _, time_us, _, _ = row
        return int(time_us)

    def _row(self, seq: int, cache: dict[int, Row] | None = None) -> Row | None:
        if seq <= self.horizon.seq:
            return None
        at = bisect_right(self.new, (seq, 0), key=_position_of) - 1
        if at >= 0 and _position_of(self.new[at]) == (seq, 0):
            _, _, time_us, actor, body = self.new[at]
            return seq, time_us, actor, body
        return self.reader.row(seq, cache)

    def seqs_of_reference(
        self, reference: str, first: int, last: int, *, newest_first: bool = False
    ) -> Iterator[int]:
        """Iterate over the seqs of the written commands that may have this reference."""
        table = self._database.ledger_references
        rows = table.scan((reference, first), (reference, last), reverse=newest_first)
        older = (seq for _, seq in rows)
        if self.index is None:
            return older
        if newest_first:
            return chain(self.index.references.newest_first(reference, first, last), older)
        return chain(older, self.index.references.oldest_first(reference, first, last))

    def landmark_candidates(
        self, location: str, first: int, last: int = LAST_SEQ
    ) -> Iterator[int | None]:
        """Yield the seqs that may be landmarks at a location, from `last` down to `first`.

        None announces a step of the scan through older commands, so that the caller can stop.
        """
        assert self.index is not None
        text = landmark_text(location)
        # The list ends the read, which would otherwise stay open after the caller has stopped.
        first_indexed = max(first, self.landmarks_after + 1)
        yield from list(self.index.references.newest_first(text, first_indexed, last))
        for seq in self._landmark_scan.newest_first(self.reader, text, first):
            if seq is None or seq <= last:
                yield seq

    def checksum(self, position: HistoryPosition) -> int:
        """Return the checksum of the last row at or before a position, or 0 if there is none.

        The position must not be before the horizon.
        """
        # Try the rows in memory, newest first. Every row starts with its position, (seq, number).
        for lines in (self.new, self._written):
            is_at_end = lines and position >= lines[-1][:2]  # The usual case needs no search.
            count = len(lines) if is_at_end else bisect_right(lines, position, key=_position_of)
            if count:
                _, _, time_us, _, body = lines[count - 1]
                return row_checksum(time_us, body)
        if self.last_row is not None and position >= self.last_row[:2]:
            _, _, checksum = self.last_row
            return checksum

        # Read the last command and the last expiry after it, each as (seq, number, time_us, body).
        rows = islice(self.reader.rows(last=position[0], newest_first=True), 1)
        commands = [(seq, 0, time_us, body) for seq, time_us, _, body in rows]
        first = commands[0][:1] if commands else ()
        expiries = islice(self._database.expiries.scan(first, position, reverse=True), 1)
        last = max([*commands, *expiries], default=None)
        return self.horizon.checksum if last is None else row_checksum(*last[2:])

    def rows_after(self, position: HistoryPosition) -> Iterator[Line]:
        """Iterate over all rows after a position. The table must not change meanwhile."""
        for lines in (self.new, self._written):
            # If the rows in memory start after the position, others may lie in between.
            if lines and position >= _position_of(lines[0]):
                first = bisect_right(lines, position, key=_position_of)
                newer = self.new if lines is self._written else ()
                return chain(lines[first:], newer)
        return chain(self._from_database(position), self.new)

    def _from_database(self, position: HistoryPosition) -> Iterator[Line]:
        commands = (
            (seq, 0, time_us, actor, body)
            for seq, time_us, actor, body in self.reader.rows(min(position[0] + 1, LAST_SEQ))
        )
        expiries = (
            (seq, number, time_us, "", body)
            for seq, number, time_us, body in self._database.expiries.after(position)
        )
        return merge(commands, expiries, key=_position_of)

    # --- writing ------------------------------------------------------------------------------

    def remove(self, end: HistoryPosition, references: list[tuple[str, int]]) -> None:
        """Delete the written rows up to `end`. `references` are their (reference, seq) pairs."""
        self._writer.remove_until(end[0])
        # The cached blocks may contain deleted rows.
        self.reader = LedgerReader(self._database, _BLOCKS_CACHED_BYTES)
        self.lines.on_rows_removed(end[0], self.reader)
        self._database.expiries.delete((), end)
        for row in references:
            self._database.ledger_references.delete(row)
        assert self.index is not None, "only protocol 3 can archive"
        self.index.references.delete_until(end[0])
        self.inheritance.delete_until(end[0])

    def write(self) -> None:
        """Write the new rows in the open transaction."""
        if not self.new:
            return
        database, commands = self._database, self.new
        # The state row has these two fields since schema 6.
        if database.summaries is not None:
            self.digest = crc32(b"".join(map(_BODY, commands)), self.digest)
            seq, number, time_us, _, body = commands[-1]
            self.last_row = seq, number, row_checksum(time_us, body)
        if self._new_expiries:
            # Expiries have a table of their own. Only their rows have a number (`line[1]`) above 0.
            database.expiries.put(map(_EXPIRY, [line for line in self.new if line[1]]))
            commands = [line for line in self.new if not line[1]]
            self._new_expiries = False
        self._writer.append(list(map(_COMMAND, commands)))
        self.ahead_rows = max(1, self._limits.store_ahead_rows - self._writer.odd_rows)
        if self.index is not None and commands:
            seq, _, time_us, _, _ = commands[-1]
            expired_us = max(self._keys_expired_us, expiry_cutoff(time_us, self._key_lifetime_us))
            self.index.removed_to, _ = self.horizon.removed
            self.index.on_rows_written(len(commands), seq, self._limits.index_step_rows, expired_us)
        if self._former_units:
            self._references += chain.from_iterable(self._former_units.values())
            self._former_units = {}
        if self._references:
            database.ledger_references.put(self._references)
            self._references = []
        if self._reversed:
            database.reversals.put(self._reversed.items())
            self._reversed = {}
        self._written, self.new = self.new, []
