"""Streams share one watch, but each receives the same changes as a separate watch would."""

import json
from contextlib import aclosing
from random import Random

import anyio
import pytest

from distinv import Change, new_key
from distinv.api.json_values import as_json
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import watching
from distinv.web.operations import ParsedRequest
from distinv.web.requests import WatchQuery
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


async def open_stream(client, **query):
    response = await watching.watch(ParsedRequest(client, "", 0, None, None), WatchQuery(**query))
    return aclosing(response.body_iterator)


def events_in(part):
    return [json.loads(line[6:]) for line in part.splitlines() if line.startswith(b"data: ")]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.slow) for n in (1, 2))])
async def test_slow_or_reconnecting_readers_receive_every_change(seed):
    random, got = Random(seed), []

    async def read(prefix, pause_s):
        changes, token = [], "0"
        while not changes or changes[-1]["reference"] != "last":
            with anyio.move_on_after(random.uniform(0.1, 4)):
                async with await open_stream(client, prefix=prefix, after=token) as stream:
                    async for part in stream:
                        events = events_in(part)
                        token = events[-1]["token"]
                        changes += [event for event in events if "kind" in event]
                        await anyio.sleep(random.uniform(0, pause_s))
        got.append((prefix, changes))

    async with MemoryCluster() as shop, shop.client() as client:
        for sku in "AB":
            await client.put_item(sku)
            await client.set_reorder_point(sku, reorder_point=2)
        async with anyio.create_task_group() as group:
            for prefix in ("", "", "A", "B"):
                for pause_s in (0, 0.1, 2):
                    group.start_soon(read, prefix, pause_s)
            for number in range(40):
                lines = {random.choice("AB"): 3}
                await client.receive(lines)
                await (client.reserve(lines, ttl=1) if number % 7 == 6 else client.ship(lines))
                await anyio.sleep(random.uniform(0, 0.2))
                if number == 20:
                    await shop.crash(await shop.leader())
            await anyio.sleep(2)  # Let the reservations expire.
            await client.receive({"A": 9, "B": 9})
            await client.ship({"A": 1, "B": 1}, reference="last")
        for prefix, changes in got:
            alone = client.watch(prefix=prefix, after=0)
            expected = [await anext(alone) for _ in changes]
            assert changes == [
                json.loads(as_json(each)) for each in expected if isinstance(each, Change)
            ]


@pytest.mark.slow
async def test_revoking_a_credential_ends_all_streams_that_share_its_watch():
    key, last = new_key(), []
    credential = make_credential(key, make_claims("page", "read"))

    async def read():
        async with await open_stream(client) as stream:
            last.append(events_in([part async for part in stream][-1])[0]["code"])

    async with (
        MemoryCluster(1, key=key) as shop,
        shop.client() as boss,
        shop.client("page", key=credential) as client,
        anyio.create_task_group() as group,
    ):
        for _ in range(20):
            group.start_soon(read)
        await anyio.sleep(2.5)
        assert shop.servers[0].cluster._engine.queues()["watchers"] == 1
        await boss.revoke_credentials("page")
    assert last == ["permission_denied"] * 20
