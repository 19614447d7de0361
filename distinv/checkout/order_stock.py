"""The reserved and shipped units of one order, as its reservations and the ledger show them."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from typing import Any

import msgspec
from attrs import frozen

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.features import Feature, supports
from distinv.api.history.names import CORRECTION
from distinv.api.memos import WithMemo, list_with_memos
from distinv.checkout.baskets import Basket, negated, netted, without
from distinv.errors import TooManyLines, VersionMismatch
from distinv.inventory.protocol.commands import MEMO_BYTES
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import LedgerEntry, Line, Reservation


class Dispute(msgspec.Struct, frozen=True, array_like=True):
    """Shipments that somebody has undone, and that the shop has not taken back yet."""

    skus: tuple[str, ...]
    until_us: int
    """A shipment up to this time may be one of those that were undone."""
    was_reserved: bool = False
    """Whether the shop has called `reserve` since. Unlike an answer, that call may be late."""


class Memo(msgspec.Struct, frozen=True, array_like=True):
    """The facts about an order that archiving would remove. This format is stored, so only append.

    The shipped units are `carried`, plus those of the reservations that the memo does not cover,
    minus the corrections after `reversals_to`.
    """

    number: int = 0
    """Each memo of an order has a higher number than the last."""
    carried: tuple[tuple[str, int, str | None], ...] = ()
    """The SKU, the signed quantity and the location of each line."""
    last_id: int = 0
    open_ids: tuple[int, ...] = ()
    reversals_to: int = 0
    dispute: Dispute | None = None

    @classmethod
    def decode(cls, data: bytes) -> Memo:
        return msgspec.msgpack.decode(zlib.decompress(data), type=cls)

    def encode(self) -> bytes:
        data = zlib.compress(msgspec.msgpack.encode(self))
        if len(data) > MEMO_BYTES:
            raise TooManyLines(
                f"The order has shipped {len(self.carried)} lines, which are too many to continue "
                "it. Use a new order number for its other goods."
            )
        return data

    def covers(self, reservation: Reservation) -> bool:
        return reservation.id <= self.last_id and reservation.id not in self.open_ids


@frozen
class OrderStock:
    """An order as it was read."""

    reference: str
    reservations: tuple[Reservation, ...]
    """All that are not archived, oldest first."""
    open: tuple[Reservation, ...]
    """The reservations that may be changed, in the order in which their units are used."""
    shipped: Basket = ()
    """Returned units count as shipped, but those of an undone shipment do not."""
    dispute: Dispute | None = None
    reversals_to: int = 0
    """Seq of the last correction that `shipped` takes into account."""
    memo: Memo = Memo()  # noqa: RUF009
    memo_holders: tuple[int, ...] = ()
    undone_times_us: tuple[int, ...] = ()
    """The times that the shop gave for the sales that were undone, even if it took them back."""

    @property
    def last_id(self) -> int:
        return self.reservations[-1].id if self.reservations else 0

    @property
    def next_key(self) -> str:
        """The idempotency key of the next reservation, on which all racing attempts agree."""
        return f"checkout:{sha256(self.reference.encode()).hexdigest()[:32]}:{self.last_id}"

    @property
    def version(self) -> int:
        """The seq of the last change, or 0 if the order has only ever been a cart."""
        versions = [
            reservation.version
            for reservation in self.reservations
            if reservation.fulfilled or reservation.state not in ("held", "expired")
        ]
        return max(versions, default=0)

    def unshipped(self, basket: Basket) -> Basket:
        return without(basket, self.shipped)

    def missing(self, basket: Basket) -> Basket:
        """Return the part of a basket that is neither shipped, reserved nor waited for."""
        return without(self.unshipped(basket), lines_of(self.open))


def lines_of(reservations: Iterable[Reservation]) -> Basket:
    return tuple(line for reservation in reservations for line in reservation.lines)


def is_open(reservation: Reservation) -> bool:
    return reservation.state in ("held", "committed", "waiting")


async def read_reservations(backend: Backend, reference: str) -> tuple[Reservation, ...]:
    return tuple(row.reservation for row in await _read_rows(backend, reference))


async def read_order(backend: Backend, reference: str) -> OrderStock:
    """Read an order, with a single query if it has shipped nothing."""
    rows = await _read_rows(backend, reference)
    reservations = tuple(row.reservation for row in rows)
    memos = {row.id: Memo.decode(row.memo) for row in rows if row.memo}
    memo = max(memos.values(), key=lambda memo: memo.number, default=Memo())
    booked = [Line(*line) for line in memo.carried]
    for reservation in reservations:
        if not memo.covers(reservation):
            booked += reservation.fulfilled

    sales: list[LedgerEntry] = []
    reversals: list[LedgerEntry] = []
    corrections: list[LedgerEntry] = []
    if booked or memos:
        sales, reversals = await _read_ledger(backend, reference)
        corrections = _new_corrections(reversals, memo, reservations[0])
    undone = [Line(entry.sku, _undone_units(entry), entry.location) for entry in corrections]
    return OrderStock(
        reference,
        reservations,
        open=tuple(sorted(filter(is_open, reservations), key=_order_of_use)),
        shipped=netted([*booked, *negated(undone)]),
        dispute=_dispute(memo.dispute, netted(undone), sales, corrections),
        reversals_to=max([entry.seq for entry in corrections], default=memo.reversals_to),
        memo=memo,
        memo_holders=tuple(holder for holder in memos if memos[holder] == memo),
        undone_times_us=tuple(_undone_times(sales, reversals)),
    )


def _order_of_use(reservation: Reservation) -> tuple[bool, bool]:
    return reservation.state == "waiting", not reservation.fulfilled


async def _read_rows(backend: Backend, reference: str) -> list[WithMemo]:
    rows = paging.rows(backend, partial(list_with_memos, reference=reference))
    return [row async for row in rows]


async def _read_ledger(
    backend: Backend, reference: str
) -> tuple[list[LedgerEntry], list[LedgerEntry]]:
    """Return an order's sales and their reversals. Without any reversals, both may be empty."""
    seqs: tuple[int, ...] = ()
    if supports(backend, Feature.REVERSALS_QUERY):
        with suppress(VersionMismatch, TooManyLines):
            seqs = await backend.query(query_builders.reversals(reference))
            if not seqs:
                return [], []
    entries = await _entries(backend, reference=reference)
    sales = [entry for entry in entries if entry.kind == "fulfill"]
    own_seqs = {*seqs, *(sale.seq for sale in sales)}
    # A clerk may have booked and undone other movements under the order's reference.
    other_seqs = {entry.seq for entry in entries if entry.kind == "ship"} - own_seqs
    reversals = [entry for entry in entries if entry.reverses and entry.reverses not in other_seqs]
    for seq in sorted(
        set(seqs) - {entry.seq for entry in reversals}
    ):  # These have other references.
        command = await _entries(backend, since=seq, until=seq)
        reversals += [entry for entry in command if entry.reverses in own_seqs]
    return sales, reversals


async def _entries(backend: Backend, **filters: Any) -> list[LedgerEntry]:
    rows = paging.rows(backend, partial(query_builders.ledger, read="linearizable", **filters))
    return [entry async for entry in rows]


def _new_corrections(
    reversals: Iterable[LedgerEntry], memo: Memo, first: Reservation
) -> list[LedgerEntry]:
    corrections = []
    for entry in reversals:
        if entry.seq <= memo.reversals_to or not _undone_units(entry):
            continue
        if "unknown" in entry.breakdown and entry.at <= first.created_at:
            continue  # The shipment's reservation is archived, so its units were never added.
        corrections.append(entry)
    return corrections


def _undone_units(reversal: LedgerEntry) -> int:
    """Return the units that did not leave after all. Reversing a correction makes this negative."""
    units = reversal.breakdown.get("sold", 0)
    if reversal.reason.lower() in (CORRECTION, "cancelled"):
        units += max(0, reversal.breakdown.get("unknown", 0))  # The shipment is archived.
    return units


def _undone_times(sales: Sequence[LedgerEntry], reversals: Sequence[LedgerEntry]) -> set[int]:
    seqs = {entry.reverses for entry in reversals if _undone_units(entry)}
    return {time_us_of(sale.occurred_at) for sale in sales if sale.occurred_at and sale.seq in seqs}


def _dispute(
    earlier: Dispute | None,
    undone: Basket,
    sales: Sequence[LedgerEntry],
    corrections: Sequence[LedgerEntry],
) -> Dispute | None:
    if not undone:
        return earlier
    skus = {line.sku for line in undone}
    until_us = max(time_us_of(entry.at) for entry in corrections)
    if sales:
        # The real parcel may leave before anyone corrects the mistake. The margin allows for an
        # old answer whose time comes from a clock that is ahead.
        until_us = min(until_us, time_us_of(sales[-1].at) + GRACE_US)
    for sale in sales:
        until_us = max(until_us, time_us_of(sale.occurred_at or sale.at))
    if earlier is not None:
        skus.update(earlier.skus)
        until_us = max(until_us, earlier.until_us)
    return Dispute(tuple(sorted(skus)), until_us)
