"""The manual's till over HTTP, through an outage, a count, a restore and the expiry of its keys."""

from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import anyio
import httpx
import pytest
from support.file_cluster import FileCluster, running
from support.web.asgi_caller import Caller

from distinv import new_key
from distinv._util import clock
from distinv.credentials import make_claims
from distinv.model import datetime_of
from distinv.runtime import driver
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.ledger_archive import archive_cluster
from distinv.runtime.maintenance.restore import restore
from distinv.web import make_app
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

EXAMPLE = Path(__file__).parents[3] / "examples/http_till.py"
KEY = new_key()


@pytest.fixture
def anyio_backend():
    return "asyncio"


class Clock:
    """The time of the servers and the till. A skip looks like a suspended machine."""

    def __init__(self, patch):
        self._skipped_us = 0
        calendar_us = driver.calendar_us
        slept_us = clock.slept_us
        patch.setattr(driver, "calendar_us", lambda: calendar_us() + self._skipped_us)
        patch.setattr(driver, "_CLOCK_US", 0)
        for module in driver, clock:
            patch.setattr(module, "slept_us", lambda: slept_us() + self._skipped_us)

    def skip(self, **duration):
        self._skipped_us += timedelta(**duration) // timedelta(microseconds=1)

    def now(self, _zone=None):
        return datetime_of(driver.calendar_us())


class HttpTill:
    """Runs the example that the manual describes."""

    def __init__(self, time):
        self.time = time
        self.sales = []
        self.app = None
        self.rights = ["read", "sell"]
        self._guide = {}
        exec(EXAMPLE.read_text("utf-8"), self._guide)
        self._guide["datetime"] = time

    def sell(self, **lines):
        self.time.skip(seconds=30)
        receipt = f"front-{len(self.sales)}"
        for sku, quantity in lines.items():
            sale = SimpleNamespace(
                key=f"{receipt}:{sku}",
                receipt=receipt,
                sku=sku,
                quantity=quantity,
                location="main",
                time=self.time.now(),
                is_void=False,
                booked_in=None,
                problem=None,
            )
            self.sales.append(sale)
        self.time.skip(seconds=30)

    def void(self, number):
        self.sales[number].is_void = True
        self.sales[number].booked_in = None

    def problems(self):
        return {sale.sku: sale.problem for sale in self.sales if sale.problem}

    async def send(self, *, loses_response=False):
        transport = httpx.MockTransport(partial(self._forward, loses_response=loses_response))
        with httpx.Client(base_url="http://localhost", transport=transport) as http:
            await anyio.to_thread.run_sync(self._guide["send_sales"], http, self.sales)

    def _forward(self, request, *, loses_response):
        call = partial(Caller(self.app, **request.headers), body=request.content)
        response = anyio.from_thread.run(call, request.method, request.url.raw_path.decode())
        if loses_response and request.method == "POST":
            raise httpx.ReadTimeout("no response")
        return httpx.Response(response.status, content=response.body)


@pytest.fixture
def till(monkeypatch):
    return HttpTill(Clock(monkeypatch))


@asynccontextmanager
async def web_server(cluster, till, timeout=60):
    credential = make_credential(KEY, make_claims("front", till.rights))
    async with cluster.client(None, key=credential, timeout=timeout) as client:
        till.app = make_app(client, needs_credential=False, hosts=["localhost"])
        yield


@asynccontextmanager
async def servers(directory, till):
    """Run a server and the HTTP API, and yield the client of the back office."""
    cluster = FileCluster(directory, 1, key=KEY)
    async with (
        running(cluster.server(1)),
        web_server(cluster, till),
        cluster.client("office", key=KEY, timeout=60) as office,
    ):
        yield office


async def stock(office):
    return {level.sku: level.on_hand - level.shortfall async for level in office.iter_levels()}


async def units_sold(office):
    return -sum([entry.delta async for entry in office.iter_ledger() if entry.kind == "ship"])


async def count_mugs(office, quantity, time):
    count = await office.open_count()
    await office.record_count(count, {"MUG": quantity}, occurred_at=time)
    await office.apply_count(count)


@pytest.mark.parametrize("days_until_restore", [0, 9])
async def test_till_books_each_sale_once_through_an_outage_a_count_and_a_restore(
    till, tmp_path, days_until_restore
):
    async with servers(tmp_path / "old", till) as office:
        await office.put_item("MUG")
        await office.receive({"MUG": 2})  # The shelf has 20.
        till.sell(MUG=7)
        with pytest.raises(httpx.ReadTimeout):
            await till.send(loses_response=True)
        assert await stock(office) == {"MUG": -5}
    back_up(tmp_path / "old/node-1", tmp_path / "backup")

    async with web_server(FileCluster(tmp_path), till, timeout=0.05):  # No server is running.
        till.sell(BAG=1, MUG=3)
        counted_at = till.time.now()
        till.sell(MUG=4)
        with pytest.raises(httpx.HTTPStatusError, match="503"):
            await till.send()

    async with servers(tmp_path / "old", till) as office:
        await count_mugs(office, 10, counted_at)
        await till.send()
        assert await stock(office) == {"MUG": 6}
        assert "no item 'BAG'" in till.problems()["BAG"]
        await office.put_item("BAG")
        await till.send()
        assert await stock(office) == {"BAG": -1, "MUG": 6}
        assert await units_sold(office) == 15

    restore(tmp_path / "backup", tmp_path / "new/node-1")
    async with servers(tmp_path / "new", till) as office:
        await office.limits(keys_kept_us=7 * 86_400_000_000, confirmed=True)
        till.time.skip(days=days_until_restore)
        await office.put_item("BAG")
        has_key = await office.resolve(till.sales[0].key) is not None
        assert has_key == (days_until_restore == 0)
        await till.send()
        assert await stock(office) == {"BAG": -1, "MUG": -12}
        await count_mugs(office, 10, counted_at)
        assert await stock(office) == {"BAG": -1, "MUG": 6}
        assert await units_sold(office) == 15
        assert till.problems() == {}


@pytest.mark.parametrize("days", [0, 9])
async def test_till_books_returns_and_voids_once_through_a_count_and_a_restore(
    till, tmp_path, days
):
    till.rights += ["receive", "count"]
    async with servers(tmp_path / "old", till) as office:
        await office.put_item("MUG")
        await office.receive({"MUG": 10})
        till.sell(MUG=30)
        till.sell(MUG=3)
        till.sell(MUG=-1)
        await till.send()
        assert await stock(office) == {"MUG": -22}
        await count_mugs(office, 8, till.time.now())
    back_up(tmp_path / "old/node-1", tmp_path / "backup")
    restore(tmp_path / "backup", tmp_path / "new/node-1")

    till.sell(MUG=-2)
    till.sell(MUG=-50)
    till.sell(MUG=4)
    for folder in "old", "new":
        async with servers(tmp_path / folder, till) as office:
            till.time.skip(days=days)
            for _ in range(2):  # As if the responses were lost.
                for mistake in 0, 4, 5:
                    till.void(mistake)
                await till.send()
                assert till.problems() == {}
                assert await stock(office) == {"MUG": 10}
            causes = [entry.breakdown async for entry in office.iter_ledger()]
            assert sum(cause.get("sold", 0) for cause in causes) == -3
            assert sum(cause.get("returned", 0) for cause in causes) == 3


async def test_till_without_further_rights_voids_a_sale_but_shows_a_return(till, tmp_path):
    async with servers(tmp_path, till) as office:
        await office.put_item("MUG")
        await office.receive({"MUG": 10})
        till.sell(MUG=-1)
        till.sell(MUG=3)
        till.void(1)
        await till.send()
        assert await stock(office) == {"MUG": 10}
        assert "receive" in till.problems()["MUG"]


async def test_till_does_not_repeat_a_sale_that_may_be_archived(till, tmp_path):
    async with servers(tmp_path, till) as office:
        await office.put_item("MUG")
        till.sell(MUG=7)
        with pytest.raises(httpx.ReadTimeout):
            await till.send(loses_response=True)
        till.time.skip(days=40)
        delivery = await office.receive({"MUG": 10})
        await archive_cluster(office, delivery.seq, tmp_path / "archive")
        till.sell(MUG=1)
        await till.send()
        assert await stock(office) == {"MUG": 2}
        assert "archived" in till.problems()["MUG"]
