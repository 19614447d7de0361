"""`undo_import` on a cluster whose tills keep selling, with two operators and a leader crash."""

from collections import Counter
from contextlib import suppress
from pathlib import Path

import anyio
import pytest

from distinv import InsufficientStock, InventoryClient
from distinv.files.booking.undo import undo
from distinv.testing import MemoryCluster

pytestmark = pytest.mark.anyio

SKUS = "ABCDEF"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"  # A jumping clock would stand still, because the tills are never idle.


@pytest.mark.slow
async def test_each_unit_is_sold_or_taken_back_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(undo, "BATCH_ROWS", 1)
    file = tmp_path / "wrong.csv"
    file.write_text("sku,quantity\n" + "".join([f"{sku},40\n" for sku in SKUS]))
    sold: Counter[str] = Counter()
    done = anyio.Event()

    async def sell(till: InventoryClient, sku: str) -> None:
        while not done.is_set():
            with suppress(InsufficientStock):
                await till.ship({sku: 1}, timeout=60)
                sold[sku] += 1

    async with (
        MemoryCluster() as cluster,
        cluster.client() as till,
        cluster.client("first") as first,
        cluster.client("second") as second,
        anyio.create_task_group() as tills,
    ):
        for sku in SKUS:
            await first.put_item(sku)
        await second.receive(dict.fromkeys("ACE", 100_000))  # The other levels will run out.
        wrong = (await first.import_file(file, kind="receive")).import_id
        for sku in SKUS:
            await till.ship({sku: 1})
            sold[sku] += 1
            tills.start_soon(sell, till, sku)
        reference = f"undo import {wrong}"
        async with anyio.create_task_group() as operators:
            operators.start_soon(first.undo_import, wrong)
            operators.start_soon(second.undo_import, wrong)
            while not await till.ledger(reference=reference):
                pass
            await cluster.crash(await cluster.leader())
        done.set()
        report = await first.undo_import(wrong)
        taken: Counter[str] = Counter()
        for entry in await first.ledger(reference=reference, limit=1_000):
            assert entry.delta < 0
            taken[entry.sku] -= entry.delta
        assert report.changes == ()
        assert [taken[sku] for sku in "ACE"] == [40, 40, 40]
        assert [taken[sku] + sold[sku] for sku in "BDF"] == [40, 40, 40]
        assert {each.sku: -each.quantity for each in report.remaining} == {
            sku: sold[sku] for sku in "BDF"
        }
