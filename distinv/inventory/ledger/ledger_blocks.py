"""Storage of the ledger's command rows: compressed blocks, followed by a tail of single rows.

The table `ledger_blocks` holds the oldest rows, and the table `ledger` holds the tail. A busy
server writes most rows directly into blocks. A quiet server collects rows in the tail until they
fill a block. A store from a release without blocks starts as one long tail, which is gradually
converted to blocks.

Block boundaries are not replicated, so they may differ between servers.
"""

import zlib
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import TypeAlias

import msgspec

from distinv._util.long_work.signs_of_life import report_work
from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database
from distinv.inventory.ledger.ledger_cache import SizedCache
from distinv.inventory.protocol.history import Record, decode_effects

Row: TypeAlias = tuple[int, int, str, bytes]
"""The seq, time, actor and encoded effects of an accepted command."""

FIRST_SEQ, LAST_SEQ = -(2**63), 2**63 - 1
"""Bounds that include every row, even those of a damaged store."""
_BLOCK_BYTES = 24 << 10
"""A block ends early once its effects reach this size, so that reading one row stays cheap."""
_INFLATED_BYTES_MAX = 1 << 30
_CONVERT_ROWS = 512
_CONVERT_BYTES = 256 << 10
"""Limits on how much of the tail one write converts to blocks (about 4 ms of work)."""
_ROW_OBJECT_BYTES = 220
"""Memory that a decoded row takes apart from its effects."""
_REACH_FACTOR = 16
"""Each step of a search for a time may go this many times further back than the previous one."""
_READ_COST = 20
_INFLATED_BYTES_PER_COST = 120

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Row]).decode


class LedgerReader:
    """Reader of command rows, for any schema version.

    Do not modify the store during an iteration. The reader caches blocks, so it stays valid when
    rows are appended, but must be replaced when rows are deleted.
    """

    def __init__(self, database: Database, cached_bytes: int = 0) -> None:
        """A reader that serves queries should get `cached_bytes` for the blocks it has read."""
        self._database = database
        self._has_blocks = database.state.indexed_after is not None
        self._block: list[Row] = []
        """The block that `record` read last."""
        self._inflated: SizedCache[tuple[int, bytes], tuple[list[Row], int]] = SizedCache(
            cached_bytes
        )
        """The rows of recently used blocks, and the size of their effects."""
        self.blocks_read = 0
        """Number of blocks that `record` has decompressed."""
        self.cost = 0
        """Cost of all reads so far, as the equivalent number of scanned rows."""

    def record(self, seq: int, cache: dict[int, Row] | None = None) -> Record | None:
        """Return the record of the command at `seq`, or None if it is missing or was rejected.

        `cache` keeps the rows of all decompressed blocks, for a caller that jumps between them.
        """
        row = self.row(seq, cache)
        return None if row is None else _record(row)

    def row(self, seq: int, cache: dict[int, Row] | None = None) -> Row | None:
        """Like `record`, but without decoding the effects."""
        if cache and seq in cache:
            return cache[seq]
        block = self._block
        if not (block and block[0][0] <= seq <= block[-1][0]):
            self.cost += _READ_COST
            found = self._has_blocks and self._block_with(seq)
            # No block reaches this seq, so its row can only be in the tail.
            if not found:
                return self._database.ledger.get(seq)
            block = self._block = self._inflate(*found)
            self.blocks_read += 1
            if cache is not None:
                cache.update({each[0]: each for each in block})
        row = block[bisect_left(block, (seq,))]
        # A rejected command has a seq but no row, so the search may have found a later one.
        return row if row[0] == seq else None

    def distant_row(self, seq: int, cache: dict[int, Row]) -> Row | None:
        """Like `row`, but keep the cached block and `blocks_read`, which belong to the page."""
        block = self._block
        blocks_read = self.blocks_read
        row = self.row(seq, cache)
        self._block = block
        self.blocks_read = blocks_read
        return row

    def records(
        self, first: int = FIRST_SEQ, last: int = LAST_SEQ, *, newest_first: bool = False
    ) -> Iterator[Record]:
        """Iterate over the records with seqs from `first` to `last`, inclusive."""
        return map(_record, self.rows(first, last, newest_first=newest_first))

    def last_record(self, up_to: int) -> Record | None:
        """Return the record of the last accepted command whose seq is at most `up_to`."""
        return next(self.records(last=up_to, newest_first=True), None)

    def first_seq_at(self, time_us: int, last_seq: int) -> int:
        """Find the first seq applied at or after `time_us` by bisection; time never decreases."""
        low, high = 1, last_seq + 1
        reach = 1
        while low < high:
            # Most callers ask for a recent time, so the first steps stay near the end.
            middle = max((low + high) // 2, high - reach)
            reach *= _REACH_FACTOR
            # `middle` may have no row, because its command was rejected. The next row stands in.
            row = next(self.rows(middle), None)
            if row is None or row[1] >= time_us:
                high = middle
            else:
                low = row[0] + 1
        return low

    def rows(
        self, first: int = FIRST_SEQ, last: int = LAST_SEQ, *, newest_first: bool = False
    ) -> Iterator[Row]:
        """Like `records`, but without decoding the effects."""
        tail = self._database.ledger.scan((first,), (last,), reverse=newest_first)
        if not self._has_blocks:
            return tail
        blocks = self._blocks(first, last, newest_first)
        rows = chain.from_iterable(
            _in_range(self._inflate(*block), first, last, newest_first) for block in blocks
        )
        return chain(tail, rows) if newest_first else chain(rows, tail)

    def _inflate(self, last_seq: int, block: bytes) -> list[Row]:
        """Return a block's rows. The histories of several items often need the same blocks."""
        report_work()
        cached = self._inflated.get((last_seq, block))
        if cached is None:
            rows = inflate(last_seq, block)
            size = sum([len(body) for _, _, _, body in rows])
            memory = len(block) + size + len(rows) * _ROW_OBJECT_BYTES
            self._inflated.put((last_seq, block), (rows, size), memory)
        else:
            rows, size = cached
        self.cost += size // _INFLATED_BYTES_PER_COST  # A page must not depend on the cache.
        return rows

    def _blocks(self, first: int, last: int, newest_first: bool) -> Iterator[tuple[int, bytes]]:
        """Yield the blocks of a range. A block is read only when it is needed."""
        table = self._database.ledger_blocks
        if newest_first:
            # A block's key is its last seq. Seq 100 may be in the block with the key 128.
            end = self._block_with(last)
            yield from table.scan((first,), (end[0] if end else last,), reverse=True)
            return
        for block in table.scan((first,)):
            yield block
            if block[0] >= last:
                return

    def _block_with(self, seq: int) -> tuple[int, bytes] | None:
        """Return the first block that ends at or after `seq`."""
        return next(self._database.ledger_blocks.scan((seq,)), None)


class LedgerWriter:
    """Appends command rows in the open transaction."""

    def __init__(self, database: Database, block_rows: int) -> None:
        """`block_rows` is the number of rows per block, or 0 if the schema has no blocks."""
        self._database = database
        self._block_rows = block_rows
        self._tail_rows = block_rows
        """Number of rows in the tail. If it equals `block_rows`, the true number is unknown or may
        be larger.
        """
        self._tail_bytes = 0

    @property
    def odd_rows(self) -> int:
        """Number of rows in the tail that do not fill a block."""
        return self._block_rows and self._tail_rows % self._block_rows

    def append(self, rows: list[Row]) -> None:
        self._tail_rows += len(rows)
        self._tail_bytes += sum([len(row[3]) for row in rows])
        is_full = self._is_full(self._tail_rows, self._tail_bytes)
        # Packing reads and rewrites the older rows of the tail, so a damaged store omits it.
        if is_full and self._block_rows and not self._database.damage:
            rows = self._write_blocks(rows)
        self._database.ledger.put(rows)

    def remove_until(self, seq: int) -> None:
        """Delete the rows up to and including `seq`."""
        blocks = self._database.ledger_blocks
        blocks.delete((), (seq,))
        self._database.ledger.delete((), (seq,))
        self._tail_rows = self._block_rows
        first = next(blocks.scan(), None)
        # `seq` may lie within a block, which is then rewritten with only its later rows.
        if first is not None and (rows := inflate(*first))[0][0] <= seq:
            kept = _deflate([row for row in rows if row[0] > seq])
            blocks.put([(first[0], kept)])

    def _is_full(self, rows: int, size: int) -> bool:
        return rows >= self._block_rows or size >= _BLOCK_BYTES

    def _write_blocks(self, new: list[Row]) -> list[Row]:
        """Pack the tail and then the `new` rows into full blocks. Return the new rows left over."""
        tail, complete = self._read_tail(new)
        # The new rows must wait while a part of the tail is unread, or a block would skip it.
        rows = tail + new if complete else tail
        blocks, start, size = [], 0, 0
        for end, row in enumerate(rows, 1):
            size += len(row[3])
            if self._is_full(end - start, size):
                blocks.append((row[0], _deflate(rows[start:end])))
                start, size = end, 0
        if blocks:
            self._database.ledger_blocks.put(blocks)
            self._database.ledger.delete((), blocks[-1][:1])
        if complete:
            self._tail_rows, self._tail_bytes = len(rows) - start, size
        return new[max(0, start - len(tail)) :]

    def _read_tail(self, new: list[Row]) -> tuple[list[Row], bool]:
        """Return the oldest rows of the tail, and a flag that is true if the whole tail was
        read.
        """
        # Convert more than is being added, so that the conversion always finishes.
        rows_left = max(_CONVERT_ROWS, self._block_rows) + len(new)
        bytes_left = _CONVERT_BYTES + sum([len(row[3]) for row in new])
        rows: list[Row] = []
        for row in self._database.ledger.scan():
            if len(rows) == rows_left or bytes_left < 0:
                return rows, False
            rows.append(row)
            bytes_left -= len(row[3])
        return rows, True


def _in_range(block: list[Row], first: int, last: int, newest_first: bool) -> list[Row]:
    rows = block[bisect_left(block, (first,)) : bisect_left(block, (last + 1,))]
    return rows[::-1] if newest_first else rows


def _deflate(rows: Sequence[Row]) -> bytes:
    return zlib.compress(_encode(rows), 1)


def inflate(last_seq: int, body: bytes) -> list[Row]:
    try:
        inflater = zlib.decompressobj()
        rows = _decode(inflater.decompress(body, _INFLATED_BYTES_MAX))
        # A `decompressobj` raises no error for a truncated stream. A block's key is its last seq.
        if not (inflater.eof and rows and rows[-1][0] == last_seq):
            raise ValueError("it is incomplete")
    except (zlib.error, msgspec.MsgspecError, TypeError, ValueError) as error:
        raise StoreDamaged(
            f"the ledger block that ends at seq {last_seq} is damaged: {error}"
        ) from error
    return rows


def _record(row: Row) -> Record:
    seq, time_us, actor, body = row
    return Record(seq, time_us, actor, decode_effects(seq, body))
