"""The page of this release, while the servers still run the protocol of 3.0."""

from functools import partial

import anyio
import pytest
from support.web.asgi_shop import COUNT, running_page
from support.web.tab import Tab

from distinv.runtime import startup
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

RELEASE_3_0 = (10, 11)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(monkeypatch):
    older = partial(startup.make_endpoint, speaks=RELEASE_3_0)
    monkeypatch.setattr(startup, "make_endpoint", older)
    async with MemoryCluster(1) as cluster, cluster.client() as opened:
        await opened.put_item("MUG")
        await opened.receive({"MUG": 10})
        await opened.open_count()
        yield opened


@pytest.fixture
async def tab(client):
    async with running_page(client, hosts=["localhost"], direct=True) as (app, _):
        opened = Tab(app)
        await opened.open(COUNT)
        yield opened


async def send(tab, form_name, **fields):
    form = tab.form(form_name)
    return await tab.post(form.address, **form.fields | fields)


async def test_one_less_keeps_the_time_and_the_device_of_a_line(client, tab):
    await send(tab, "scan", code="MUG", total="9")
    await anyio.sleep(60)  # This is virtual time.
    await client.purchase({"MUG": 3})
    form = tab.form("take-back")
    for _ in range(2):
        await tab.post(form.address, **form.fields)
        assert tab.status == 200
    (line,) = (await client.get_count(1)).lines
    assert (line.counted, line.variance) == (8, -2)
    assert "8 + 7 = 15" in await send(tab, "scan", code="MUG", total="7")


async def test_one_less_removes_a_line_with_its_last_unit(client, tab):
    await send(tab, "scan", code="MUG")
    assert "Line removed" in await send(tab, "take-back")
    assert not (await client.get_count(1)).lines
