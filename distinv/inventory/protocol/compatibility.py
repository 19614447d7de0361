"""Translation of new operations, states and fields for clients of older releases.

An effect of an unknown kind is converted to known kinds, based on what the effect changed. The
conversion is generic, so new operations need no code here. Stock changes are preserved, so the
client still computes the correct stock.

Clients that support protocol 3 do this translation themselves. For older clients, the server
translates the data and removes any newer fields. Shortfalls need more; see `without_shortfalls`.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from typing import Any

import msgspec
from msgspec.structs import astuple, replace

from distinv.errors import StorageError, VersionMismatch
from distinv.inventory.compat.original_messages import with_original_message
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
    if effect.kind in (Kind.REVISE_COUNT, Kind.REMOVE_FROM_COUNT):
        return None  # As `RECORD_COUNT`, these would report lines that nobody has counted.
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


_result_decoder = msgspec.msgpack.Decoder(queries.QueryResult)


def outcome_for_protocol_2(data: bytes) -> bytes:
    """Re-encode an outcome for protocol 2.

    A rejection is sent with its message, because the client may not know its reason code.
    """
    return data and _encode(in_protocol_2(outcomes.decode_outcome(data, with_original_message)))


def query_result_for_protocol_2(data: bytes) -> bytes:
    """Re-encode a query result for protocol 2."""
    return _encode(in_protocol_2(decode_tolerantly(_result_decoder, data)))


def in_protocol_2(value: Any) -> Any:
    """Return plain data that encodes like the protocol 2 form of a value.

    Newer fields are removed from structs, and newer structs are replaced with None. The store also
    uses this form until the cluster has switched to protocol 3.
    """
    kind = type(value)
    if kind is tuple:
        return [in_protocol_2(each) for each in value]
    if not isinstance(value, msgspec.Struct):
        return value
    if kind not in PROTOCOL_2_FIELDS:
        return None
    if kind in _ADAPT:
        value = _ADAPT[kind](value)
    fields = in_protocol_2(astuple(value)[: PROTOCOL_2_FIELDS[kind]])
    tag = kind.__struct_config__.tag
    return fields if tag is None else [tag, *fields]


def _adapt_level(row: outcomes.LevelRow | history.LineEffect) -> Any:
    """Show the units that backorders claim as reserved, so that the client does not offer them."""
    if not row.waiting:
        return row
    return replace(row, reserved=min(row.reserved + row.waiting, row.on_hand - row.committed))


def _adapt_reservation(row: ReservationRow) -> ReservationRow:
    if row.state not in _KIND_BY_STATE:
        return replace(row, state=State.HELD, lines=())
    return replace(row, lines=row.lines or row.fulfilled) if row.state == State.FULFILLED else row


def _adapt_count(row: CountRow) -> CountRow:
    return row if row.state in _KIND_BY_COUNT_STATE else replace(row, state=CountState.OPEN)


def _adapt_rejection(rejection: outcomes.TextRejection) -> outcomes.TextRejection:
    known = getattr(rejection.detail, "state", State.HELD) in _KIND_BY_STATE
    return rejection if known else replace(rejection, detail=None)


def _adapt_history_row(row: HistoryRow) -> HistoryRow:
    try:
        effects = history.decode_effects(row.seq, row.body)
    except StorageError:
        # Let the client report the damage, because a query must not stop the server.
        return row
    return replace(row, body=_encode(in_protocol_2(_in_known_kinds(effects, _PROTOCOL_2_KINDS))))


_ADAPT: dict[type, Callable[[Any], Any]] = {
    Metadata: lambda about: replace(about, occurred=about.occurred_at_us),
    outcomes.LevelRow: _adapt_level,
    history.LineEffect: _adapt_level,
    ReservationRow: _adapt_reservation,
    CountRow: _adapt_count,
    outcomes.TextRejection: _adapt_rejection,
    HistoryRow: _adapt_history_row,
    queries.Resolved: lambda found: replace(found, outcome=outcome_for_protocol_2(found.outcome)),
}
"""Functions that express a struct's newer fields and values in its protocol 2 fields."""
