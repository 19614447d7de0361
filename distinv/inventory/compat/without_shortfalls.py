"""Query results for the clients before protocol 8, which do not know shortfalls.

Clients of releases up to 0.7 need this module.

These clients would take a `SHORTFALL` effect for an adjustment that the sender asked for. They get
it as `ALREADY_COUNTED`, the only movement that they know to be a side effect. The new fields are
removed, because an unknown field makes their decoding many times slower.

Invariant: a translated row has the checksum of the stored row. Clients compute that checksum for
their watch tokens, which must stay valid on every server, and after the client's own upgrade.
"""

from __future__ import annotations

import re
from typing import Any

import msgspec
from msgspec.structs import astuple, replace

from distinv._util.crc import crc_filler
from distinv._util.work import reporting_work
from distinv.errors import StoreDamaged
from distinv.inventory.protocol.commands import NO_METADATA, Metadata
from distinv.inventory.protocol.history import (
    DEFAULT_REASONS,
    KIND_NAMES,
    Effect,
    Kind,
    Recount,
    decode_effects,
)
from distinv.inventory.protocol.outcomes import without_empty_memo
from distinv.inventory.protocol.queries import (
    History,
    HistoryRow,
    LedgerPage,
    LedgerRow,
    Levels,
    PastLevels,
    QueryResult,
    row_checksum,
)

_encode = msgspec.msgpack.Encoder().encode

_EFFECT_FIELDS = 8
_LINE_FIELDS = 9
"""The numbers of fields in protocol 7."""
_LAST_TO_READ_FIRST_EFFECT = 5
"""Up to this protocol, clients recognize an import or its undo by the command's first effect."""
_SHORTFALL = KIND_NAMES[Kind.SHORTFALL]
_ABOUT_SHORTFALL = Metadata(reason=DEFAULT_REASONS[Kind.SHORTFALL])
_NO_KEY = Effect(Kind.KEY, NO_METADATA, (), None, None)
_PLACEHOLDER = b"\xff\xff\xff\xff"

may_be_new = re.compile(
    rb"\x21\x94"  # The kind `SHORTFALL`, and the start of its metadata.
    rb"|\x99[\x01-\x20]\x94"  # An effect of nine fields, up to the start of its metadata.
    rb"|\x9a[\xa1-\xbf\xd9\xda]"  # A line of ten fields, and the start of its SKU.
).search
"""Rules out nearly all ordinary rows by their MessagePack, without decoding them."""


def without_shortfalls(result: QueryResult, protocol: int) -> QueryResult:
    """Return a query result as a client of an older protocol must see it."""
    if isinstance(result, History):
        rows = [_old_row(row, protocol) if may_be_new(row.body) else row for row in result.rows]
        return replace(result, rows=tuple(rows))
    if isinstance(result, LedgerPage):
        return replace(result, entries=tuple(map(_old_entry, result.entries)))
    if type(result) is Levels or type(result) is PastLevels:
        levels = [replace(row, shortfall=0) if row.shortfall else row for row in result.levels]
        return replace(result, levels=tuple(levels))
    return result


def _old_entry(entry: LedgerRow) -> LedgerRow:
    if entry.kind == _SHORTFALL:
        return replace(entry, kind=KIND_NAMES[Kind.ALREADY_COUNTED])
    return entry


def _old_row(row: HistoryRow, protocol: int) -> HistoryRow:
    try:
        stored = decode_effects(row.seq, row.body)
    except StoreDamaged:
        return row  # The client reports the damage.
    if not any(map(_is_new, stored)):
        return row
    effects = [_old_effect(effect, protocol) for effect in reporting_work(stored)]
    if stored[0].kind == Kind.SHORTFALL and protocol <= _LAST_TO_READ_FIRST_EFFECT:
        covered = stored[1].about
        about = replace(_ABOUT_SHORTFALL, reference=covered.reference, note=covered.note)
        effects[0] = replace(effects[0], about=about)
    return replace(row, body=_encode_with_checksum_of(row, effects))


def _is_new(effect: Effect) -> bool:
    if effect.kind == Kind.SHORTFALL or effect.is_exact:
        return True
    return any(line.shortfall for line in effect.lines)


def _old_effect(effect: Effect, protocol: int) -> Effect:
    if effect.kind == Kind.SHORTFALL:
        # Release 0.3 would overlook any batch of an import that has `ALREADY_COUNTED`.
        kind = Kind.REVISE_COUNT if protocol == 3 else Kind.ALREADY_COUNTED
        return replace(effect, kind=kind, about=_ABOUT_SHORTFALL)
    if effect.kind == Kind.SET_ON_HAND and not effect.recounts:
        (line,) = effect.lines
        if line.shortfall:  # A report would otherwise take `on_hand` for the quantity that was set.
            return replace(effect, recounts=(Recount(None, None, quantity=line.net),))
    return effect


def _encode_with_checksum_of(row: HistoryRow, effects: list[Effect]) -> bytes:
    """Encode effects so that they have the row's checksum.

    That takes four bytes of any value. They become the time of the final `KEY` effect, which no
    client reads. A row without a key gets such an effect without a subject.
    """
    *others, key = effects
    if key.kind != Kind.KEY:
        others = effects
        key = _NO_KEY
    key_fields = _old_fields(replace(key, about=Metadata(occurred=int.from_bytes(_PLACEHOLDER))))
    _, _, suffix = _encode(key_fields).partition(_PLACEHOLDER)
    body = _encode([*map(_old_fields, others), key_fields])
    prefix = body.removesuffix(_PLACEHOLDER + suffix)
    wanted = row_checksum(row.time_us, row.body)
    return prefix + crc_filler(row_checksum(row.time_us, prefix), suffix, wanted) + suffix


def _old_fields(effect: Effect) -> tuple[Any, ...]:
    lines = [astuple(line)[:_LINE_FIELDS] for line in effect.lines]
    subject = without_empty_memo(effect.subject)
    return astuple(replace(effect, lines=lines, subject=subject))[:_EFFECT_FIELDS]
