"""Imports and their undos do not wait for the servers row by row."""

from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import pytest
from attrs import evolve

from distinv import calls, config
from tests.support.round_trips import DistantCluster, check_growth

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.slow,
    pytest.mark.sampled,
    pytest.mark.usefixtures("current_files"),
]

SKUS = [f"S{number:03}" for number in range(300)]
EARLIER = (datetime.now(UTC) - timedelta(hours=2)).isoformat(timespec="seconds")
SALES = "reference,sku,quantity", "M-{number},{sku},2"
CANCELLED = "reference,sku,quantity,status", "M-{number},{sku},2,cancelled"
RETURNED = "reference,sku,quantity,returned_quantity", "M-{number},{sku},2,1"
DATED = "reference,sku,quantity,occurred_at", "M-{number},{sku},2," + EARLIER


@asynccontextmanager
async def open_shop(*, is_old=False, **settings):
    async with DistantCluster(**settings) as cluster, cluster.client() as shop:
        await shop.execute([calls.put_item(sku, barcodes=[f"code-{sku}"]) for sku in SKUS])
        for _ in range(30 if is_old else 1):
            await shop.receive(dict.fromkeys(SKUS, 100))
        yield cluster, shop


def write(folder, form, size):
    heading, line = form
    lines = [line.format(number=number, sku=SKUS[number % len(SKUS)]) for number in range(size)]
    path = folder / "file.csv"
    path.write_text("\n".join([heading, *lines, ""]))
    return path


@pytest.mark.parametrize("is_old", [False, True], ids=["young", "old"])
@pytest.mark.parametrize(
    ("is_booked", "form"),
    [
        pytest.param(False, SALES, id="new"),
        pytest.param(False, DATED, id="dated"),
        pytest.param(False, CANCELLED, id="never-sold"),
        pytest.param(False, RETURNED, id="sold-and-returned"),
        pytest.param(True, SALES, id="booked"),
        pytest.param(True, CANCELLED, id="cancelled"),
        pytest.param(True, RETURNED, id="returned"),
    ],
)
async def test_order_file_with_its_preview(tmp_path, is_old, is_booked, form):
    async def cost_at(size):
        async with open_shop(is_old=is_old) as (cluster, shop):
            if is_booked:
                await shop.import_file(write(tmp_path, SALES, size), kind="orders")
            with cluster.measure() as cost:
                report = await shop.import_file(write(tmp_path, form, size), kind="orders")
        assert not report.errors
        return cost

    await check_growth(cost_at, (200, 400), trips=0.15)


async def test_cancellations_of_unsold_orders_share_their_look_at_the_levels(tmp_path):
    async def cost_at(size):
        async with open_shop() as (cluster, shop):
            with cluster.measure() as cost:
                await shop.import_file(write(tmp_path, CANCELLED, size), kind="orders")
        return cost

    await check_growth(cost_at, (200, 600), trips=0.03)


@pytest.mark.parametrize("size", [180, 280])
@pytest.mark.parametrize(
    "form",
    [
        pytest.param(("sku,quantity", "{sku},2"), id="plain"),
        pytest.param(("sku,quantity", "code-{sku},2"), id="barcodes"),
        pytest.param(("sku,quantity,occurred_at", "{sku},2," + EARLIER), id="dated"),
        pytest.param(("sku,quantity,date", "{sku},2," + EARLIER), id="earliest-date"),
    ],
)
async def test_delivery_note(tmp_path, form, size):
    async with open_shop() as (cluster, shop):
        with cluster.measure() as cost:
            report = await shop.import_file(write(tmp_path, form, size), kind="receive")
    assert report.applied == size
    assert cost.trips <= 25  # Up to 10 of them look for counts and overwrites in the span.


@pytest.mark.parametrize(
    ("kind", "form"),
    [
        ("items", ("sku,name", "{sku},Item {number}")),
        ("set", ("sku,quantity", "{sku},7")),
        ("orders", SALES),
    ],
)
async def test_import_and_undo(tmp_path, kind, form):
    async def cost_at(size):
        async with open_shop() as (cluster, shop):
            with cluster.measure() as cost:
                report = await shop.import_file(write(tmp_path, form, size), kind=kind)
                await shop.undo_import(report.import_id)
        assert report.applied == size
        return cost

    await check_growth(cost_at, (50, 200), trips=0.15)


async def test_report_with_corrections_of_earlier_deliveries(tmp_path):
    async def cost_at(size):
        async with open_shop() as (cluster, shop):
            deliveries = [await shop.receive({SKUS[0]: 2}) for _ in range(size)]
            for delivery in deliveries:
                await shop.reverse(delivery, reason="correction")
            with cluster.measure() as cost:
                await shop.export(tmp_path / "out.csv", what="report", since=deliveries[-1].seq)
        return cost

    await check_growth(cost_at, (30, 130), trips=0.15)


async def test_order_file_stays_within_limits_below_a_window(tmp_path):
    lan = config.lan()
    small = evolve(lan, limits=evolve(lan.limits, pending_commands=8, pending_reads=8))
    async with open_shop(config=small) as (_, shop):
        for form in (SALES, RETURNED):
            report = await shop.import_file(write(tmp_path, form, 60), kind="orders")
            assert report.applied == 60
