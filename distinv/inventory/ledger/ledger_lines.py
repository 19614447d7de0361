"""Reading one SKU's lines of a command, without decoding those of the other SKUs.

A delivery is one ledger row with thousands of lines, and a listing visits it for each of them. The
lines of a large row are therefore sorted by SKU, and divided into *sections*, which are cached. A
listing proceeds by SKU, so it needs only one section of each row at a time. Within a section, the
lines stay encoded in small *groups*, which take a fraction of the memory of decoded lines.

The history of a single SKU would not repay the sorting. It searches the bytes of the lines instead.
A small row, such as an ordinary sale, repays neither, and is simply decoded.

Rows enter the cache through checked reads, and never change, so the cache affects only costs. A
cost is the equivalent number of scanned rows, each of which takes about a microsecond.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from operator import itemgetter
from typing import TypeAlias

import msgspec

from distinv.errors import StoreDamaged
from distinv.inventory.ledger.ledger_blocks import LedgerReader, Row
from distinv.inventory.ledger.ledger_cache import SizedCache
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.history import KIND_NAMES, NON_MOVING_KINDS, LineEffect

_SMALL_ROW_BYTES = 600
"""A row up to this size, about 20 lines, is decoded whole."""
_SECTION_LINES = 512
_GROUP_LINES = 8
_ROWS_CACHED_BYTES = 6 << 20
_SECTIONS_CACHED_BYTES = 24 << 20
_JOINED_CACHED_BYTES = 12 << 20
_JOINED_EFFECT_BYTES = 250
_OBJECT_BYTES = 64
"""Memory that a string in a collection takes apart from its contents."""
_LOOKUP_COST = 12
_LINE_COST = 2
_JOIN_COST = 20
_SORTED_BYTES_PER_COST = 40
_JOINED_BYTES_PER_COST = 150
_SEARCHED_LINES_PER_COST = 50


class SkuLine(msgspec.Struct, array_like=True, gc=False):
    """A line, with its place in its command."""

    line: LineEffect
    kind: int
    effect: int
    """Index of the line's effect."""
    number: int
    """Index of a movement among all `ledger_rows` of the command. Cursors contain it."""

    @property
    def is_movement(self) -> bool:
        return self.kind not in NON_MOVING_KINDS


class Excerpt(msgspec.Struct, gc=False):
    """The part of a command that concerns one SKU, or a group of neighboring SKUs."""

    seq: int
    time_us: int
    actor: str
    row_lines: int
    """Number of lines in the whole command."""
    lines: list[SkuLine]
    metadata: Mapping[int, bytes | msgspec.Raw]
    """The encoded metadata of these lines, by effect."""

    def about(self, line: SkuLine) -> Metadata:
        try:
            return _decode_metadata(self.metadata[line.effect])
        except (msgspec.MsgspecError, ValueError, RecursionError) as error:
            raise _damaged(self.seq, error) from error


class _EncodedEffect(msgspec.Struct, array_like=True, gc=False):
    """The leading fields of an `Effect`."""

    kind: int
    about: msgspec.Raw
    lines: list[msgspec.Raw]


class _DecodedEffect(msgspec.Struct, array_like=True, gc=False):
    """Like `_EncodedEffect`, with decoded lines."""

    kind: int
    about: msgspec.Raw
    lines: list[LineEffect]


class _LineStart(msgspec.Struct, array_like=True, gc=False):
    """The leading field of a `LineEffect`."""

    sku: str


class _Section(msgspec.Struct, gc=False):
    time_us: int
    actor: str
    row_lines: int
    starts: list[str]
    """The SKUs at which the second and later groups start."""
    groups: list[bytes]
    metadata: dict[int, bytes]

    def group(self, seq: int, sku: str) -> Excerpt:
        lines = _decode_group(self.groups[bisect_right(self.starts, sku)])
        return Excerpt(seq, self.time_us, self.actor, self.row_lines, lines, self.metadata)

    @property
    def size_bytes(self) -> int:
        parts: list[str | bytes] = [*self.starts, *self.groups, *self.metadata.values()]
        return sum(map(len, parts)) + _OBJECT_BYTES * len(parts)


class _JoinedEffect(msgspec.Struct, gc=False):
    kind: int
    about: bytes
    lines: bytes
    offsets: Sequence[int]
    """Where each line starts, and where the last one ends."""

    def lines_of(self, sku: str) -> Iterator[tuple[int, LineEffect]]:
        """Yield a SKU's lines with their indexes."""
        encoded = _encode(sku)
        end = 0
        while (found := self.lines.find(encoded, end)) >= 0:
            index = bisect_right(self.offsets, found) - 1
            end = self.offsets[index + 1]
            line = _decode_line(self.lines[self.offsets[index] : end])
            if line.sku == sku:  # Other fields can contain the same bytes.
                yield index, line


class _JoinedRow(msgspec.Struct, gc=False):
    time_us: int
    actor: str
    effects: list[_JoinedEffect]

    def excerpt(self, seq: int, sku: str) -> Excerpt:
        metadata: dict[int, bytes] = {}
        excerpt = Excerpt(seq, self.time_us, self.actor, row_lines=0, lines=[], metadata=metadata)
        movements = 0
        for index, effect in enumerate(self.effects):
            for number, line in effect.lines_of(sku):
                excerpt.lines.append(SkuLine(line, effect.kind, index, movements + number))
                metadata[index] = effect.about
            line_count = len(effect.offsets) - 1
            excerpt.row_lines += line_count
            if effect.kind not in NON_MOVING_KINDS:
                movements += line_count
        return excerpt


type _EncodedLine = tuple[msgspec.Raw, int, int, int]
"""The fields of a `SkuLine`."""
_Position: TypeAlias = tuple[int, int]
"""A `ledger_table.HistoryPosition`."""

_EFFECT = itemgetter(2)
_encode = msgspec.msgpack.Encoder().encode
_decode_effects = msgspec.msgpack.Decoder(list[_EncodedEffect]).decode
_decode_small = msgspec.msgpack.Decoder(list[_DecodedEffect]).decode
_decode_line = msgspec.msgpack.Decoder(LineEffect).decode
_decode_starts = msgspec.msgpack.Decoder(list[_LineStart]).decode
_decode_group = msgspec.msgpack.Decoder(list[SkuLine]).decode
_decode_metadata = msgspec.msgpack.Decoder(Metadata).decode


class LineReader:
    """Reader of excerpts from the written rows."""

    def __init__(self, reader: LedgerReader) -> None:
        self._reader = reader
        self._removed_to = 0
        self._rows: SizedCache[_Position, Row | list[str]] = SizedCache(_ROWS_CACHED_BYTES)
        """A small row, or the SKUs at which a large row's later sections start."""
        self._sections: SizedCache[tuple[_Position, int], _Section] = SizedCache(
            _SECTIONS_CACHED_BYTES
        )
        self._joined: SizedCache[int, _JoinedRow] = SizedCache(_JOINED_CACHED_BYTES)
        self.cost = 0
        """Cost of all excerpts so far, apart from reading their rows."""

    def on_rows_removed(self, last_seq: int, reader: LedgerReader) -> None:
        """Continue with a new reader. Clearing the cache would slow listings during archiving."""
        self._removed_to = last_seq
        self._reader = reader

    def group(self, seq: int, sku: str) -> Excerpt | None:
        """Return all lines of a SKU and of some neighbors, which a listing needs next.

        Return None if the command at `seq` is missing or was rejected.
        """
        if seq <= self._removed_to:
            return None
        return self._group((seq, 0), sku, self._reader.row)

    def excerpt(self, seq: int, sku: str) -> Excerpt | None:
        """Like `group`, but without the neighbors, which is faster for a single SKU."""
        # The caches may still have rows that archiving has removed.
        if seq <= self._removed_to:
            return None
        self.cost += _LOOKUP_COST
        try:
            joined = self._joined.get(seq)
            if joined is None:
                row = self._reader.row(seq)
                if row is None:
                    return None
                _, _, _, body = row
                if len(body) <= _SMALL_ROW_BYTES:
                    return self._decoded(row, sku)
                joined = self._join(row)
            excerpt = joined.excerpt(seq, sku)
        except (msgspec.MsgspecError, ValueError, RecursionError) as error:
            raise _damaged(seq, error) from error
        self.cost += len(joined.effects) + excerpt.row_lines // _SEARCHED_LINES_PER_COST
        self.cost += _LINE_COST * len(excerpt.lines)
        return excerpt

    def _decoded(self, row: Row, sku: str | None = None) -> Excerpt:
        """Return a small row's lines of one SKU, or all of them."""
        seq, time_us, actor, body = row
        lines = []
        metadata = {}
        row_lines = 0
        movements = 0
        for index, effect in enumerate(_decode_small(body)):
            if effect.kind not in KIND_NAMES:
                raise ValueError(f"it has unknown kind {effect.kind}")
            metadata[index] = effect.about
            for number, line in enumerate(effect.lines, movements):
                if sku is None or line.sku == sku:
                    lines.append(SkuLine(line, effect.kind, index, number))
            row_lines += len(effect.lines)
            # Lines such as those of a reservation are no ledger entries, so they use up no number.
            if effect.kind not in NON_MOVING_KINDS:
                movements += len(effect.lines)
        self.cost += row_lines
        return Excerpt(seq, time_us, actor, row_lines, lines, metadata)

    def _join(self, row: Row) -> _JoinedRow:
        seq, time_us, actor, body = row
        self.cost += _JOIN_COST + len(body) // _JOINED_BYTES_PER_COST
        joined = _JoinedRow(time_us, actor, [])
        size_bytes = len(body)
        for effect in _decode_effects(body):
            if effect.kind not in KIND_NAMES:
                raise ValueError(f"it has unknown kind {effect.kind}")
            lines = b"".join(effect.lines)
            offsets = array("I", accumulate(map(len, effect.lines), initial=0))
            joined.effects.append(_JoinedEffect(effect.kind, bytes(effect.about), lines, offsets))
            size_bytes += _JOINED_EFFECT_BYTES + offsets.itemsize * len(offsets)
        self._joined.put(seq, joined, size_bytes)
        return joined

    def expiry_group(self, row: tuple[int, int, int, bytes], sku: str) -> Excerpt | None:
        """Like `group`, for a row of the table `expiries`."""
        seq, number, time_us, body = row
        return self._group((seq, number), sku, lambda seq: (seq, time_us, "", body))

    def _group(
        self, position: _Position, sku: str, read: Callable[[int], Row | None]
    ) -> Excerpt | None:
        seq, _ = position
        self.cost += _LOOKUP_COST
        try:
            source = self._cached(position, sku) or self._load(position, read(seq), sku)
            if source is None:
                return None
            if not isinstance(source, _Section):
                return self._decoded(source)
            group = source.group(seq, sku)
        except (msgspec.MsgspecError, ValueError, RecursionError) as error:
            raise _damaged(seq, error) from error
        self.cost += len(group.lines)
        return group

    def _cached(self, position: _Position, sku: str) -> _Section | Row | None:
        known = self._rows.get(position)
        if isinstance(known, list):
            return self._sections.get((position, bisect_right(known, sku)))
        return known

    def _load(self, position: _Position, row: Row | None, sku: str) -> _Section | Row | None:
        if row is None:
            return None
        _, _, _, body = row
        if len(body) > _SMALL_ROW_BYTES:
            return self._divide(position, row, sku)
        self._rows.put(position, row, len(body))
        return row

    def _divide(self, position: _Position, row: Row, sku: str) -> _Section:
        """Divide a large row. Build and cache only the section in which the SKU belongs."""
        _, time_us, actor, body = row
        self.cost += len(body) // _SORTED_BYTES_PER_COST
        effects = _decode_effects(body)
        skus, order = _sorted_by_sku(effects)
        starts, sections = _split(skus, _SECTION_LINES)
        self._rows.put(position, starts, sum(map(len, starts)) + _OBJECT_BYTES * len(starts))

        number = bisect_right(starts, sku)
        lines = _numbered(effects, order[sections[number]])
        group_starts, groups = _split(skus[sections[number]], _GROUP_LINES)
        encoded = [_encode(lines[group]) for group in groups]
        metadata = _metadata_of(lines, effects)
        section = _Section(time_us, actor, len(skus), group_starts, encoded, metadata)
        self._sections.put((position, number), section, section.size_bytes)
        return section


def count_lines(seq: int, body: bytes) -> int:
    try:
        return sum([len(effect.lines) for effect in _decode_effects(body)])
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise _damaged(seq, error) from error


def _sorted_by_sku(effects: list[_EncodedEffect]) -> tuple[list[str], list[int]]:
    """Return the SKUs of all lines, and their indexes in the row. Equal SKUs keep their order."""
    lines: list[msgspec.Raw] = []
    for effect in effects:
        lines += effect.lines
    skus = [start.sku for start in _decode_starts(_encode(lines))]
    order = sorted(range(len(skus)), key=skus.__getitem__)
    return [skus[index] for index in order], order


def _numbered(effects: list[_EncodedEffect], indexes: list[int]) -> list[_EncodedLine]:
    """Return the lines that have these indexes in the row."""
    for effect in effects:
        if effect.kind not in KIND_NAMES:
            raise ValueError(f"it has unknown kind {effect.kind}")
    movements = [0 if effect.kind in NON_MOVING_KINDS else len(effect.lines) for effect in effects]
    movements_before = list(accumulate(movements, initial=0))
    lines_before = list(accumulate([len(effect.lines) for effect in effects], initial=0))
    lines: list[_EncodedLine] = []
    for index in indexes:
        owner = bisect_right(lines_before, index) - 1
        effect = effects[owner]
        offset = index - lines_before[owner]
        lines.append((effect.lines[offset], effect.kind, owner, movements_before[owner] + offset))
    return lines


def _split(skus: list[str], size: int) -> tuple[list[str], list[slice]]:
    """Divide sorted SKUs into parts of about `size`, without separating equal ones.

    Return the SKUs at which the second and later parts start, and all parts.
    """
    starts = skus[size::size]
    offsets = [bisect_left(skus, sku) for sku in starts]
    return starts, [slice(*bounds) for bounds in pairwise([0, *offsets, len(skus)])]


def _metadata_of(lines: list[_EncodedLine], effects: list[_EncodedEffect]) -> dict[int, bytes]:
    # A `Raw` would keep the whole row in memory.
    return {index: bytes(effects[index].about) for index in dict.fromkeys(map(_EFFECT, lines))}


def _damaged(seq: int, error: Exception) -> StoreDamaged:
    return StoreDamaged(f"the ledger row at seq {seq} is damaged: {error}")
