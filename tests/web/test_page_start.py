"""The live page directly after a start, while the stock is still being loaded."""

from __future__ import annotations

import pytest
from asgi_caller import Caller

from distinv import LiveStock
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock()


@pytest.mark.parametrize(("is_up", "status"), [(True, 200), (False, 503)])
async def test_first_request_waits_for_the_stock(is_up, status):
    async with MemoryCluster(1) as cluster:
        if not is_up:
            await cluster.crash(*cluster.servers)
        async with cluster.client() as client, LiveStock(client) as stock:
            assert (await Caller(make_app(client, stock=stock))("GET", "/")).status == status
