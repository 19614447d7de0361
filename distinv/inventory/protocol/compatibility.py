"""Translation of new operations, states and fields for clients of older releases.

An effect of an unknown kind is converted to known kinds, based on what the effect changed. The
conversion is generic, so new operations need no code here. Stock changes are preserved, so the
client still computes the correct stock.

Clients that support protocol 3 do this translation themselves. For older clients, the server
translates the data and removes any newer fields.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from functools import cache, reduce
from operator import or_
from types import GenericAlias, NoneType, UnionType
from typing import Any, get_args, get_origin

import msgspec
from msgspec.structs import fields, replace

from distinv.errors import StorageError, VersionMismatch
from distinv.inventory.protocol import history, outcomes, queries
from distinv.inventory.protocol.commands import NO_METADATA, Metadata
from distinv.inventory.protocol.history import DEFAULT_REASONS, KIND_NAMES, Effect, Kind
from distinv.inventory.protocol.outcomes import (
    CountRow,
    CountState,
    ReservationRow,
    State,
    ThresholdRow,
)
from distinv.inventory.protocol.queries import HistoryRow
from distinv.inventory.protocol.tolerant import decode_tolerantly

_encode = msgspec.msgpack.Encoder().encode
_effects_decoder = msgspec.msgpack.Decoder(tuple[Effect, ...])

# --- substitutes ------------------------------------------------------------------------------

_KIND_BY_STATE: dict[int, Kind] = {
    State.HELD: Kind.RESERVE,
    State.COMMITTED: Kind.COMMIT,
    State.FULFILLED: Kind.FULFILL,
    State.RELEASED: Kind.RELEASE,
    State.EXPIRED: Kind.EXPIRE,
}
_KIND_BY_COUNT_STATE: dict[int, Kind] = {
    CountState.OPEN: Kind.RECORD_COUNT,
    CountState.APPLIED: Kind.APPLY_COUNT,
    CountState.DISCARDED: Kind.DISCARD_COUNT,
}
"""Maps the state of a stocktake to an effect kind.

This table and `_KIND_BY_STATE` cover only the states of protocol 1. Do not extend them.
"""


def _in_known_kinds(effects: Iterable[Effect], known: Container[int]) -> tuple[Effect, ...]:
    result = []
    for effect in effects:
        if effect.kind in known:
            result.append(effect)
            continue
        about = effect.about
        if (kind := _substitute_kind(effect)) is not None:
            # The default reason of the substitute kind would be misleading.
            if not about.reason and kind in DEFAULT_REASONS:
                about = replace(about, reason=DEFAULT_REASONS.get(effect.kind, "other"))
            result.append(Effect(kind, about, effect.lines, None, None, effect.subject))
            about = NO_METADATA
        # Clients look for catalog changes only in effects that have no lines.
        if effect.item is not None:
            result.append(Effect(Kind.PUT_ITEM, about, (), effect.item, None))
        if effect.location is not None:
            result.append(Effect(Kind.PUT_LOCATION, about, (), None, effect.location))
    return tuple(result)


def _substitute_kind(effect: Effect) -> Kind | None:
    """Return the closest protocol 1 equivalent of a newer effect kind, or None if there is none."""
    if any(line.delta for line in effect.lines):
        return Kind.ADJUST
    match effect.subject:
        case ReservationRow(state=state) if state in _KIND_BY_STATE:
            return _KIND_BY_STATE[state]
        case CountRow(state=state) if state in _KIND_BY_COUNT_STATE:
            return _KIND_BY_COUNT_STATE[state]
        case ThresholdRow():
            return Kind.SET_THRESHOLDS
    return Kind.RESERVE if effect.lines else None


# --- in the client ----------------------------------------------------------------------------


def effects_of(row: HistoryRow) -> tuple[Effect, ...]:
    """Decode the effects of a history row. Raises VersionMismatch if the row is unreadable."""
    try:
        effects = decode_tolerantly(_effects_decoder, row.body)
    except ValueError:
        raise VersionMismatch(
            f"cannot decode the history at seq {row.seq}; if the servers run a later release, "
            "upgrade this client",
            seq=row.seq,
        ) from None
    return _in_known_kinds(effects, KIND_NAMES)


# --- in the server, for clients of protocols 1 and 2 ------------------------------------------

_PROTOCOL_2_KINDS = range(Kind.RECEIVE, Kind.KEY + 1)
PROTOCOL_2_FIELDS: dict[type, int] = {
    Metadata: 4,
    history.Effect: 6,
    history.KeyUse: 2,
    history.LineEffect: 7,
    history.Reversed: 1,
    outcomes.Accepted: 8,
    outcomes.ClosedState: 1,
    outcomes.CountLineRow: 4,
    outcomes.CountRow: 7,
    outcomes.CurrentLevel: 1,
    outcomes.CurrentVersion: 1,
    outcomes.ItemRow: 7,
    outcomes.LevelRow: 6,
    outcomes.LocationRow: 3,
    outcomes.OriginalSeq: 1,
    outcomes.TextRejection: 6,
    outcomes.ReservationRow: 8,
    outcomes.ShortageRow: 4,
    outcomes.Shortages: 1,
    outcomes.ThresholdRow: 3,
    outcomes.Trimmed: 4,
    outcomes.Cancelled: 1,
    queries.Counts: 3,
    queries.DigestValue: 2,
    queries.Failure: 3,
    queries.History: 5,
    queries.HistoryRow: 5,
    queries.Items: 3,
    queries.LedgerPage: 3,
    queries.LedgerRow: 12,
    queries.Levels: 3,
    queries.Locations: 2,
    queries.LowStocks: 3,
    queries.Number: 2,
    queries.Reservations: 3,
    queries.Resolved: 4,
    queries.Unknown: 4,
}
"""Field count of every struct that protocol 2 clients can decode. Never change this table."""


def outcome_for_protocol_2(data: bytes) -> bytes:
    """Re-encode an outcome for protocol 2.

    A rejection is sent with its message, because the client may not know its reason code.
    """
    return data and _convert(_encode(outcomes.decode_outcome(data)), outcomes.Outcome)


def query_result_for_protocol_2(data: bytes) -> bytes:
    """Re-encode a query result for protocol 2."""
    return _convert(data, queries.QueryResult)


def _body_for_protocol_2(row: HistoryRow) -> bytes:
    try:
        effects = history.decode_effects(row.seq, row.body)
    except StorageError:
        # Let the client report the damage, because a query must not stop the server.
        return row.body
    return _convert(_encode(_in_known_kinds(effects, _PROTOCOL_2_KINDS)), tuple[Effect, ...])


def _convert(data: bytes, annotation: Any) -> bytes:
    """Drop newer fields by decoding into the protocol 2 structs and encoding them again."""
    return _encode(decode_tolerantly(_protocol_2_decoder(annotation), data))


@cache
def _protocol_2_decoder(annotation: Any) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(_protocol_2_type(annotation))


@cache
def _protocol_2_type(annotation: Any) -> Any:
    """Return the protocol 2 form of a type.

    Newer fields are removed from structs, and newer structs are replaced with None.
    """
    if isinstance(annotation, UnionType):
        return reduce(or_, map(_protocol_2_type, get_args(annotation)))
    if get_origin(annotation) is tuple:
        return GenericAlias(tuple, tuple(map(_protocol_2_type, get_args(annotation))))
    if annotation not in PROTOCOL_2_FIELDS:
        return NoneType if isinstance(annotation, type(msgspec.Struct)) else annotation
    return msgspec.defstruct(
        annotation.__name__,
        [
            (field.name, _protocol_2_type(field.type), field.default)
            for field in fields(annotation)[: PROTOCOL_2_FIELDS[annotation]]
        ],
        namespace={"__post_init__": _ADAPT[annotation]} if annotation in _ADAPT else None,
        array_like=True,
        tag=annotation.__struct_config__.tag,
        gc=False,  # Otherwise msgspec 0.18 crashes when `__post_init__` assigns a field.
    )


def _adapt_reservation(row: Any) -> None:
    if row.state not in _KIND_BY_STATE:
        row.state, row.lines = State.HELD, ()


def _adapt_count(row: Any) -> None:
    if row.state not in _KIND_BY_COUNT_STATE:
        row.state = CountState.OPEN


def _adapt_rejection(rejection: Any) -> None:
    if getattr(rejection.detail, "state", State.HELD) not in _KIND_BY_STATE:
        rejection.detail = None


def _adapt_history_row(row: Any) -> None:
    row.body = _body_for_protocol_2(row)


def _adapt_resolved(resolved: Any) -> None:
    resolved.outcome = outcome_for_protocol_2(resolved.outcome)


_ADAPT: dict[type, Callable[[Any], None]] = {
    ReservationRow: _adapt_reservation,
    CountRow: _adapt_count,
    outcomes.TextRejection: _adapt_rejection,
    HistoryRow: _adapt_history_row,
    queries.Resolved: _adapt_resolved,
}
"""Hooks that adjust a protocol 2 struct right after it is decoded."""
