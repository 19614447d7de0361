"""Tests of how the reference client handles each possible outcome of a call."""

import sys
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import pytest
from attrs import evolve

from distinv import InventoryClient
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    NoLeader,
    OutcomeUnknown,
    UnknownItem,
)
from distinv.model import Receipt, Reservation, datetime_of
from distinv.testing import MemoryCluster

sys.path.insert(0, str(Path(__file__).parents[2] / "examples" / "scenarios"))

import order_desk

pytestmark = pytest.mark.anyio

RECEIPT = Receipt(7, datetime_of(0))
SHORT = InsufficientStock("Sold out.", seq=8)
UNKNOWN = OutcomeUnknown(idempotency_key="5:1")


class Scripted:
    """A fake client whose calls return or raise a scripted sequence of outcomes."""

    def __init__(
        self, *ends: Receipt | Reservation | DistinvError, resolved: tuple[object, ...] = ()
    ) -> None:
        self._ends: Iterator[Receipt | Reservation | DistinvError] = iter(ends)
        self._resolved = iter(resolved)
        self.resolved_keys: list[str] = []

    async def ship(self) -> Receipt | Reservation:
        end = next(self._ends)
        if isinstance(end, DistinvError):
            raise end
        return end

    async def resolve(self, key: str) -> object:
        self.resolved_keys.append(key)
        end = next(self._resolved)
        if isinstance(end, NoLeader | OutcomeUnknown):
            raise end
        return end

    async def settle(
        self, max_wait_s: float = 60.0, *, has_key: bool = False
    ) -> order_desk.Settled:
        client = cast(InventoryClient, self)
        return await order_desk.settle(client, self.ship, max_wait_s, has_key=has_key)


@pytest.fixture(autouse=True)
def no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(order_desk, "PAUSE_S", 0)


async def test_settle_treats_receipt_and_rejection_as_final() -> None:
    assert await Scripted(RECEIPT).settle() == order_desk.Settled(RECEIPT, 0)
    found = await Scripted(SHORT).settle()
    assert found.outcome is SHORT
    assert not found.accepted


async def test_settle_returns_reservation_even_if_response_was_lost() -> None:
    made = Reservation(3, "held", (), None, datetime_of(0), as_of=7)
    direct = await Scripted(made).settle()
    late = await Scripted(UNKNOWN, resolved=(evolve(RECEIPT, reservations=(made,)),)).settle()
    assert direct.reservation == late.reservation == made
    assert direct.seq == late.seq == 7


async def test_settle_retries_after_unavailable() -> None:
    found = await Scripted(NoLeader(), NoLeader(), RECEIPT).settle()
    assert found == order_desk.Settled(RECEIPT, 0)


async def test_settle_retries_resolve_until_outcome_is_known() -> None:
    shop = Scripted(UNKNOWN, resolved=(NoLeader(), UNKNOWN, RECEIPT))
    assert await shop.settle() == order_desk.Settled(RECEIPT, 1)
    assert shop.resolved_keys == ["5:1"] * 3


async def test_unknown_outcome_can_resolve_to_rejection() -> None:
    found = await Scripted(UNKNOWN, resolved=(SHORT,)).settle()
    assert found.outcome is SHORT
    assert found.unknown == 1


async def test_settle_resends_command_that_had_no_effect() -> None:
    shop = Scripted(UNKNOWN, UNKNOWN, RECEIPT, resolved=(None, None))
    assert await shop.settle() == order_desk.Settled(RECEIPT, 2)


async def test_settle_propagates_request_errors() -> None:
    with pytest.raises(UnknownItem):
        await Scripted(UnknownItem()).settle()


async def test_settle_raises_last_error_after_max_wait() -> None:
    with pytest.raises(NoLeader):
        await Scripted(NoLeader()).settle(max_wait_s=-1.0)
    with pytest.raises(OutcomeUnknown):
        await Scripted(UNKNOWN, resolved=(NoLeader(),)).settle(max_wait_s=-1.0)


async def test_settle_resends_keyed_command_after_unknown_outcome() -> None:
    shop = Scripted(UNKNOWN, UNKNOWN, RECEIPT)
    assert await shop.settle(has_key=True) == order_desk.Settled(RECEIPT, 2)
    assert shop.resolved_keys == []
    with pytest.raises(OutcomeUnknown):
        await Scripted(UNKNOWN).settle(max_wait_s=-1.0, has_key=True)


@pytest.mark.slow
async def test_order_is_applied_once_when_the_till_is_run_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def available(sku: str, receive: int, sell: int, reference: str | None) -> object:
        options = Namespace(cluster="shop", name="till", key=None, sku=sku, reference=reference)
        options.receive, options.sell = receive, sell
        return (await order_desk.serve_customer(options))["available"]

    async with MemoryCluster(1) as cluster:
        monkeypatch.setattr(order_desk, "InventoryClient", lambda *given, **more: cluster.client())
        for sku in ("MUG", "MUG", "TEA"):
            assert await available(sku, 100, 6, "order-1") == 94
        with pytest.raises(IdempotencyKeyReused):
            await available("MUG", 0, 5, "order-1")
        assert [await available("MUG", 0, 1, None) for _ in range(2)] == [93, 92]
