"""Hash indexes that find ledger rows by idempotency key and by reference.

An *entry* is the hash of a text followed by a seq. Entries are packed into byte strings in the
order of their seqs, both in memory and in the tables, because one row per entry would cost several
times as much.

Keys and references are often random, so storing each entry at once would rewrite one page per
command. An index therefore keeps new entries in memory, in 256 shards by hash. Each *step* moves
the next shard into the table. A step also appends the entries added since the previous step to
`index_steps`, from which the shards are rebuilt at startup. Entries newer than the last step are
rebuilt from the ledger.

The reference index also holds *samples*: the levels that one command in 32 has changed. A search
through a level's history starts at a sample, and so skips the level's later changes.

The indexes are not replicated state. A lookup returns candidates, which the caller compares with
the ledger, so neither hash collisions nor the timing of steps can affect an outcome.
"""

import mmap
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from itertools import chain
from typing import ClassVar

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database
from distinv.inventory.ledger.landmark_index import landmark_texts
from distinv.inventory.ledger.ledger_blocks import LAST_SEQ, LedgerReader
from distinv.inventory.protocol.history import KeyUse, Record

SHARDS = 256
"""The first byte of a hash selects its shard."""
SEQ_BYTES = 8
TIER_BITS = 3
"""Each tier of the key index has `2**TIER_BITS` times as many buckets as the previous tier."""
FIRST_TIER_BITS = 14
_FILTER_BITS = 26
"""The key filter has a bit for each value of this many bits of a hash, so it takes 8 MB."""
_REFRESHED_BUCKETS = 8
"""Number of buckets of the last tier for which a step rebuilds the filter."""
_WARM_UP_KEYS = 1_000
"""Number of keys for which the filter is rebuilt at once after a start, in about a millisecond."""
_RUN_ENTRIES = 1_024
"""A run of the reference index ends with the command that brings it to this size."""
_SAMPLE_GROUP = 32
"""One of this many seqs is sampled. `verify` expects the same samples, so never change them."""

type _Packed = bytes | bytearray
_EMPTY_HASHES = {size: blake2b(digest_size=size) for size in (4, 6)}
_from_bytes = int.from_bytes


def _hash(text: str, size: int) -> bytes:
    # Callers choose these texts. With a checksum such as CRC-32, they could make them all collide.
    hashed = _EMPTY_HASHES[size].copy()
    hashed.update(text.encode())
    return hashed.digest()


class HashIndex:
    """An index from texts to the seqs of the commands that use them."""

    HASH_BYTES: ClassVar[int]
    ENTRY_BYTES: ClassVar[int]
    _BUFFER_BITS: ClassVar[int]

    def __init__(self, database: Database) -> None:
        self._database = database
        self._buffer: list[_Packed] = [b""] * (1 << self._BUFFER_BITS)
        """The entries in memory, by the first `_BUFFER_BITS` bits of their hashes."""
        self.damage = ""
        """The reason why the buffer could not be rebuilt. All lookups then fail."""
        self.unlogged: list[bytes] = []
        """The entries that were added since the last step."""

    def newest_first(self, text: str, first: int = 0, last: int = LAST_SEQ) -> Iterator[int]:
        """Yield the candidate seqs from `last` down to `first`."""
        digest = _hash(text, self.HASH_BYTES)
        # The entries in a shard are newer than the shard's entries in the table.
        for packed in chain(
            [self._buffered(digest)], self._stored(digest, first, last, reverse=True)
        ):
            yield from self._search(packed, digest, first, last, newest_first=True)

    def oldest_first(self, text: str, first: int = 0, last: int = LAST_SEQ) -> Iterator[int]:
        """Yield the candidate seqs from `first` up to `last`."""
        digest = _hash(text, self.HASH_BYTES)
        for packed in chain(self._stored(digest, first, last), [self._buffered(digest)]):
            yield from self._search(packed, digest, first, last, newest_first=False)

    def has(self, text: str, seq: int) -> bool:
        """Return whether the index has this entry. This is faster than a search."""
        digest = _hash(text, self.HASH_BYTES)
        entry = digest + seq.to_bytes(SEQ_BYTES)
        return entry in self._with_seq(digest, seq) or entry in self._buffered(digest)

    def _with_seq(self, digest: bytes, seq: int) -> bytes:
        """Return the table's packed entries among which this entry must be."""
        return b"".join(self._stored(digest, seq, seq))

    def _buffered(self, digest: bytes) -> _Packed:
        if self.damage:
            raise StoreDamaged(self.damage)
        return self._buffer[_from_bytes(digest) >> 8 * self.HASH_BYTES - self._BUFFER_BITS]

    def _stored(
        self, digest: bytes, first: int, last: int, reverse: bool = False
    ) -> Iterable[bytes]:
        """Return the table's packed entries that may match, the oldest first unless `reverse`."""
        raise NotImplementedError

    def _search(
        self, packed: _Packed, digest: bytes, first: int, last: int, *, newest_first: bool
    ) -> Iterator[int]:
        if digest not in packed:
            return
        size = self.ENTRY_BYTES
        start, end = self._end_of(packed, first - 1), self._end_of(packed, last)
        while (at := (packed.rfind if newest_first else packed.find)(digest, start, end)) >= 0:
            # The same bytes can also occur within a seq, or across two entries.
            if at % size == 0:
                yield self._seq_at(packed, at)
            start, end = (start, at + len(digest) - 1) if newest_first else (at + 1, end)

    def _seq_at(self, packed: _Packed, at: int) -> int:
        return _from_bytes(packed[at + self.HASH_BYTES : at + self.ENTRY_BYTES])

    def _end_of(self, packed: _Packed, seq: int) -> int:
        """Return the offset that follows the entries up to `seq`."""
        offsets = range(0, len(packed), self.ENTRY_BYTES)
        return self.ENTRY_BYTES * bisect_right(
            offsets, seq, key=lambda at: self._seq_at(packed, at)
        )

    def _unpack(self, packed: bytes) -> list[bytes]:
        size = self.ENTRY_BYTES
        return [packed[at : at + size] for at in range(0, len(packed), size)]

    def _take_shard(self, shard: int) -> list[_Packed]:
        """Remove a shard from the buffer, and return its part of the buffer."""
        width = len(self._buffer) // SHARDS
        part = slice(shard * width, (shard + 1) * width)
        taken, self._buffer[part], self.unlogged = self._buffer[part], [b""] * width, []
        return taken

    def _put(self, entry: bytes) -> None:
        """Add an entry to the buffer."""
        raise NotImplementedError

    def replay_step(self, shard: int, step: bytes) -> None:
        """Replay a stored step in memory: add its entries to the shards, then empty `shard`."""
        if not isinstance(step, bytes) or len(step) % self.ENTRY_BYTES:
            raise StoreDamaged("the store is damaged: a row of index_steps is invalid")
        for entry in self._unpack(step):
            self._put(entry)
        self._take_shard(shard)


class ReferenceIndex(HashIndex):
    """The index of references. Each step appends its shard to the table as a *run*.

    Runs are never merged, so the cost of a step is constant. A lookup searches each run of one
    shard. Only queries and reversals of counts look here, so the many runs do not slow down orders.
    """

    _BUFFER_BITS = 8
    HASH_BYTES = 4
    ENTRY_BYTES = HASH_BYTES + SEQ_BYTES

    def __init__(self, database: Database) -> None:
        super().__init__(database)
        self._last_seq = 0
        self._runs = [(range(0), b"")] * SHARDS
        """The run of each shard that `has` read last, with the seqs that lead to it."""
        self.bytes_read = 0
        """Total size of the runs that lookups have read."""

    def add(self, text: str, seq: int) -> None:
        """Add an entry. Seqs must not decrease. Adding the same entry again has no effect."""
        suffix = seq.to_bytes(SEQ_BYTES)
        entry = _hash(text, self.HASH_BYTES) + suffix
        shard = self._buffer[entry[0]]
        # A command adds a text twice if, for example, two of its operations share a reference.
        # Only if another of its texts has followed in the same shard does that take a search.
        if seq == self._last_seq and shard.endswith(suffix):
            if shard.endswith(entry):
                return
            if any(self._search(shard, entry[: self.HASH_BYTES], seq, seq, newest_first=True)):
                return
        self._last_seq = seq
        self._put(entry)
        self.unlogged.append(entry)

    def _put(self, entry: bytes) -> None:
        # A shard is large if many commands share one reference, so it must grow in place.
        shard = self._buffer[entry[0]] or bytearray()
        shard += entry
        self._buffer[entry[0]] = shard

    def _stored(
        self, digest: bytes, first: int, last: int, reverse: bool = False
    ) -> Iterable[bytes]:
        end = self._run_with(digest, last)
        bounds = (digest[0], first), (digest[0], end[1] if end else last)
        for _, _, packed in self._database.reference_index.scan(*bounds, reverse=reverse):
            self.bytes_read += len(packed)
            yield packed

    def _with_seq(self, digest: bytes, seq: int) -> bytes:
        seqs, packed = self._runs[digest[0]]
        if seq not in seqs:
            _, last, packed = self._run_with(digest, seq) or (0, 0, b"")
            self._runs[digest[0]] = range(seq, last + 1), packed
        return packed

    def _run_with(self, digest: bytes, seq: int) -> tuple[int, int, bytes] | None:
        """Return the first run of a hash's shard that ends at or after `seq`."""
        return next(self._database.reference_index.scan((digest[0], seq), (digest[0],)), None)

    def write_shard(self, shard: int) -> None:
        """Move one shard from memory into the table."""
        packed, start = self._take_shard(shard)[0], 0
        while start < len(packed):
            full = min(start + _RUN_ENTRIES * self.ENTRY_BYTES, len(packed))
            last = self._seq_at(packed, full - self.ENTRY_BYTES)
            end = max(full, self._end_of(packed, last))
            self._database.reference_index.put([(shard, last, packed[start:end])])
            start = end

    def delete_until(self, last: int) -> None:
        """Delete the runs that end at or before the seq `last`."""
        table = self._database.reference_index
        for run in table.select(f"WHERE shard IN {tuple(range(SHARDS))} AND last <= ?", last):
            table.delete((run[0],), (run[0], last))


class KeyIndex(HashIndex):
    """The index of idempotency keys, which is a log-structured merge tree (O'Neil et al., 1996).

    The table is divided into *tiers* of growing size, and each tier into *buckets* by the first
    bits of the hash. A lookup reads one bucket per tier. Each step merges a narrow range of buckets
    from each tier into the next tier, and deletes the expired keys in that range.

    A Bloom filter with one hash function recognizes most new keys without a lookup, until there are
    tens of millions of keys. Invariant: the filter's bit is set for every entry. The filter is not
    stored, so all its bits are set until `warm_up` reaches them. Each step also rebuilds a small
    part of it, which clears the bits of expired keys.
    """

    _BUFFER_BITS = FIRST_TIER_BITS
    HASH_BYTES = 6
    ENTRY_BYTES = HASH_BYTES + SEQ_BYTES

    def __init__(self, database: Database) -> None:
        super().__init__(database)
        last = max(database.key_index.last_key(), default=0)
        self.tiers = 1 + max(0, last.bit_length() - 1 - FIRST_TIER_BITS) // TIER_BITS
        """Number of tiers that may have entries."""
        # Unlike a bytearray, an anonymous mapping takes no memory until it is written.
        self._filter = mmap.mmap(-1, (1 << _FILTER_BITS) // 8, access=mmap.ACCESS_COPY)
        self._cold_bytes = len(self._filter) if last else 0
        self._filter[: self._cold_bytes] = b"\xff" * self._cold_bytes
        self.new: dict[str, bytes] = {}
        """Keys that `screen` found to be new and that were not added since, with their hashes."""

    def screen(self, keys: list[str]) -> None:
        """Replace `new` with the given keys that are certainly not in the index."""
        bloom_filter = self._filter
        hash_bytes = self.HASH_BYTES
        self.new = {}
        doubtful = []  # Only the hashes whose bit is set in the filter need a lookup.
        for key in keys:
            digest = _hash(key, hash_bytes)
            self.new[key] = digest
            bit = _from_bytes(digest) >> _FILTER_SHIFT
            byte_offset = bit >> 3
            mask = 1 << (bit & 7)
            if bloom_filter[byte_offset] & mask:
                doubtful.append(digest)
        if doubtful:
            self._drop_known(doubtful)

    def _drop_known(self, doubtful: list[bytes]) -> None:
        """Remove the keys with these hashes from `new` if the index has them."""
        found = {digest for digest in doubtful if digest in self._buffered(digest)}
        for first, shift in map(_layout, range(self.tiers)):
            buckets = [first + (_from_bytes(digest) >> shift) for digest in doubtful]
            rows = self._database.key_index.get_many(buckets)
            for digest, bucket in zip(doubtful, buckets):
                # A false match is harmless. It only sends a new key through the full lookup.
                if bucket in rows and digest in rows[bucket][1]:
                    found.add(digest)
        if found:
            self.new = {key: digest for key, digest in self.new.items() if digest not in found}

    def add(self, text: str, seq: int) -> None:
        """Add the key of a command. Seqs must increase."""
        entry = (self.new.pop(text, None) or _hash(text, self.HASH_BYTES)) + seq.to_bytes(SEQ_BYTES)
        self._put(entry)
        self.unlogged.append(entry)

    def _put(self, entry: bytes) -> None:
        """Add an entry, which is a hash followed by a seq, to the filter and to the buffer."""
        # The first bits of the hash select both the bit of the filter and the bucket.
        bit = _from_bytes(entry) >> _ENTRY_FILTER_SHIFT
        byte_offset = bit >> 3
        self._filter[byte_offset] |= 1 << (bit & 7)
        bucket = bit >> (_FILTER_BITS - FIRST_TIER_BITS)
        self._buffer[bucket] += entry

    def refresh_filter(self, step: int) -> None:
        """Rebuild the part of the filter that is due at this step."""
        bits, ranges = self._filter, _layout(self.tiers - 1)[0] // _REFRESHED_BUCKETS
        if width := len(bits) // ranges:  # With more keys, all bits would be set anyway.
            self._rebuild_filter(step % ranges * width, width)

    def warm_up(self, count: int) -> None:
        """Rebuild the next part of the filter after a start. There are at most `count` keys."""
        width = len(self._filter) * _WARM_UP_KEYS // max(count, 8 * _WARM_UP_KEYS)
        if width := min(width, self._cold_bytes):
            self._cold_bytes -= width
            self._rebuild_filter(self._cold_bytes, width)

    def _rebuild_filter(self, first_byte: int, byte_count: int) -> None:
        """Recompute a range of the filter's bytes from the entries in memory and in the table."""
        end_byte = first_byte + byte_count
        # The number of a bit is the start of a hash, so these bytes cover one range of hashes.
        lowest_hash = (8 * first_byte) << _FILTER_SHIFT
        highest_hash = ((8 * end_byte) << _FILTER_SHIFT) - 1
        entries = self._entries_between(lowest_hash, highest_hash)

        bits = self._filter
        bits[first_byte:end_byte] = bytes(byte_count)
        for entry in self._unpack(entries):
            bit = _from_bytes(entry) >> _ENTRY_FILTER_SHIFT
            bits[bit >> 3] |= 1 << (bit & 7)

    def _entries_between(self, lowest_hash: int, highest_hash: int) -> bytes:
        """Return the packed entries of all buckets that overlap a range of hashes."""
        _, shift = _layout(0)  # The buffer has the same buckets as the first tier.
        packed = self._buffer[lowest_hash >> shift : (highest_hash >> shift) + 1]
        for first_bucket, shift in map(_layout, range(self.tiers)):
            low = first_bucket + (lowest_hash >> shift)
            high = first_bucket + (highest_hash >> shift)
            packed += [entries for _, entries in self._database.key_index.scan((low,), (high,))]
        return b"".join(packed)

    def _stored(
        self, digest: bytes, first: int, last: int, reverse: bool = False
    ) -> Iterable[bytes]:
        # Later tiers have older entries, and higher bucket numbers.
        number = _from_bytes(digest)
        buckets = [first + (number >> shift) for first, shift in map(_layout, range(self.tiers))]
        rows = map(self._database.key_index.get, sorted(buckets, reverse=not reverse))
        return [row[1] for row in rows if row]

    def write_shard(self, shard: int) -> None:
        """Move one shard from memory into the first tier."""
        buckets = _buckets(0, shard, SHARDS)
        if any(new := self._take_shard(shard)):
            self._append(buckets, enumerate(new, buckets[0]), 0)

    def merge(self, step: int, expired_to: int) -> None:
        """Do one step's share of merging. The keys with seqs up to `expired_to` have expired."""
        tier, ranges = 0, SHARDS << TIER_BITS
        # A tier fills up during its first `ranges` steps. Each further step merges one range.
        while step >= ranges:
            low, high = _buckets(tier, step % ranges, ranges)
            older = self._unexpired(self._database.key_index.delete((low,), (high,)), expired_to)
            tier += 1
            first, shift = _layout(tier)
            shift += 8 * SEQ_BYTES
            entries = self._unpack(b"".join(older.values()))
            rows = [(first + (_from_bytes(entry) >> shift), entry) for entry in entries]
            self._append(_buckets(tier, step % ranges, ranges), rows, expired_to)
            ranges <<= TIER_BITS
        self.tiers = max(self.tiers, tier + 1)

    def _unexpired(self, rows: Iterable[tuple[int, bytes]], expired_to: int) -> dict[int, bytes]:
        """Return the entries of each bucket that have not expired."""
        taken = dict(rows)
        for bucket, packed in taken.items() if expired_to else ():
            if self._seq_at(packed, 0) <= expired_to:
                taken[bucket] = packed[self._end_of(packed, expired_to) :]
        return taken

    def _append(
        self, buckets: tuple[int, int], new: Iterable[tuple[int, _Packed]], expired_to: int
    ) -> None:
        """Add entries to a range of buckets, and delete the expired entries in that range."""
        table = self._database.key_index
        stored: dict[int, bytes] = dict(table.scan(buckets[:1], buckets[1:]))
        merged = self._unexpired(stored.items(), expired_to)
        for bucket, packed in new:
            merged[bucket] = merged.get(bucket, b"") + packed
        rows = [row for row in merged.items() if row[1]]
        if [bucket for bucket, _ in rows] == list(stored):  # The links between the rows can stay.
            table.update(rows, list(map(table.hash_of, stored.items())))
        else:
            table.delete(buckets[:1], buckets[1:])
            table.put(rows)


_FILTER_SHIFT = 8 * KeyIndex.HASH_BYTES - _FILTER_BITS
"""The shift that turns a hash into the number of its bit in the filter."""
_ENTRY_FILTER_SHIFT = _FILTER_SHIFT + 8 * SEQ_BYTES
"""The same for an entry, which has a seq after its hash."""


def _layout(tier: int) -> tuple[int, int]:
    """Return a tier's first bucket, and the shift that turns a hash into an offset from it.

    The first bucket is also the number of buckets, so the tiers do not overlap.
    """
    bits = FIRST_TIER_BITS + tier * TIER_BITS
    return 1 << bits, 8 * KeyIndex.HASH_BYTES - bits


def _buckets(tier: int, number: int, ranges: int) -> tuple[int, int]:
    """Divide a tier into equal ranges, and return the first and last bucket of one of them."""
    first, _ = _layout(tier)
    width = first // ranges
    return first + number * width, first + (number + 1) * width - 1


class LedgerIndex:
    """Both indexes, which cover the commands after the seq `indexed_after`."""

    def __init__(self, database: Database, indexed_after: int) -> None:
        """Rebuild the shards in memory. If that meets damage, only lookups fail."""
        self._database = database
        self.indexed_after = indexed_after
        self.keys = KeyIndex(database)
        self.references = ReferenceIndex(database)
        self._expired_to = 0
        """A seq up to which all keys have expired. It is updated once per `SHARDS` steps."""
        self.removed_to = 0
        """Seq up to which archived commands have left the ledger. Their keys are dropped too."""
        self._step = 0
        self._rows = 0
        """Number of ledger rows written since the last step."""
        try:
            self._rebuild()
        except Exception as error:
            database.note_damage(error)
            self.keys.damage = self.references.damage = str(error)

    def _rebuild(self) -> None:
        database, seq = self._database, self.indexed_after
        for self._step, seq, keys, references in database.index_steps.scan():  # noqa: B007
            self.keys.replay_step(self._step % SHARDS, keys)
            self.references.replay_step(self._step % SHARDS, references)
        for record in LedgerReader(database).records(seq + 1):
            self._rows += 1
            if use := key_use(record):
                self.keys.add(use.key, record.seq)
            for reference in references_of(record):
                self.references.add(reference, record.seq)

    def warm_up(self, step_rows: int) -> None:
        self.keys.warm_up(self._step * step_rows)

    def on_rows_written(self, count: int, last_seq: int, step_rows: int, expired_us: int) -> None:
        """Take the steps that are due. Keys that date from `expired_us` or earlier have expired.

        All commands that were added to the indexes must be in the ledger's tables by now.
        """
        self._rows += count
        # A command can have many references, and the buffer must stay bounded then too. Allowing
        # a second entry per row keeps the samples from making steps more frequent.
        added = max(self._rows, len(self.references.unlogged) - self._rows)
        if steps := min(added // max(1, step_rows), SHARDS):
            self.take_steps(steps, last_seq, expired_us)

    def take_steps(self, steps: int, last_seq: int, expired_us: int) -> None:
        """Store the new entries, so that rebuilding them no longer needs their ledger rows."""
        # A damaged store keeps its new entries in memory, and rebuilds them from the ledger.
        if self._database.damage or not self._rows:
            return
        self._rows = 0
        for step in range(self._step + 1, self._step + 1 + steps):
            entries = b"".join(self.keys.unlogged), b"".join(self.references.unlogged)
            self._database.index_steps.put([(step, last_seq, *entries)])
            self.keys.write_shard(step % SHARDS)
            self.references.write_shard(step % SHARDS)
            if step % SHARDS == 0:
                ledger = LedgerReader(self._database)
                self._expired_to = ledger.first_seq_at(expired_us + 1, last_seq) - 1
            self.keys.merge(step, max(self._expired_to, self.removed_to))
            self.keys.refresh_filter(step)
        self._step += steps
        # Every shard has been written since these steps, so their entries are in the tables.
        self._database.index_steps.delete((), (self._step - SHARDS,))


def key_hash(key: str) -> bytes:
    return _hash(key, KeyIndex.HASH_BYTES)


def expiry_cutoff(now_us: int, lifetime_us: int) -> int:
    """Return the time up to which keys stay expired, even if the limit is raised.

    This is always before `now_us`, because further commands can have that same time.
    """
    return now_us - max(1, lifetime_us)


def key_use(record: Record) -> KeyUse | None:
    """Return the idempotency key of a record, which is always its last effect."""
    subject = record.effects[-1].subject if record.effects else None
    return subject if isinstance(subject, KeyUse) else None


def references_of(record: Record, *, with_landmarks: bool = True) -> list[str]:
    """Return the distinct texts under which the reference index lists a record."""
    texts = [effect.about.reference for effect in record.effects]
    if with_landmarks:
        texts += landmark_texts(record.effects)
    if next_sampled(record.seq) == record.seq:
        lines = chain.from_iterable(effect.lines for effect in record.effects)
        texts += [sample_text(line.sku, line.location) for line in lines]
    return [each for each in dict.fromkeys(texts) if each]


def next_sampled(seq: int) -> int:
    """Return the first sampled seq from `seq` on.

    A multiplicative hash picks one seq from each group of consecutive seqs. A fixed interval would
    miss the same levels forever if the workload is periodic.
    """
    sampled = sampled_after(seq - _SAMPLE_GROUP)
    return sampled if sampled >= seq else sampled_after(seq)


def sampled_after(seq: int) -> int:
    """Return the sampled seq of the group that follows the group of `seq`."""
    group = seq // _SAMPLE_GROUP + 1
    # Squaring makes the picks of successive groups irregular.
    return group * _SAMPLE_GROUP + (group * group * 0x278DDE6D >> 25) % _SAMPLE_GROUP


def sample_text(sku: str, location: str) -> str:
    """Return the text under which a level's samples are indexed. No reference contains NUL."""
    return f"\0{sku}\0{location}"
