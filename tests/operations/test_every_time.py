"""Every command uses its `occurred_at`, or warns if the time would have changed the stock."""

from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple

import anyio
import httpx
import pytest
from support.dated_shop import DatedShop, hour

from distinv import PermissionDenied, calls
from distinv.api.backend import backend_of
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol.declarations import OPERATION_SINCE
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app

FIVE = {"MUG": 5}
TWENTY = {"MUG": 20}
MORNING = {"occurred_at": hour(8)}

MOVEMENTS = {
    c.Receive: lambda shop: calls.receive(FIVE, **MORNING),
    c.Ship: lambda shop: calls.ship(FIVE, **MORNING),
    c.ShipFrom: lambda shop: calls.ship(FIVE, locations=["main"], **MORNING),
    c.Adjust: lambda shop: calls.adjust(FIVE, **MORNING),
    c.Transfer: lambda shop: calls.transfer(FIVE, "main", "back", **MORNING),
    c.Fulfill: lambda shop: calls.fulfill(shop.reserve(FIVE, commit=True), **MORNING),
    c.FulfillLines: lambda shop: calls.fulfill(shop.reserve(FIVE, commit=True), FIVE, **MORNING),
    c.Reverse: lambda shop: calls.reverse(shop.ship(FIVE), reason="returned", **MORNING),
    c.ReverseLines: lambda shop: calls.reverse(shop.ship(FIVE), FIVE, **MORNING),
}
"""For each operation, a function that prepares the shop and returns a movement of the morning."""


class Sheet(NamedTuple):
    """One way to enter that 20 were counted in the morning."""

    operation: type
    enter: Callable[[DatedShop], object]
    uses_time: bool


def by_stocktake(opening=None, recording=None, applying=None, *, is_reviewed=False, sides=None):
    def enter(shop):
        count = shop.open_count(**opening or {})
        shop.record_count(count, TWENTY, **recording or {})
        version = shop.get_count(count).version if is_reviewed else None
        shop.apply_count(count, if_version=version, sides=sides, **applying or {})

    return enter


def by_setting(reason):
    return lambda shop: shop.set_on_hand("MUG", 20, force=True, reason=reason, **MORNING)


def by_execute(*steps):
    return lambda shop: shop.execute(steps, **MORNING)


WHOLE_STOCKTAKE = calls.open_count(), calls.record_count(1, TWENTY), calls.apply_count(1)
SHEETS = [
    Sheet(c.OpenCount, by_stocktake(opening=MORNING), uses_time=False),
    Sheet(c.RecordCount, by_stocktake(recording=MORNING), uses_time=True),
    Sheet(c.RecordCount, by_stocktake(recording=MORNING, applying=MORNING), uses_time=True),
    Sheet(c.RecordCount, by_execute(*WHOLE_STOCKTAKE), uses_time=True),
    Sheet(c.AddToCount, by_stocktake(recording=MORNING | {"add": True}), uses_time=True),
    Sheet(c.ApplyCount, by_stocktake(applying=MORNING), uses_time=False),
    Sheet(
        c.ApplyCountIfUnchanged, by_stocktake(applying=MORNING, is_reviewed=True), uses_time=False
    ),
    Sheet(
        c.ApplyCountWithSides,
        by_stocktake(recording=MORNING, sides={"MUG": "counted"}),
        uses_time=True,
    ),
    Sheet(c.SetOnHand, by_setting("count"), uses_time=True),
    Sheet(c.SetOnHand, by_setting("stocktake"), uses_time=False),
    Sheet(c.SetOnHand, by_setting(None), uses_time=False),
    Sheet(c.SetOnHand, by_execute(calls.set_on_hand("MUG", 20, force=True)), uses_time=False),
]
DISCARDING = {c.RemoveFromCount, c.DiscardCount}
"""These only throw counts away, which has the same effect at any time."""

every_sheet = pytest.mark.parametrize("sheet", SHEETS, ids=lambda sheet: sheet.operation.__name__)


@pytest.fixture
def shop():
    with DatedShop() as opened:
        yield opened


def test_every_operation_that_moves_or_counts_stock_has_a_story():
    assert set(MOVEMENTS) == {kind for kind in OPERATION_SINCE if kind.may_be_late}
    concerned = {kind for kind in OPERATION_SINCE if kind.reason or kind.right == "count"}
    assert concerned == {*MOVEMENTS, *[sheet.operation for sheet in SHEETS], *DISCARDING}


@pytest.mark.parametrize("operation", MOVEMENTS, ids=lambda kind: kind.__name__)
def test_movement_from_before_a_count_is_not_booked_twice(shop, operation):
    shop.put_location("back")
    movement = MOVEMENTS[operation](shop)
    assert type(movement.operations[0]) is operation
    shop.at(12).count_mugs(12)
    shop.at(20).execute([movement])
    assert shop.mugs == 12


@every_sheet
def test_time_of_a_count_is_used_or_warned_of(shop, sheet, caplog):
    shop.at(12).purchase(FIVE)
    sheet.enter(shop.at(20))
    assert (shop.mugs, len(caplog.messages)) == ((15, 0) if sheet.uses_time else (20, 1))


@every_sheet
def test_time_that_changes_nothing_warns_only_when_opening(shop, sheet, caplog):
    shop.at(12).purchase(FIVE, occurred_at=hour(7))
    sheet.enter(shop.at(20))
    assert (shop.mugs, bool(caplog.messages)) == (20, sheet.operation is c.OpenCount)


@pytest.mark.parametrize("sheet", [sheet for sheet in SHEETS[1:] if not sheet.uses_time])
def test_remedy_for_an_unused_time_gives_the_right_stock(shop, sheet):
    shop.at(12).purchase(FIVE)
    sheet.enter(shop.at(20))
    shop.reverse(shop.seq)
    by_stocktake(recording=MORNING)(shop)
    assert shop.mugs == 15


@pytest.mark.slow
def test_bulk_job_gets_one_warning_instead_of_a_check_per_call(shop, caplog):
    for _ in range(60):
        by_setting(None)(shop.at(20))
    shop.at(21).purchase(FIVE)
    by_setting(None)(shop)
    unchecked, checked = caplog.messages
    assert "not checked" in unchecked
    assert "'MUG'" in checked


def test_caller_who_cannot_read_is_warned_without_proof(shop, caplog, monkeypatch):
    async def refuse(self, prepared):
        raise PermissionDenied("no right to read")

    count = shop.at(20).open_count()
    shop.record_count(count, TWENTY)
    monkeypatch.setattr(type(backend_of(shop)), "query", refuse)
    shop.apply_count(count, **MORNING)
    assert len(caplog.messages) == 1


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
async def test_http_caller_gets_the_warning_in_a_header(anyio_backend):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("杯")
        receipt = await client.receive({"杯": 20})
        dated = {"occurred_at": (receipt.at - timedelta(hours=1)).isoformat()}
        setting = {"on_hand": 9, "force": True}
        app = make_app(client, needs_credential=False)
        http = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), http:
            responses = [await http.post("/counts", json=dated)]
            await client.record_count(1, {"杯": 7})
            responses.append(await http.post("/counts/1/apply", json=dated))
            responses.append(await http.put("/levels/杯", json=setting | dated))
            steps = [{"op": "set_on_hand", "sku": "杯"} | setting]
            key = {"Idempotency-Key": "count"}
            responses.append(await http.post("/execute", json={"ops": steps} | dated, headers=key))
    for response in responses:
        assert "occurred_at" in response.headers.get("Distinv-Warning", ""), response.text


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
async def test_outage_after_the_command_does_not_hold_up_its_call(
    anyio_backend, caplog, monkeypatch
):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        count = await client.open_count()
        await client.record_count(count, TWENTY)
        leader = await cluster.leader()
        query = backend_of(client).query

        async def query_in_outage(prepared):
            if leader.running:
                await cluster.crash(leader)
            return await query(prepared)

        monkeypatch.setattr(backend_of(client), "query", query_in_outage)
        with anyio.fail_after(0.5):  # The clock is virtual.
            await client.apply_count(count, occurred_at=count.created_at - timedelta(hours=1))
    assert "occurred_at on apply_count" in caplog.text
