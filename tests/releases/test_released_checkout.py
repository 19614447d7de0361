"""Today's checkout beside real workers of release 0.7.0, and on its real servers."""

from __future__ import annotations

import json
import sys
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from itertools import product
from pathlib import Path

import anyio
import pytest
from anyio.streams.buffered import BufferedByteReceiveStream
from released import RELEASES, extract

import distinv
from distinv import Line
from distinv.testing.processes import ServerProcesses

pytestmark = [pytest.mark.slow, pytest.mark.anyio]

SCRIPT = Path(__file__).with_name("any_release_checkout.py")
TODAY = Path(distinv.__file__).parents[1]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def worker(servers, source):
    command = [sys.executable, SCRIPT, servers.cluster, str(servers.servers[0].place.bind)]
    process = await anyio.open_process(command, env={"PYTHONPATH": str(source)}, stderr=None)
    output = BufferedByteReceiveStream(process.stdout)

    async def work(*call):
        await process.stdin.send(json.dumps(call).encode() + b"\n")
        with anyio.fail_after(120):
            return json.loads(await output.receive_until(b"\n", 1 << 20))

    async with process:
        yield work


def parcel(*line):
    return datetime.now(UTC).isoformat(), *line


async def stock(client, sku):
    """Return the net stock and the open units at both locations."""
    levels = await client.levels([(sku, "main"), (sku, "north")])
    return [(level.on_hand - level.shortfall, level.committed + level.waiting) for level in levels]


async def hand_over_an_order(client, sku, first, second, third):
    """Let three workers continue a pre-order, and each repeat the step of the one before."""
    lines = {sku: 4}
    await client.put_item(sku)
    await client.receive({sku: 1})
    await first("reserve", sku, lines)
    parcels = [parcel(sku, 1, "main")]
    await first("ship", sku, {sku: 1})
    await client.receive([Line(sku, 5, "main"), Line(sku, 5, "north")])
    parcels.append(parcel(sku, 1, "north"))
    for work in second, third:
        assert await work("placed", sku, lines, parcels) == []
        assert await stock(client, sku) == [(5, 2), (4, 0)]
    parcels.append(parcel(sku, 2, "north"))
    for work in third, first:
        assert await work("shipped", sku, lines, parcels) == []
        assert await stock(client, sku) == [(5, 0), (2, 0)]


@pytest.mark.parametrize("is_upgraded", [False, True])
async def test_workers_of_both_releases_share_a_shop(tmp_path_factory, is_upgraded):
    release = extract(RELEASES[7], tmp_path_factory)

    class Servers(ServerProcesses):
        async def _launch(self):
            for server in self.servers:
                server._env = server._env | {"PYTHONPATH": str(TODAY if is_upgraded else release)}
            await super()._launch()

    async with (
        Servers(1, program=("-P", "-m", "distinv")) as servers,
        servers.client(timeout=60) as client,
        worker(servers, release) as old,
        worker(servers, TODAY) as new,
    ):
        await client.put_location("north", sellable=True)
        for number, workers in enumerate(product([old, new], repeat=3)):
            await hand_over_an_order(client, f"ITEM-{number}", *workers)

        await client.put_item("RARE")
        parcels = [parcel("RARE", 2, "north"), parcel("ITEM-0", 1, "main")]
        report = "shipped", "short", {"RARE": 2, "ITEM-0": 1}, parcels
        for work in new, old:
            assert await work(*report) == ([] if is_upgraded else ["InsufficientStock"])
            assert await stock(client, "ITEM-0") == [(4, 0), (2, 0)]
        await client.receive({"RARE": 5}, location="north")
        for work in new, old:
            assert await work(*report) == []
            assert await stock(client, "RARE") == [(0, 0), (3, 0)]

        (sale,) = await client.ledger(sku="RARE", reference="checkout:web:short")
        await client.reverse(sale.seq, reason="correction")
        for work in old, new:
            assert await work(*report) == ["ReservationClosed"]
