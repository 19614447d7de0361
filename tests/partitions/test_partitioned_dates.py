"""Stock at a date across partitions."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import anyio
import pytest
from partitioned_shop import ORDER, SKUS, A, B, in_real_time, stocked
from support.files.exports import without_time

from distinv import InvalidRequest, Line, PartitionedClient, UnknownLocation
from distinv.config import Config, Limits

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

FUTURE = datetime(2999, 1, 1, tzinfo=UTC)


async def all_rows(listing: Any, after: Any = None, **options: Any) -> list[Any]:
    rows: list[Any] = []
    while True:
        page = await listing(after=after, **options)
        rows += page
        if (after := page.next) is None:
            return rows


async def closing_time(shop: PartitionedClient) -> datetime:
    """Return a time that follows all commands so far, and precedes all later ones."""
    entries = await all_rows(shop.ledger)
    await anyio.sleep(0.01)
    return max(each.at for each in entries)


@pytest.mark.parametrize("scan_rows", [20_000, 30])
async def test_time_is_read_from_all_partitions(scan_rows: int) -> None:
    async with stocked(config=Config(limits=Limits(page_scan_rows=scan_rows))) as (shop, _):
        levels, entries = await all_rows(shop.list_levels), await all_rows(shop.ledger)
        at = await closing_time(shop)
        for _ in range(6):
            await shop.receive(ORDER)
        assert await all_rows(shop.list_levels, at=at, limit=3) == levels
        assert [each async for each in shop.iter_levels(at=at)] == levels
        assert await all_rows(shop.ledger, until=at) == entries
        assert (await shop.level(A, at=at)).on_hand == 10


async def test_cursor_pins_the_position_of_each_partition() -> None:
    async with stocked() as (shop, _):
        first = await shop.list_levels(at=FUTURE, limit=2)
        await shop.receive(dict.fromkeys(SKUS, 1))
        rest = await all_rows(shop.list_levels, first.next, at=FUTURE, limit=5)
        assert [(each.sku, each.on_hand) for each in (*first, *rest)] == [(s, 10) for s in SKUS]
        with pytest.raises(InvalidRequest, match="partitioned"):
            await shop.partition(A).list_levels(at=FUTURE, after=first.next)
        own = await shop.partition(A).list_levels(at=FUTURE, limit=1)
        with pytest.raises(InvalidRequest, match="cursor"):
            await shop.list_levels(at=FUTURE, after=own.next)


async def test_seq_needs_a_single_sku(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        seq = (await shop.level(B)).version
        await shop.ship({B: 1})
        assert (await shop.level(B, at=seq)).on_hand == 10
        assert [each.delta for each in await shop.ledger(sku=B, until=seq)] == [10]
        for read in (
            lambda: shop.list_levels(at=seq),
            lambda: shop.ledger(until=seq),
            lambda: shop.export(tmp_path / "stock.csv", at=seq),
        ):
            with pytest.raises(InvalidRequest, match=r"cannot be a seq.*pass a time"):
                await read()


async def test_deleted_location_is_listed_if_any_partition_had_stock_there() -> None:
    async with stocked() as (shop, _):
        await shop.put_location("fair")
        await shop.receive([Line(B, 4, "fair")])
        at = await closing_time(shop)
        await shop.ship([Line(B, 4, "fair")])
        await shop.delete_location("fair")
        listed = await all_rows(shop.list_levels, location="fair", at=at)
        assert [(each.sku, each.on_hand) for each in listed] == [(B, 4)]
        with pytest.raises(UnknownLocation):
            await shop.list_levels(location="typo", at=at)


@in_real_time
async def test_export_at_a_time_equals_the_export_of_that_time(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        then = await shop.export(tmp_path / "then.csv", for_excel=True)
        at = await closing_time(shop)
        await shop.ship(ORDER)
        later = await shop.export(tmp_path / "later.csv", for_excel=True, at=at)
        assert (later.rows, later.seq, later.digest) == (then.rows, then.seq, then.digest)
        assert without_time(tmp_path / "later.csv") == without_time(tmp_path / "then.csv")


async def test_shortfall_in_one_partition_adds_its_columns_to_all_rows(tmp_path: Path) -> None:
    path = tmp_path / "export.csv"
    async with stocked() as (shop, _):
        await shop.purchase({A: 13}, happened=True)
        assert (await shop.export(path)).digest == (await shop.digest()).value
        assert {f'"{A}","main",0,3', f'"{B}","main",10,0'} < set(without_time(path).splitlines())
        await shop.export(path, what="report")
        rows = path.read_text().splitlines()
        assert f'"{A}","","each",0,10,13,0,0,0,0,3,0,3' in rows
        assert f'"{B}","","each",0,10,0,0,0,0,0,0,10,0' in rows


async def test_report_covers_all_partitions(tmp_path: Path) -> None:
    path = tmp_path / "report.csv"
    async with stocked() as (shop, _):
        await shop.purchase(dict.fromkeys(SKUS, 3))
        until = await closing_time(shop)
        await shop.purchase({A: 1})
        await shop.export(path, what="report", until=until)
        rows = path.read_text().splitlines()[1:]
        assert rows == [f'"{sku}","","each",0,10,3,0,0,0,0,7' for sku in SKUS]
        with pytest.raises(InvalidRequest, match="must be times"):
            await shop.export(path, what="report", since=1)


async def test_report_takes_an_imported_cancellation_off_the_sales(tmp_path: Path) -> None:
    path = tmp_path / "orders.csv"
    async with stocked() as (shop, _):
        for status in "sold", "cancel":
            lines = "".join(f"O1,{sku},2,{status}\n" for sku in SKUS)
            path.write_text(f"reference,sku,quantity,status\n{lines}")
            imported = await shop.import_file(path, kind="orders", statuses={status: status})
            assert imported.applied
        await shop.export(tmp_path / "report.csv", what="report")
        rows = (tmp_path / "report.csv").read_text().splitlines()[1:]
        assert rows == [f'"{sku}","","each",0,10,0,0,0,0,0,10' for sku in SKUS]


async def test_imported_cancellation_has_the_time_of_its_sale(tmp_path: Path) -> None:
    path = tmp_path / "orders.csv"
    sold_at = datetime(2020, 3, 1, tzinfo=UTC)
    async with stocked() as (shop, _):

        async def rows_after_import(status: str) -> int:
            lines = "".join(f"O1,{sku},2,{status},{sold_at}\n" for sku in SKUS)
            path.write_text(f"reference,sku,quantity,status,occurred_at\n{lines}")
            imported = await shop.import_file(
                path,
                kind="orders",
                statuses={status: status},
                counted_cancellations="ignore",
                came_back={f"O1: {sku}": "yes" for sku in SKUS},
            )
            assert not imported.errors
            return (await shop.export(path, what="report", until=sold_at, dated_by="event")).rows

        assert await rows_after_import("sold") == len(SKUS)
        await shop.set_on_hand(A, 10, reason="count", force=True)  # The goods never left.
        for _ in range(2):
            assert await rows_after_import("cancel") == 0
            assert [await shop.available(sku) for sku in (A, B)] == [10, 10]


@pytest.mark.parametrize("steps", [["cancel"], ["sold", "cancel"]])
async def test_imported_cancellation_has_the_time_of_each_line(
    tmp_path: Path, steps: list[str]
) -> None:
    path = tmp_path / "orders.csv"
    march, april = datetime(2020, 3, 1, tzinfo=UTC), datetime(2020, 4, 1, tzinfo=UTC)
    async with stocked() as (shop, _):
        for first, second in [("sold", "sold"), *[(step, "cancel") for step in steps]]:
            lines = f"O1,{A},2,{first},{march}\nO1,{A},3,{second},{april}\n"
            path.write_text(f"reference,sku,quantity,status,occurred_at\n{lines}")
            statuses = {first: first, second: second}
            # The shop's first delivery was entered after these sales, but has other goods.
            came_back = {f"O1: {A}": "yes"}
            await shop.import_file(path, kind="orders", statuses=statuses, came_back=came_back)
        booked = [(entry.delta, entry.occurred_at) for entry in await shop.ledger(reference="O1")]
        assert sorted(booked) == [(-3, april), (-2, march), (2, march), (3, april)]


@pytest.mark.parametrize("reason", ["Damaged", "returned"])
async def test_reason_of_an_imported_return_leaves_its_sale(tmp_path: Path, reason: str) -> None:
    path = tmp_path / "orders.csv"
    lines = "".join(f"O1,{sku},5,2,{reason}\n" for sku in SKUS)
    path.write_text(f"reference,sku,quantity,returned_quantity,reason\n{lines}")
    async with stocked() as (shop, _):
        assert not (await shop.import_file(path, kind="orders")).errors
        await shop.export(path, what="report")
    rows = path.read_text().splitlines()[1:]
    assert rows == [f'"{sku}","","each",0,10,5,2,0,0,0,7' for sku in SKUS]
