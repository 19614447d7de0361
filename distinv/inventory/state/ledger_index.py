"""Hash indexes that find ledger rows by idempotency key and by reference.

Keys and references are often random, so inserting each into a B-tree would rewrite one page per
command. An index therefore keeps new entries in memory, in 256 shards by hash. Each *step* moves
the next shard into the table, where its entries are neighbors and share pages. A step also appends
the entries added since the previous step to `index_steps`, from which the shards are rebuilt at
startup. Entries newer than the last step are rebuilt from the ledger.

Each table is divided into *parts*, and only the newest part receives new entries. That part stays
small, so the cost of a step does not grow with the ledger. A lookup searches every part.

The indexes are not replicated state. A lookup returns candidates, which the caller compares with
the ledger, so neither hash collisions nor the timing of steps can affect an outcome.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from functools import cache
from hashlib import blake2b
from typing import ClassVar

import msgspec

from distinv.config import Limits
from distinv.errors import StorageError
from distinv.inventory.protocol.history import KeyUse, Record
from distinv.inventory.state.bulk import insert_rows
from distinv.inventory.state.ledger_blocks import LAST_SEQ, LedgerReader

SHARDS = 256
GENERATION_BITS = 20
TIER_RATIO = 8
_SCREENED_AT_ONCE = 64
"""Maximum number of keys per SQL query. Each smaller power of two also has a cached statement."""

_encode = msgspec.msgpack.Encoder().encode
_decode_step = msgspec.msgpack.Decoder(list[int]).decode


def _hash(text: str, size: int) -> int:
    """Return a hash that SQLite stores in `size` bytes, which includes a sign bit."""
    # Callers choose these texts. With a checksum such as CRC-32, they could make them all collide.
    return int.from_bytes(blake2b(text.encode(), digest_size=size).digest()) >> 1


class HashIndex:
    """An index from texts to the seqs of the commands that use them."""

    __slots__ = ("_database", "_hashes", "_seqs", "parts", "unlogged")

    _TABLE: ClassVar[str]
    _HASH_BYTES: ClassVar[int]
    _SHARD_SHIFT: ClassVar[int]
    """Number of bits in a hash after the eight that select its shard."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self._hashes: list[list[int]] = [[] for _ in range(SHARDS)]
        self._seqs: list[list[int]] = [[] for _ in range(SHARDS)]
        """For each shard, the seqs that belong to `_hashes`, in ascending order."""
        self.unlogged: list[int] = []
        """Hash and seq of each entry added since the last step, in one flat list."""
        self.parts: list[int] = []
        """The parts that may have rows, oldest first."""
        found, select = -LAST_SEQ, f"SELECT min(part) FROM {self._TABLE} WHERE part > ?"
        while (found := database.execute(select, (found,)).fetchone()[0]) is not None:
            self.parts.append(found)

    def add(self, text: str, seq: int) -> None:
        """Add an entry. Seqs must not decrease. Adding the same entry again has no effect."""
        number = _hash(text, self._HASH_BYTES)
        shard = number >> self._SHARD_SHIFT
        hashes, seqs = self._hashes[shard], self._seqs[shard]
        if seqs and seqs[-1] == seq and number in hashes[bisect_left(seqs, seq) :]:
            return
        hashes.append(number)
        seqs.append(seq)
        self.unlogged += number, seq

    def newest_first(self, text: str, first: int = 0, last: int = LAST_SEQ) -> Iterator[int]:
        """Yield the candidate seqs from `last` down to `first`."""
        number = _hash(text, self._HASH_BYTES)
        # The entries in a shard are newer than the shard's rows in the table.
        yield from self._in_memory(number, first, last, newest_first=True)
        for part in reversed(self.parts):
            yield from self._in_table(part, number, first, last, "DESC")

    def oldest_first(self, text: str, first: int = 0, last: int = LAST_SEQ) -> Iterator[int]:
        """Yield the candidate seqs from `first` up to `last`."""
        number = _hash(text, self._HASH_BYTES)
        for part in self.parts:
            yield from self._in_table(part, number, first, last, "ASC")
        yield from self._in_memory(number, first, last, newest_first=False)

    def _in_memory(
        self, number: int, first: int, last: int, *, newest_first: bool
    ) -> Iterator[int]:
        shard = number >> self._SHARD_SHIFT
        hashes, seqs = self._hashes[shard], self._seqs[shard]
        # A shard is large if many commands share one reference.
        within = range(bisect_left(seqs, first), bisect_right(seqs, last))
        return (seqs[at] for at in within[:: -1 if newest_first else 1] if hashes[at] == number)

    def _in_table(self, part: int, number: int, first: int, last: int, order: str) -> Iterator[int]:
        rows = self._database.execute(
            f"SELECT seq FROM {self._TABLE} WHERE part = ? AND hash = ? AND seq BETWEEN ? AND ?"
            f" ORDER BY seq {order}",
            (part, number, first, last),
        )
        return (seq for (seq,) in rows)

    def _write_shard(self, shard: int, parts: list[int]) -> None:
        """Move one shard into the table. `parts` gives the part of each entry."""
        rows = sorted(zip(parts, self._hashes[shard], self._seqs[shard], strict=True))
        insert_rows(self._database, f"INSERT OR IGNORE INTO {self._TABLE}", rows)
        self._clear(shard)
        self.unlogged = []

    def replay_step(self, shard: int, step: bytes) -> None:
        """Replay a stored step in memory: add its entries to the shards, then empty `shard`."""
        try:
            entries = _decode_step(step)
            for number, seq in zip(entries[::2], entries[1::2], strict=True):
                self._hashes[number >> self._SHARD_SHIFT].append(number)
                self._seqs[number >> self._SHARD_SHIFT].append(seq)
        except (msgspec.MsgspecError, IndexError, TypeError, ValueError) as error:
            message = f"the store is damaged: a step of {self._TABLE} is invalid ({error})"
            raise StorageError(message) from error
        self._clear(shard)

    def _clear(self, shard: int) -> None:
        self._hashes[shard], self._seqs[shard] = [], []


class ReferenceIndex(HashIndex):
    """The index of references. Each part is a *generation* of about a million seqs.

    Only queries look up references, so the many parts do not slow down commands.
    """

    __slots__ = ()

    _TABLE = "reference_index"
    _HASH_BYTES, _SHARD_SHIFT = 4, 23

    def write_shard(self, shard: int) -> None:
        """Move one shard from memory into the table."""
        parts = [seq >> GENERATION_BITS for seq in self._seqs[shard]]
        self.parts = sorted({*self.parts, *parts})
        self._write_shard(shard, parts)

    def delete_until(self, last: int, start: int, stop: int, slices: int) -> None:
        """Delete the table's entries up to the seq `last` from a part of that seq's generation.

        The hashes are divided into `slices` equal ranges. The part is from `start` to `stop`.
        """
        part, rows = last >> GENERATION_BITS, "FROM reference_index WHERE part = ?"
        low, high = [each * (SHARDS << self._SHARD_SHIFT) // slices for each in (start, stop)]
        self._database.execute(
            f"DELETE {rows} AND hash >= ? AND hash < ? AND seq <= ?", (part, low, high, last)
        )
        if not self._database.execute(f"SELECT 1 {rows} LIMIT 1", (part,)).fetchone():
            self.parts = [each for each in self.parts if each != part]


class KeyIndex(HashIndex):
    """The index of idempotency keys, which is a log-structured merge tree (O'Neil et al., 1996).

    Every command with a key searches all parts, so their number must stay small. The parts are
    *tiers*, numbered 0, -1, -2 and so on, and each tier is `TIER_RATIO` times as large as the one
    before it. Each step merges one narrow range of hashes from each tier into the next tier, and
    deletes the expired keys in that range.
    """

    __slots__ = ("_buffered", "new")

    _TABLE = "key_index"
    _HASH_BYTES, _SHARD_SHIFT = 6, 39

    def __init__(self, database: sqlite3.Connection) -> None:
        super().__init__(database)
        self.parts = list(range(min(self.parts, default=0), 1))
        self._buffered: set[int] = set()
        """The hashes in all shards."""
        self.new: dict[str, int] = {}
        """Keys that `screen` found to be new and that were not added since, with their hashes."""

    def screen(self, keys: list[str]) -> None:
        """Replace `new` with the given keys that are certainly not in the index."""
        buffered, size = self._buffered, self._HASH_BYTES
        numbers = [_hash(key, size) for key in keys]
        stored: set[int] = set()
        for start in range(0, len(numbers), _SCREENED_AT_ONCE):
            some = numbers[start : start + _SCREENED_AT_ONCE]
            slots = 1 << (len(some) - 1).bit_length()
            rows = self._database.execute(
                _select_hashes(len(self.parts), slots), some + some[: slots - len(some)]
            )
            stored.update(*rows)
        self.new = {
            key: number
            for key, number in zip(keys, numbers, strict=True)
            if number not in buffered and number not in stored
        }

    def add(self, text: str, seq: int) -> None:
        """Add the key of a command. Seqs must increase."""
        number = self.new.pop(text, None) or _hash(text, self._HASH_BYTES)
        shard = number >> self._SHARD_SHIFT
        self._hashes[shard].append(number)
        self._seqs[shard].append(seq)
        self._buffered.add(number)
        self.unlogged += number, seq

    def replay_step(self, shard: int, step: bytes) -> None:
        super().replay_step(shard, step)
        self._buffered.update(
            [each for each in _decode_step(step)[::2] if each >> self._SHARD_SHIFT != shard]
        )

    def _clear(self, shard: int) -> None:
        self._buffered.difference_update(self._hashes[shard])
        super()._clear(shard)

    def write_shard(self, shard: int) -> None:
        """Move one shard from memory into the first tier."""
        self._write_shard(shard, [0] * len(self._seqs[shard]))

    def merge(self, step: int, expired_to: int) -> None:
        """Do one step's share of merging. The keys with seqs up to `expired_to` have expired."""
        execute, where = self._database.execute, "WHERE part = ? AND hash BETWEEN ? AND ?"
        tier, ranges = 0, SHARDS * TIER_RATIO
        # A tier fills up during its first `ranges` steps. Each further step merges one range.
        while step >= ranges:
            width = (SHARDS << self._SHARD_SHIFT) // ranges
            low = step % ranges * width
            hashes = low, low + width - 1
            if expired_to:
                execute(
                    f"DELETE FROM key_index {where} AND seq <= ?", (tier - 1, *hashes, expired_to)
                )
            execute(
                "INSERT OR IGNORE INTO key_index SELECT part - 1, hash, seq"
                f" FROM key_index {where} AND seq > ?",
                (tier, *hashes, expired_to),
            )
            execute(f"DELETE FROM key_index {where}", (tier, *hashes))
            tier, ranges = tier - 1, ranges * TIER_RATIO
        if tier < self.parts[0]:
            self.parts = list(range(tier, 1))


@cache
def _select_hashes(tiers: int, slots: int) -> str:
    parts = ", ".join([str(-tier) for tier in range(tiers)])
    return f"SELECT hash FROM key_index WHERE part IN ({parts}) AND hash IN ({'?,' * (slots - 1)}?)"


class LedgerIndex:
    """Both indexes, which cover the commands after the seq `indexed_after`."""

    __slots__ = ("_database", "_expired_to", "_rows", "_step", "keys", "references")

    def __init__(self, database: sqlite3.Connection, indexed_after: int) -> None:
        """Rebuild the shards in memory. Raises StorageError if the store is damaged."""
        self._database = database
        self.keys = KeyIndex(database)
        self.references = ReferenceIndex(database)
        self._expired_to = 0
        """A seq up to which all keys have expired. It is updated once per `SHARDS` steps."""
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

    def on_rows_written(self, count: int, last_seq: int, step_rows: int, expired_us: int) -> None:
        """Take the steps that are due. Keys that date from `expired_us` or earlier have expired.

        All commands that were added to the indexes must be in the ledger's tables by now.
        """
        self._rows += count
        # A command can have many references, and the buffer must stay bounded then too.
        added = max(self._rows, len(self.references.unlogged) // 2)
        steps = min(added // max(1, step_rows), SHARDS)
        if not steps:
            return
        self._rows = 0
        for step in range(self._step + 1, self._step + 1 + steps):
            self._database.execute(
                "INSERT INTO index_steps VALUES (?, ?, ?, ?)",
                (step, last_seq, _encode(self.keys.unlogged), _encode(self.references.unlogged)),
            )
            self.keys.write_shard(step % SHARDS)
            self.references.write_shard(step % SHARDS)
            if step % SHARDS == 0:
                ledger = LedgerReader(self._database)
                self._expired_to = ledger.first_seq_at(expired_us + 1, last_seq) - 1
            self.keys.merge(step, self._expired_to)
        self._step += steps
        # Every shard has been written since these steps, so their entries are in the tables.
        self._database.execute("DELETE FROM index_steps WHERE step <= ?", (self._step - SHARDS,))


def expiry_cutoff(now_us: int, limits: Limits) -> int:
    """Return the time up to which keys stay expired, even if the limit is raised.

    This is always before `now_us`, because further commands can have that same time.
    """
    return now_us - max(1, limits.keys_kept_us)


def key_use(record: Record) -> KeyUse | None:
    """Return the idempotency key of a record, which is always its last effect."""
    subject = record.effects[-1].subject if record.effects else None
    return subject if isinstance(subject, KeyUse) else None


def references_of(record: Record) -> list[str]:
    """Return the distinct references of a record's operations."""
    references = dict.fromkeys([effect.about.reference for effect in record.effects])
    return [each for each in references if each]
