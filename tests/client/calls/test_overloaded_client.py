"""A caller that retries immediately after `Overloaded` must not block the event loop."""

import anyio
import pytest
from attrs import evolve
from support.client.client_shop import GatedNetwork

from distinv.client import backend
from distinv.client.client import InventoryClient
from distinv.errors import Overloaded
from distinv.model import Progress

pytestmark = pytest.mark.anyio

READS = 3
TRIES_MAX = 1_000_000


def _small_client(shop: GatedNetwork) -> InventoryClient:
    limits = evolve(shop.config.limits, pending_reads=READS, pending_commands=READS)
    return shop.client(config=evolve(shop.config, limits=limits))


@pytest.fixture(autouse=True)
def _no_endless_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a retry loop that never yields fail, instead of hanging the test."""
    monotonic_us, tries = backend.monotonic_us, iter(range(TRIES_MAX))

    def counted() -> int:
        next(tries)
        return monotonic_us()

    monkeypatch.setattr(backend, "monotonic_us", counted)


async def test_watch_waits_while_client_is_overloaded() -> None:
    """If the watch retried without yielding, no other call could ever complete."""
    shop = GatedNetwork()
    shop.config = evolve(shop.config, timing=evolve(shop.config.timing, watch_long_poll_us=50_000))
    async with shop.server(), _small_client(shop) as inventory:
        await inventory.put_item("a")
        changes = inventory.watch()
        await anext(changes)
        shop.gate.closed = True
        async with anyio.create_task_group() as group:
            for _ in range(READS):
                group.start_soon(inventory.level, "a")
            await anyio.wait_all_tasks_blocked()
            with anyio.move_on_after(0.01) as scope:
                await anext(changes)
            assert scope.cancelled_caught, "the watch must wait while the client is full"
            shop.gate.closed = False
        assert isinstance(await anext(changes), Progress)


@pytest.mark.slow
async def test_immediate_retries_let_other_calls_complete() -> None:
    shop = GatedNetwork()
    async with shop.server(), _small_client(shop) as inventory:
        await inventory.put_item("a")
        rejections = 0
        shop.gate.closed = True
        async with anyio.create_task_group() as group:
            for _ in range(READS):
                group.start_soon(inventory.receive, {"a": 1})
            await anyio.wait_all_tasks_blocked()
            shop.gate.closed = False
            done = False
            while not done:
                try:
                    await inventory.receive({"a": 1})
                    done = True
                except Overloaded:
                    rejections += 1
        assert (await inventory.level("a")).on_hand == READS + 1
        assert rejections > 0
