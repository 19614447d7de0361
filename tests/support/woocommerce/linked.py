"""A cluster, a fake web shop and their link, in one event loop with virtual time."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import patch

import anyio
import httpx
from attrs import define, evolve

from distinv import InventoryClient, LiveStock, config
from distinv.config import SECOND
from distinv.runtime import driver
from distinv.testing import MemoryCluster
from distinv.woocommerce.api import Shop
from distinv.woocommerce.link import Link
from tests.support.woocommerce.fake import KEY, SECRET, URL, FakeShop


def now() -> datetime:
    return datetime.fromtimestamp(driver.calendar_us() / SECOND, UTC)


@define
class Linked:
    cluster: MemoryCluster
    till: InventoryClient
    client: InventoryClient
    stock: LiveStock
    web: FakeShop
    shop: Shop
    folder: Path
    start: datetime
    interval: float = 5

    def link(self) -> Link:
        """Return a link as a new process would have it."""
        return Link(self.shop, self.client, self.stock, self.folder, self.interval)

    async def confirmed(self, source: str | None = None, location: str = "") -> Link:
        link = self.link()
        preview = await link.preview(source, location, self.start)
        await link.confirm(preview.confirmation)
        return link

    @asynccontextmanager
    async def running(self, link: Link) -> AsyncIterator[Link]:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(link.run)
            await anyio.sleep(2 * self.interval)
            yield link
            tasks.cancel_scope.cancel()


def _slow_heartbeats() -> config.Config:
    """Heartbeats would otherwise take most of the processor time of a simulated day."""
    found = config.test()
    timing = evolve(
        found.timing,
        heartbeat_us=SECOND,
        suspect_floor_us=3 * SECOND,
        suspect_ceiling_us=4 * SECOND,
        probe_after_us=2 * SECOND,
        autopilot_us=10 * SECOND,
        tick_us=SECOND,
        watchdog_us=5 * SECOND,
        quorum_us=6 * SECOND,
    )
    return evolve(found, timing=timing)


@asynccontextmanager
async def linked(folder: Path, servers: int = 1) -> AsyncIterator[Linked]:
    start = datetime.now(UTC) - timedelta(seconds=2)
    web = FakeShop(now)
    key_file = folder / "key"
    key_file.write_text(f"{KEY}\n{SECRET}\n")
    async with (
        MemoryCluster(servers, config=_slow_heartbeats()) as cluster,
        cluster.client(timeout=60) as till,
        cluster.client("link") as client,
        LiveStock(client) as stock,
        Shop(URL, key_file, transport=httpx.ASGITransport(web)) as shop,
    ):
        await anyio.sleep(1 - now().microsecond / SECOND)  # The shop's dates have whole seconds.
        with patch("distinv.api.backend.time_ns", lambda: driver.calendar_us() * 1000):
            yield Linked(cluster, till, client, stock, web, shop, folder, start)
