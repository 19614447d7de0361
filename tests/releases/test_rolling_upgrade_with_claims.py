"""A shop upgrades its servers from 0.7.0, and then its till, which has open claims throughout."""

from __future__ import annotations

import json
import sys
from collections import Counter, defaultdict
from contextlib import asynccontextmanager
from pathlib import Path

import anyio
import pytest
from anyio.streams.buffered import BufferedByteReceiveStream
from released import RELEASES, extract
from support.polling import eventually
from support.upgradable_servers import TIMEOUT_S, TODAY, UpgradableServers

from distinv.runtime.maintenance.verification import verify
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = [pytest.mark.slow, pytest.mark.anyio]

SCRIPT = Path(__file__).with_name("any_release_till.py")
BOOKING_TIMEOUT_S = 420
"""On a slow machine, a claim gets a minute old. A till of 0.7.0 then waits until it is five."""


@asynccontextmanager
async def till_process(source, servers, folder):
    """Yield a function that calls a function of `any_release_till`, with the given distinv."""
    addresses = [server.place.bind for server in servers.servers]
    command = [sys.executable, SCRIPT, servers.cluster, *addresses]
    environment = {"PYTHONPATH": str(source)}
    process = await anyio.open_process(command, env=environment, cwd=folder, stderr=None)
    output = BufferedByteReceiveStream(process.stdout)

    async def till(*call):
        await process.stdin.send(json.dumps(call).encode() + b"\n")
        with anyio.fail_after(TIMEOUT_S):
            return json.loads(await output.receive_until(b"\n", 1 << 20))

    async with process:
        assert Path(await till("source")).parents[1] == source
        yield till
    assert process.returncode == 0


class Tally:
    """Sells and delivers, and compares the inventory with its own sums."""

    def __init__(self, servers, client):
        self.servers = servers
        self.client = client
        self.delivered = Counter()
        self.sold = Counter()
        self.receipts = {}

    async def deliver(self, **lines):
        await self.client.receive(lines)
        self.delivered.update(lines)

    async def sell(self, till, **lines):
        reference = await till("sell", len(self.receipts) + 1, lines)
        self.receipts[reference] = Counter(lines)
        self.sold.update(lines)

    async def check(self, till, *, protocol, claimed=(), short=()):
        claimed = Counter(claimed)
        short = Counter(short)
        assert claimed + short == self.sold - self.delivered

        async def has_booked_the_rest():
            return await till("sync") == claimed

        await eventually(has_booked_the_rest, BOOKING_TIMEOUT_S, every_s=0.2)
        on_hand = self.delivered - self.sold
        for sku in self.sold:
            level = await self.client.level(sku)
            assert level.on_hand == level.available == on_hand[sku], level
            assert level.waiting == claimed[sku], level
            assert level.shortfall == short[sku], level
        assert await self._booked_or_claimed() == self.receipts
        await self._check_servers(protocol)

    async def _booked_or_claimed(self):
        units = defaultdict(Counter)
        async for entry in self.client.iter_ledger():
            if entry.kind not in ("receive", "shortfall"):
                units[entry.reference][entry.sku] -= entry.delta
        async for claim in self.client.iter_reservations("waiting"):
            for line in claim.lines:
                units[claim.reference][line.sku] += line.quantity
        return units

    async def _check_servers(self, protocol):
        statuses = await self.servers.wait_converged(TIMEOUT_S)
        assert len(statuses) == 3
        assert len({(status.digest, status.state_digest) for status in statuses}) == 1
        assert await self.protocols() == {protocol}
        for server in self.servers.servers:
            verified = await anyio.to_thread.run_sync(verify, server.data_dir)
            assert verified.problems == ()
            assert verified.seq >= statuses[0].seq

    async def protocols(self):
        return {status.protocol for status in await self.client.status()}


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_each_sold_unit_is_booked_once_through_a_rolling_upgrade(tmp_path_factory, tmp_path):
    release = extract(RELEASES[7], tmp_path_factory)
    async with UpgradableServers(release) as servers, servers.client(timeout=TIMEOUT_S) as client:
        first, second, third = servers.servers
        tally = Tally(servers, client)
        for sku in "TEA", "MUG", "BAG":
            await client.put_item(sku)
        await tally.deliver(TEA=50, MUG=2)  # Tea never runs out.

        async def upgrade_while_selling(server, till):
            await client.transfer_leadership(server.name)
            await tally.sell(till, TEA=1, MUG=2)  # The till books this while its leader stops.
            assert await server.stop(TIMEOUT_S) == 0
            await tally.sell(till, TEA=2)
            await tally.sell(till, MUG=1, BAG=1)
            await servers.start_upgraded(server)

        async def has_new_protocol():
            await client.put_item("TEA")  # Only a command moves the cluster.
            return await tally.protocols() == {NEWEST_PROTOCOL}

        async with till_process(release, servers, tmp_path) as till:
            await tally.sell(till, TEA=1, MUG=5)
            await tally.sell(till, MUG=4, BAG=2)
            await tally.check(till, protocol=7, claimed={"MUG": 7, "BAG": 2})

            await upgrade_while_selling(first, till)
            await tally.check(till, protocol=7, claimed={"MUG": 10, "BAG": 3})

            # A partial delivery, under an upgraded leader with two old followers.
            await client.transfer_leadership(first.name)
            await tally.deliver(MUG=4)
            await tally.check(till, protocol=7, claimed={"MUG": 6, "BAG": 3})

            await upgrade_while_selling(second, till)
            await tally.check(till, protocol=7, claimed={"MUG": 9, "BAG": 4})

            await upgrade_while_selling(third, till)
            await eventually(has_new_protocol, TIMEOUT_S, every_s=0.2)
            await tally.sell(till, TEA=1, MUG=2)
            await tally.check(till, protocol=NEWEST_PROTOCOL, claimed={"MUG": 14, "BAG": 5})

            await tally.deliver(MUG=6, BAG=1)
            await tally.check(till, protocol=NEWEST_PROTOCOL, claimed={"MUG": 8, "BAG": 4})

        async with till_process(TODAY, servers, tmp_path) as till:
            await tally.check(till, protocol=NEWEST_PROTOCOL, short={"MUG": 8, "BAG": 4})

            await tally.sell(till, TEA=2)
            await tally.sell(till, TEA=1, MUG=3, BAG=1)
            await tally.check(till, protocol=NEWEST_PROTOCOL, short={"MUG": 11, "BAG": 5})

            await tally.deliver(MUG=11, BAG=8)
            await tally.check(till, protocol=NEWEST_PROTOCOL)

        assert {claim.state async for claim in client.iter_reservations()} == {"fulfilled"}
        assert [level async for level in client.iter_shortfalls()] == []
