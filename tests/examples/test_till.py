"""The reference client: what it does about each way in which a call may end."""

from __future__ import annotations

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

sys.path.insert(0, str(Path(__file__).parents[2] / "examples"))

import till

pytestmark = pytest.mark.anyio

RECEIPT = Receipt(7, datetime_of(0))
SHORT = InsufficientStock("Sold out.", seq=8)
UNKNOWN = OutcomeUnknown(idempotency_key="5:1")


class Scripted:
    """A client whose calls end as written down, one after the other."""

    def __init__(
        self, *ends: Receipt | Reservation | DistinvError, resolved: tuple[object, ...] = ()
    ) -> None:
        self._ends: Iterator[Receipt | Reservation | DistinvError] = iter(ends)
        self._resolved = iter(resolved)
        self.asked: list[str] = []

    async def ship(self) -> Receipt | Reservation:
        end = next(self._ends)
        if isinstance(end, DistinvError):
            raise end
        return end

    async def resolve(self, key: str) -> object:
        self.asked.append(key)
        end = next(self._resolved)
        if isinstance(end, NoLeader | OutcomeUnknown):
            raise end
        return end

    async def settle(self, patience_s: float = 60.0, *, has_key: bool = False) -> till.Settled:
        client = cast(InventoryClient, self)
        return await till.settle(client, self.ship, patience_s, has_key=has_key)


@pytest.fixture(autouse=True)
def no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(till, "PAUSE_S", 0)


async def test_a_receipt_and_a_refusal_are_final() -> None:
    assert await Scripted(RECEIPT).settle() == till.Settled(RECEIPT, 0)
    found = await Scripted(SHORT).settle()
    assert found.outcome is SHORT
    assert not found.accepted


async def test_a_reservation_is_had_however_its_answer_came() -> None:
    made = Reservation(3, "held", (), None, datetime_of(0), as_of=7)
    direct = await Scripted(made).settle()
    late = await Scripted(UNKNOWN, resolved=(evolve(RECEIPT, reservations=(made,)),)).settle()
    assert direct.reservation == late.reservation == made
    assert direct.seq == late.seq == 7


async def test_what_was_certainly_not_applied_is_sent_again() -> None:
    found = await Scripted(NoLeader(), NoLeader(), RECEIPT).settle()
    assert found == till.Settled(RECEIPT, 0)


async def test_an_unknown_outcome_is_asked_for_until_somebody_knows() -> None:
    shop = Scripted(UNKNOWN, resolved=(NoLeader(), UNKNOWN, RECEIPT))
    assert await shop.settle() == till.Settled(RECEIPT, 1)
    assert shop.asked == ["5:1"] * 3


async def test_an_unknown_outcome_may_turn_out_a_refusal() -> None:
    found = await Scripted(UNKNOWN, resolved=(SHORT,)).settle()
    assert found.outcome is SHORT
    assert found.unknown == 1


async def test_only_what_had_no_effect_is_sent_again() -> None:
    shop = Scripted(UNKNOWN, UNKNOWN, RECEIPT, resolved=(None, None))
    assert await shop.settle() == till.Settled(RECEIPT, 2)


async def test_a_wrong_request_is_the_callers_affair() -> None:
    with pytest.raises(UnknownItem):
        await Scripted(UnknownItem()).settle()


async def test_patience_ends() -> None:
    with pytest.raises(NoLeader):
        await Scripted(NoLeader()).settle(patience_s=-1.0)
    with pytest.raises(OutcomeUnknown):
        await Scripted(UNKNOWN, resolved=(NoLeader(),)).settle(patience_s=-1.0)


async def test_a_command_with_a_key_is_sent_again_after_an_unknown_outcome() -> None:
    shop = Scripted(UNKNOWN, UNKNOWN, RECEIPT)
    assert await shop.settle(has_key=True) == till.Settled(RECEIPT, 2)
    assert shop.asked == []
    with pytest.raises(OutcomeUnknown):
        await Scripted(UNKNOWN).settle(patience_s=-1.0, has_key=True)


async def test_a_till_that_is_run_again_books_an_order_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def available(sku: str, receive: int, sell: int, reference: str | None) -> object:
        options = Namespace(cluster="shop", name="till", key=None, sku=sku, reference=reference)
        options.receive, options.sell = receive, sell
        return (await till.serve_customer(options))["available"]

    async with MemoryCluster(1) as cluster:
        monkeypatch.setattr(till, "InventoryClient", lambda *given, **more: cluster.client())
        for sku in ("MUG", "MUG", "TEA"):
            assert await available(sku, 100, 6, "order-1") == 94
        with pytest.raises(IdempotencyKeyReused):
            await available("MUG", 0, 5, "order-1")
        assert [await available("MUG", 0, 1, None) for _ in range(2)] == [93, 92]
