"""What the ledger keeps of an accepted command: one row, holding the effect of each operation.

Each line that moved stock also holds the seq of its level's previous such line, so that the history
of one level is a chain through the rows, and writing a command costs no index entry per line.

What expires between two commands has rows of the same form, behind the seq of the first. Together
they are the whole history: the stock, the reservations and the keys follow from it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeAlias

import msgspec

from distinv.errors import StorageError
from distinv.inventory.protocol.commands import OPERATION_SINCE, About
from distinv.inventory.protocol.commands import Kind as Kind
from distinv.inventory.protocol.declarations import ArrayStruct
from distinv.inventory.protocol.outcomes import (
    Accepted,
    CountRow,
    ItemRow,
    LevelRow,
    LocationRow,
    ReservationRow,
    ThresholdRow,
)
from distinv.inventory.protocol.queries import LedgerRow

SIGNALS = (Kind.LOW_STOCK, Kind.OUT_OF_STOCK, Kind.BACK_IN_STOCK)
KIND_NAMES: dict[int, str] = {kind.value: kind.name.lower() for kind in Kind}
DEFAULT_REASONS: dict[int, str] = {
    each.kind.value: each.reason for each in OPERATION_SINCE if each.reason is not None
}
SET_ASIDE = frozenset(kind for kind in Kind if kind not in DEFAULT_REASONS)
"""The kinds that leave on_hand alone: their lines are in no chain, and not listed by `ledger`."""


class LineEffect(ArrayStruct, frozen=True):
    sku: str
    location: str
    delta: int
    on_hand: int
    """This and the next two: as the line left them."""
    reserved: int
    committed: int
    previous: int
    """The seq of the level's ledger line before this one; 0 for the first."""


class KeyUse(ArrayStruct, frozen=True, tag=4):
    key: str
    hash: bytes
    """Of the payload, see `keys.payload_hash`."""


class Reversed(ArrayStruct, frozen=True, tag=5):
    seq: int


Subject: TypeAlias = ReservationRow | CountRow | ThresholdRow | KeyUse | Reversed


class Effect(ArrayStruct, frozen=True):
    """The effect of one operation."""

    kind: int
    about: About
    lines: tuple[LineEffect, ...]
    item: ItemRow | None
    """As put, or as it was when it was deleted."""
    place: LocationRow | None
    subject: Subject | None = None
    """What else it was about, as the operation left it."""


class Record(msgspec.Struct, frozen=True):
    """One row of the ledger."""

    seq: int
    time_us: int
    actor: str
    effects: tuple[Effect, ...]


_decode_effects = msgspec.msgpack.Decoder(tuple[Effect, ...]).decode


def decode_effects(seq: int, body: bytes) -> tuple[Effect, ...]:
    """Raises StorageError."""
    try:
        effects: tuple[Effect, ...] = _decode_effects(body)
    except (msgspec.MsgspecError, ValueError) as error:
        raise StorageError(f"The ledger's row of seq {seq} is damaged: {error}.") from error
    for effect in effects:
        if effect.kind not in KIND_NAMES:
            raise StorageError(f"The ledger's row of seq {seq} has a kind {effect.kind}.")
    return effects


def with_subjects(accepted: Accepted, subjects: Sequence[Subject]) -> Accepted:
    """The outcome with the reservations and stocktakes that the command was about."""
    return msgspec.structs.replace(
        accepted,
        reservations=tuple(each for each in subjects if isinstance(each, ReservationRow)),
        counts=tuple(each for each in subjects if isinstance(each, CountRow)),
    )


def accepted_again(record: Record) -> Accepted:
    """The outcome that the record's command had, as a replay."""
    levels: dict[tuple[str, str], LevelRow] = {}
    for effect in record.effects:
        for line in effect.lines:
            levels[line.sku, line.location] = LevelRow(
                line.sku, line.location, line.on_hand, line.reserved, line.committed, record.seq
            )
    put = [effect for effect in record.effects if effect.kind in _PUTS]
    accepted = Accepted(
        record.seq,
        record.time_us,
        tuple(levels.values()),
        tuple(effect.item for effect in put if effect.item is not None),
        tuple(effect.place for effect in put if effect.place is not None),
        replayed=True,
    )
    subjects = [effect.subject for effect in record.effects if effect.subject is not None]
    return with_subjects(accepted, subjects)


_PUTS = (Kind.PUT_ITEM.value, Kind.PUT_LOCATION.value)


def ledger_rows(record: Record) -> list[LedgerRow]:
    """All lines of a record, in their order."""
    return [
        LedgerRow(
            record.seq,
            record.time_us,
            line.sku,
            line.location,
            line.delta,
            line.on_hand,
            KIND_NAMES[effect.kind],
            effect.about.reason or DEFAULT_REASONS.get(effect.kind, ""),
            effect.about.reference,
            record.actor,
            effect.about.note,
            effect.about.occurred_at_us,
        )
        for effect in record.effects
        if effect.kind not in SET_ASIDE
        for line in effect.lines
    ]
