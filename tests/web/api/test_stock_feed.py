"""`GET /sellable`, and the manual's stock feed against a real HTTP server."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import anyio
import httpx
import pytest
from support.web.served import served

from distinv import InventoryStore, calls
from distinv.api.watching import parse_token
from distinv.web import make_app

pytestmark = pytest.mark.anyio

MANUAL = Path(__file__).parents[3] / "docs/use/http.md"


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def test_sellable_route_takes_locations_and_a_safety_stock(call):
    await call("PUT", "/locations/back", {})
    await call("POST", "/receive", {"lines": {"MUG": 3}, "location": "back"})
    assert (await call("GET", "/sellable?sku=MUG&sku=PLATE")).json == {"MUG": 8, "PLATE": 1}
    assert (await call("GET", "/sellable?sku=MUG&location=back&keep=1")).json == {"MUG": 2}
    assert (await call("GET", "/sellable?sku=B&sku=MUG&sku=A")).json["skus"] == ["B", "A"]


class Stopped(Exception):
    pass


class Channel:
    """A sales channel that stops its feed once the cursor has reached `last_seq`."""

    def __init__(self):
        self.stock = {}
        self.saved = None
        self.last_seq = 0

    @property
    def cursor(self):
        return self.saved

    @cursor.setter
    def cursor(self, token):
        self.saved = token
        if token and parse_token(token).seq >= self.last_seq:
            raise Stopped


def run_feed(port, channel):
    section = MANUAL.read_text("utf-8").partition("## A stock feed")[2]
    guide = {}
    exec(section.partition("```python")[2].partition("```")[0], guide)
    url = f"http://127.0.0.1:{port}"
    with httpx.Client(base_url=url, trust_env=False, timeout=60) as http, suppress(Stopped):
        for _ in range(2):  # The first call may only discard the cursor.
            guide["follow"](http, channel)


@pytest.mark.slow
async def test_stock_feed_catches_up_after_each_restart(distinv_cluster):
    channel = Channel()
    expected = {f"SKU +&{number:020}": 0 for number in range(1_001)}
    async with (
        distinv_cluster.client("web") as client,
        served(make_app(client, hosts=("127.0.0.1",))) as port,
    ):

        async def check(*operations, **figures):
            channel.last_seq = (await client.execute(operations)).seq
            await anyio.to_thread.run_sync(run_feed, port, channel)
            expected.update(figures)
            assert channel.stock == expected

        await check(*map(calls.put_item, expected), calls.put_location("back", sellable=False))
        await check(calls.put_item("MUG"), calls.put_item("CUP"), MUG=0, CUP=0)
        await check(calls.receive({"MUG": 5, "CUP": 1}), MUG=5, CUP=1)
        await check(calls.receive({"MUG": 3}, location="back"), MUG=5)
        await check(calls.put_location("back", sellable=True), MUG=8)
        await check(calls.backorder({"MUG": 1}), MUG=7)
        await check(calls.ship({"MUG": 1, "CUP": 1}), calls.delete_item("CUP"), MUG=6, CUP=0)
        await check(calls.put_item("CUP"), calls.receive({"CUP": 2}), CUP=2)
        with InventoryStore() as other:  # A token of another history gets 410, like an old one.
            other.put_item("MUG")
            channel.saved = next(other.watch(after=0)).token
        await check(calls.ship({"MUG": 1, "CUP": 2}), calls.delete_item("CUP"), MUG=5, CUP=0)
