"""A form that is sent again after an outage has the time of its first attempt."""

from __future__ import annotations

from datetime import timedelta

import anyio
import pytest
from support.web.asgi_shop import MUG, running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.parametrize(("form", "shelf"), [("count", 4), ("receive", 17)])
async def test_resent_form_stays_before_what_happened_in_the_outage(form, shelf):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        later = (await client.receive({"MUG": 10})).at + timedelta(minutes=2)
        async with running_page(client) as (app, _):
            tab = Tab(app)
            await tab.open("/ui/scan")  # This view tells the page the cluster's virtual time.
            await tab.open(MUG)
            await cluster.crash(*cluster.servers)
            await anyio.sleep(30)
            await tab.form(form).submit(tab, quantity=7)
            assert tab.status >= 500
            await cluster.start(*cluster.servers)
            await anyio.sleep(600)
            if form == "count":
                await client.purchase({"MUG": 3}, occurred_at=later)
            else:
                await client.set_on_hand("MUG", 17, reason="count", force=True, occurred_at=later)
            await tab.form(form).submit(tab)
            assert tab.status == 200
        assert (await client.level("MUG")).on_hand == shelf
