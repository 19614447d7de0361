"""A command that was applied returns its result, however large that is."""

import pytest

from distinv import InventoryStore, Limits, calls
from distinv.testing import MemoryCluster, jumping_clock


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def test_store_returns_reservations_and_stocktakes_beyond_the_result_limit():
    lines = {f"{number:064}": 3 for number in range(10)}
    with InventoryStore(limits=Limits(session_results_bytes=500)) as store:
        store.execute([*map(calls.put_item, lines), calls.receive(lines)])
        order = store.commit(store.reserve(lines))
        for _ in range(2):
            parcel = store.fulfill(order, dict.fromkeys(lines, 1), idempotency_key="parcel")
            assert [line.quantity for line in parcel.fulfilled] == [1] * 10
        assert len(store.record_count(store.open_count(), lines)) == 10


@pytest.mark.slow
@pytest.mark.anyio
async def test_cluster_confirms_a_parcel_whose_result_exceeds_a_megabyte():
    lines, place = {f"{number:064}": 3 for number in range(4_200)}, "x" * 64
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.execute([calls.put_location(place), *map(calls.put_item, lines)])
        await client.receive(lines, location=place)
        order = await client.reserve(lines, location=place, commit=True)
        assert len((await client.fulfill(order, dict.fromkeys(lines, 1))).fulfilled) == len(lines)
