"""The interfaces that show a second cluster of the same name, and those that stay green."""

import pytest
from support.polling import eventually

from distinv import Unavailable
from distinv.cli.cluster import status
from distinv.server.peers.namesakes import Namesakes
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.messages import ServerInfo

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def start_namesake(monkeypatch):
    """`tests/server/membership/test_namesakes.py` covers how a server finds one."""
    server = ServerInfo(7, "<drill>", ("10.0.0.7", 4747), "", 0, False)
    monkeypatch.setattr(Namesakes, "serving", lambda self: (server,))


@pytest.mark.slow
async def test_page_and_status_check_show_a_namesake(shop, monkeypatch):
    async def is_shown():
        return "own stock: &lt;drill&gt; at 10.0.0.7:4747" in await shop.text("/")

    assert not await is_shown()
    start_namesake(monkeypatch)
    await eventually(is_shown, every_s=1)
    with pytest.raises(Unavailable, match="can sell the same goods"):
        await status._check(shop.client, None)
    assert "ok" in await shop.text("/readyz")


async def test_server_with_a_namesake_is_healthy_but_not_ready(monkeypatch):
    metrics = ServerMetrics()
    async with MemoryCluster(1, plugins=[metrics]):
        await eventually(lambda: not metrics.why_not_ready())
        start_namesake(monkeypatch)
        await eventually(lambda: "another cluster" in metrics.why_not_ready())
        assert not metrics.why_not_healthy()
        (gauge,) = [each for each in metrics.collect() if each.name == "distinv_namesake"]
        assert gauge.samples[0].value == 1
