"""Hash indexes that find ledger rows by idempotency key and by reference.

Keys and references are often random, so inserting each into a B-tree would rewrite one page per
command. An index therefore keeps new entries in memory, in 256 shards by hash. Each *step* moves
the next shard into the table, where its entries are neighbors and share pages. A step also appends
the entries added since the previous step to `index_steps`, from which the shards are rebuilt at
startup. Entries newer than the last step are rebuilt from the ledger.

The table is divided into *generations* of about four million seqs. Insertions touch only the newest
generation, so their cost does not grow with the ledger, and expired keys are deleted a generation
at a time. A lookup probes each generation.

The indexes are not replicated state. A lookup returns candidates, which the caller compares with
the ledger, so neither hash collisions nor the timing of steps can affect an outcome.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from hashlib import blake2b
from struct import Struct

from distinv.errors import StorageError
from distinv.inventory.protocol.history import KeyUse, Record
from distinv.inventory.state.ledger_blocks import LAST_SEQ, LedgerReader

SHARDS = 256
GENERATION_BITS = 22
_HASH = Struct(">i")
"""A 32-bit hash. About one in 1,000 lookups in a full generation hits a collision."""
_ENTRY = Struct(">iq")
"""A hash and a seq. The first byte of the hash selects the shard."""
_SHARD_HASHES = 1 << 24


def _hash(text: str) -> bytes:
    # Callers choose these texts. With a checksum such as CRC-32, they could make them all collide.
    return blake2b(text.encode(), digest_size=_HASH.size).digest()


class HashIndex:
    """One index, from texts to the seqs of the commands that use them."""

    __slots__ = ("_database", "_shards", "_table", "generations", "unlogged")

    def __init__(self, database: sqlite3.Connection, table: str) -> None:
        self._database = database
        self._table = table
        self._shards = [bytearray() for _ in range(SHARDS)]
        self.unlogged = bytearray()
        """Entries added since the last step."""
        self.generations: list[int] = []
        """The generations that have rows in the table, oldest first."""
        found, select = -1, f"SELECT min(generation) FROM {table} WHERE generation > ?"
        while (found := database.execute(select, (found,)).fetchone()[0]) is not None:
            self.generations.append(found)

    def add(self, text: str, seq: int) -> None:
        """Add an entry. Seqs must not decrease. Adding the same entry again has no effect."""
        entry = _hash(text) + seq.to_bytes(8)
        shard = self._shards[entry[0]]
        at = len(shard) - _ENTRY.size
        while at >= 0 and shard.startswith(entry[_HASH.size :], at + _HASH.size):
            if shard.startswith(entry, at):
                return
            at -= _ENTRY.size
        shard += entry
        self.unlogged += entry

    def newest_first(self, text: str, first: int = 0, last: int = LAST_SEQ) -> Iterator[int]:
        """Yield the candidate seqs from `last` down to `first`."""
        digest = _hash(text)
        # The entries in a shard are newer than the shard's rows in the table.
        yield from self._in_memory(digest, first, last, newest_first=True)
        for generation in reversed(self.generations):
            yield from self._in_table(generation, digest, first, last, "DESC")

    def oldest_first(self, text: str, first: int = 0, last: int = LAST_SEQ) -> Iterator[int]:
        """Yield the candidate seqs from `first` up to `last`."""
        digest = _hash(text)
        for generation in self.generations:
            yield from self._in_table(generation, digest, first, last, "ASC")
        yield from self._in_memory(digest, first, last, newest_first=False)

    def may_contain(self, text: str) -> bool:
        """Return whether the index may contain `text`. This quickly rules out new keys."""
        digest = _hash(text)
        if digest in self._shards[digest[0]]:
            return True
        select = f"SELECT 1 FROM {self._table} WHERE generation = ? AND hash = ?"
        (number,) = _HASH.unpack(digest)
        for generation in self.generations:
            if self._database.execute(select, (generation, number)).fetchone():
                return True
        return False

    def _in_memory(
        self, digest: bytes, first: int, last: int, *, newest_first: bool
    ) -> Iterator[int]:
        shard = self._shards[digest[0]]
        offsets = range(0, len(shard), _ENTRY.size)

        def seq_at(offset: int) -> int:
            return int(_ENTRY.unpack_from(shard, offset)[1])

        # A shard is ordered by seq. It is large if many commands share one reference.
        start = bisect_left(offsets, first, key=seq_at)
        within = offsets[start : bisect_right(offsets, last, key=seq_at)]
        for offset in reversed(within) if newest_first else within:
            if shard.startswith(digest, offset):
                yield seq_at(offset)

    def _in_table(
        self, generation: int, digest: bytes, first: int, last: int, order: str
    ) -> Iterator[int]:
        base = generation << GENERATION_BITS
        rows = self._database.execute(
            f"SELECT position FROM {self._table}"
            " WHERE generation = ? AND hash = ? AND position BETWEEN ? AND ?"
            f" ORDER BY position {order}",
            (generation, *_HASH.unpack(digest), max(0, first - base), last - base),
        )
        return (base + position for (position,) in rows)

    def write_shard(self, shard: int) -> None:
        """Move one shard from memory into the table."""
        mask = (1 << GENERATION_BITS) - 1
        rows = sorted(
            [
                (seq >> GENERATION_BITS, number, seq & mask)
                for number, seq in _ENTRY.iter_unpack(self._shards[shard])
            ]
        )
        self._database.executemany(f"INSERT OR IGNORE INTO {self._table} VALUES (?, ?, ?)", rows)
        self._shards[shard] = bytearray()
        self.unlogged = bytearray()
        if rows and [rows[0][0], rows[-1][0]] != self.generations[-1:] * 2:
            self.generations = sorted({*self.generations, *(row[0] for row in rows)})

    def replay_step(self, shard: int, entries: bytes) -> None:
        """Replay a stored step in memory: add its entries to the shards, then empty `shard`."""
        if len(entries) % _ENTRY.size:
            raise StorageError(f"the store is damaged: a step of {self._table} is incomplete")
        shards, size = self._shards, _ENTRY.size
        for at in range(0, len(entries), size):
            shards[entries[at]] += entries[at : at + size]
        shards[shard] = bytearray()

    def shrink_oldest_generation(self) -> None:
        """Delete about 1/256 of the oldest generation's rows (the hash range of one shard)."""
        generation, rows = self.generations[0], f"FROM {self._table} WHERE generation = ?"
        (low,) = self._database.execute(f"SELECT min(hash) {rows}", (generation,)).fetchone()
        if low is None:
            del self.generations[0]
        else:
            self._database.execute(f"DELETE {rows} AND hash < ?", (generation, low + _SHARD_HASHES))


class LedgerIndex:
    """Both indexes, which cover the commands after the seq `indexed_after`."""

    __slots__ = ("_database", "_rows", "_step", "keys", "references")

    def __init__(self, database: sqlite3.Connection, indexed_after: int) -> None:
        """Rebuild the shards in memory. Raises StorageError if the store is damaged."""
        self._database = database
        self.keys = HashIndex(database, "key_index")
        self.references = HashIndex(database, "reference_index")
        self._step, seq = 0, indexed_after
        steps = database.execute("SELECT step, seq, keys, refs FROM index_steps ORDER BY step")
        for self._step, seq, keys, references in steps:  # noqa: B007 (the last seq is used below)
            self.keys.replay_step(self._step % SHARDS, keys)
            self.references.replay_step(self._step % SHARDS, references)
        self._rows = 0
        """Number of ledger rows written since the last step."""
        for record in LedgerReader(database).records(seq + 1):
            self._rows += 1
            if use := key_use(record):
                self.keys.add(use.key, record.seq)
            for reference in references_of(record):
                self.references.add(reference, record.seq)

    def on_rows_written(self, count: int, last_seq: int, step_rows: int) -> bool:
        """Take the steps that are due, and return whether there were any.

        All commands that were added to the indexes must be in the ledger's tables by now.
        """
        self._rows += count
        # A command can have many references, and the buffer must stay bounded then too.
        added = max(self._rows, len(self.references.unlogged) // _ENTRY.size)
        steps = min(added // max(1, step_rows), SHARDS)
        if not steps:
            return False
        self._rows = 0
        for step in range(self._step + 1, self._step + 1 + steps):
            self._database.execute(
                "INSERT INTO index_steps VALUES (?, ?, ?, ?)",
                (step, last_seq, self.keys.unlogged, self.references.unlogged),
            )
            self.keys.write_shard(step % SHARDS)
            self.references.write_shard(step % SHARDS)
        self._step += steps
        # Every shard has been written since these steps, so their entries are in the tables.
        self._database.execute("DELETE FROM index_steps WHERE step <= ?", (self._step - SHARDS,))
        return True

    def drop_keys_until(self, time_us: int) -> None:
        """Delete part of the oldest key generation, provided that all its keys date from `time_us`
        or earlier.
        """
        if len(self.keys.generations) > 1:
            end = (self.keys.generations[0] + 1) << GENERATION_BITS
            newest = LedgerReader(self._database).last_record(end - 1)
            if newest is None or newest.time_us <= time_us:
                self.keys.shrink_oldest_generation()


def key_use(record: Record) -> KeyUse | None:
    """Return the idempotency key of a record, which is always its last effect."""
    subject = record.effects[-1].subject if record.effects else None
    return subject if isinstance(subject, KeyUse) else None


def references_of(record: Record) -> list[str]:
    """Return the distinct references of a record's operations."""
    references = dict.fromkeys([effect.about.reference for effect in record.effects])
    return [each for each in references if each]
