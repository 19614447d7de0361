"""Overlapping imports of orders, with real clients."""

from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import anyio
import pytest
from partitioned_shop import ORDER, SOLD, UNSOLD, A, B, C, before, client_of, stock, stocked
from support.files.reports import awaited_report
from support.overwrites import send_overwrite

from distinv import AnswerNeeded, InvalidRequest
from distinv.inventory.protocol.commands import Fulfill

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.parametrize("anyio_backend", ["asyncio"]),
    pytest.mark.usefixtures("paid_at_till"),
]


def export(path: Path, status: str = "paid", more: str = "") -> Path:
    rows = "".join([f"1,{sku},{quantity},{status}\n" for sku, quantity in ORDER.items()])
    path.write_text(f"reference,sku,quantity,status\n{rows}{more}")
    return path


@pytest.mark.slow
async def test_overlapping_imports_at_once_sell_each_order_once(tmp_path: Path) -> None:
    async with stocked() as (shop, clusters), client_of(clusters) as other:
        async with anyio.create_task_group() as tasks:
            for client, more in ((shop, f"2,{A},1,\n"), (other, f"2,{A},1,\n3,{B},1,\n")):
                path = export(tmp_path / f"{len(more)}.csv", more=more)
                tasks.start_soon(partial(client.import_file, path, kind="orders"))
        assert (await shop.import_file(path, kind="orders")).errors == ()
        assert await stock(shop) == [(8, 8), (7, 7), (7, 7)]


@pytest.mark.slow
async def test_older_export_does_not_sell_cancelled_orders(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        for status, asked in (("void", 0), ("void", 0), ("paid", 5)):
            more = f"2,{B},1,{status}\n3,{C},1,{status}\n"
            report = await awaited_report(
                shop.import_file(export(tmp_path / "a.csv", status, more), kind="orders")
            )
            assert (report.refused, await stock(shop)) == (asked, UNSOLD)


@pytest.mark.slow
async def test_half_sold_order_is_completed_and_can_be_cancelled(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        before(shop, C, Fulfill, lambda: 1 / 0)
        with pytest.raises(ExceptionGroup):
            await shop.import_file(export(tmp_path / "paid.csv"), kind="orders")
        path = tmp_path / "paid.csv"
        report = await shop.import_file(path, kind="orders", changed_orders="update")
        assert (report.replayed, await stock(shop)) == (3, SOLD)
        for applied in (3, 0):
            report = await shop.import_file(export(tmp_path / "void.csv", "void"), kind="orders")
            assert (report.applied, report.errors, await stock(shop)) == (applied, (), UNSOLD)


@pytest.mark.slow
async def test_reinstated_order_is_sold_again_once(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        for status, choice, asked, levels in (
            ("paid", None, 0, SOLD),
            ("void", None, 0, UNSOLD),
            ("paid", None, 3, UNSOLD),
            ("paid", "update", 0, SOLD),
            ("paid", None, 0, SOLD),
        ):
            path = export(tmp_path / "a.csv", status)
            report = await awaited_report(
                shop.import_file(path, kind="orders", changed_orders=choice)
            )
            assert (report.refused, await stock(shop)) == (asked, levels)


@pytest.mark.slow
async def test_note_of_an_adjustment_does_not_cancel_an_order(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        for change in (1, -1):
            await shop.adjust({B: change}, reference="1", note="order cancelled; import shop")
        report = await shop.import_file(export(tmp_path / "a.csv"), kind="orders")
        assert (report.errors, await stock(shop)) == ((), SOLD)


@pytest.mark.slow
async def test_undone_delivery_with_the_number_of_an_order_is_no_return(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        await shop.reverse(await shop.receive({B: 4}, reference="1"))
        found = [entry.breakdown async for entry in shop.iter_ledger(reference="1")]
        assert found == [{"received": 4}, {"received": -4}]
        for status, levels in (("paid", SOLD), ("paid", SOLD), ("void", UNSOLD)):
            report = await shop.import_file(export(tmp_path / "a.csv", status), kind="orders")
            assert (report.errors, await stock(shop)) == ((), levels)


@pytest.mark.slow
async def test_lines_that_may_be_in_the_stock_are_asked_about(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        await send_overwrite(shop, A, 10)
        await shop.set_on_hand(B, 10, force=True, reason="count")
        path = tmp_path / "a.csv"
        headings = "reference,sku,quantity,returned_quantity,occurred_at"
        path.write_text(f"{headings}\n1,{A},1,,2020-01-01T00:00Z\n1,{B},2,1,\n")
        options = {"came_back": {f"1: {B}": "yes"}}  # The opening stock was received by hand.
        for kind, side in ("figures_time", 0), ("moved", 1):
            with pytest.raises(AnswerNeeded) as asked:
                await shop.import_file(path, kind="orders", **options)
            (question,) = asked.value.questions
            assert question.kind == kind
            options = question.answers[side].added_to(options)
        assert (await shop.import_file(path, kind="orders", **options)).applied == 2
        assert [await shop.available(sku) for sku in (A, B)] == [10, 11]


@pytest.mark.slow
@pytest.mark.parametrize(("truth", "is_put_back"), [(0, True), (1, False)])
async def test_cancellation_after_a_count_is_asked_about_per_order(tmp_path, truth, is_put_back):
    async with stocked() as (shop, _):
        sold_at = datetime.now(UTC) - timedelta(hours=1)
        await shop.import_file(export(tmp_path / "a.csv"), kind="orders", occurred_at=sold_at)
        await shop.set_on_hand(A, 5, force=True, reason="count")
        path = export(tmp_path / "a.csv", "cancelled")
        with pytest.raises(InvalidRequest, match="cannot restock"):
            await shop.import_file(path, kind="orders", counted_cancellations="restock")
        (question,) = (await awaited_report(shop.import_file(path, kind="orders"))).questions
        # The opening stock was received by hand, and is dated after the sale.
        not_by_hand = {"came_back": {f"1: {sku}": "yes" for sku in ORDER}}
        for options in question.answers[truth].added_to(not_by_hand), {}:
            assert (await shop.import_file(path, kind="orders", **options)).errors == ()
            assert await shop.available(A) == 5 + is_put_back * ORDER[A]


@pytest.mark.slow
async def test_goods_that_were_put_back_by_hand_are_recorded_once(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        await shop.import_file(export(tmp_path / "a.csv"), kind="orders")
        await shop.receive({A: ORDER[A]})
        path = export(tmp_path / "a.csv", "returned")
        (question,) = (await awaited_report(shop.import_file(path, kind="orders"))).questions
        for options in question.answers[1].options, {}:
            assert (await shop.import_file(path, kind="orders", **options)).errors == ()
            assert await stock(shop) == UNSOLD


@pytest.mark.slow
async def test_unshipped_orders_stop_the_import_until_they_are_left_out(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        path = export(tmp_path / "orders.csv", "processing")
        (question,) = (await awaited_report(shop.import_file(path, kind="orders"))).questions
        options = {"kind": "orders", **question.answers[0].options}
        report = await shop.import_file(path, **options)
        assert (report.errors, report.without_effect, await stock(shop)) == ((), 3, UNSOLD)
        await shop.import_file(export(path, "completed"), **options)
        assert await stock(shop) == SOLD
