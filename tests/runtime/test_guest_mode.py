"""Trio in guest mode on an asyncio loop, as a GUI program might use it."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import trio
from support.configs import config_of_its_own

from distinv import Cluster, InventoryClient
from distinv.errors import WrongEventLoop


async def _be_host(guest: Callable[[], Awaitable[None]]) -> None:
    """Run `guest` under trio, hosted by the running asyncio loop."""
    loop = asyncio.get_running_loop()
    done = loop.create_future()
    trio.lowlevel.start_guest_run(
        guest,
        run_sync_soon_threadsafe=loop.call_soon_threadsafe,
        done_callback=done.set_result,
        host_uses_signal_set_wakeup_fd=True,
    )
    (await done).unwrap()


@pytest.mark.slow
def test_servers_and_clients_run_in_trio_guest_mode(tmp_path: Path) -> None:
    """They must not mistake the host's event loop for their own."""
    config = config_of_its_own()
    found = []

    async def guest() -> None:
        server = Cluster("shop", data_dir=tmp_path, expect=1, bind="127.0.0.1:0", config=config)
        async with server, InventoryClient("shop", config=config) as inventory:
            await inventory.put_item("a")
            found.append((await inventory.receive({"a": 3})).levels[0].on_hand)

    asyncio.run(_be_host(guest))
    assert found == [3]


def test_trio_guest_cannot_use_a_client_opened_by_the_asyncio_host() -> None:
    """The mistake is detected even though the guest shares the host's thread and loop."""
    refused = []

    async def host() -> None:
        async with InventoryClient("shop", config=config_of_its_own()) as inventory:

            async def guest() -> None:
                with pytest.raises(WrongEventLoop):
                    await inventory.receive({"a": 1})
                refused.append(inventory)

            await _be_host(guest)

    asyncio.run(host())
    assert refused


def test_asyncio_host_cannot_use_a_client_opened_in_trio_guest_mode() -> None:
    async def host() -> None:
        opened: asyncio.Future[InventoryClient] = asyncio.get_running_loop().create_future()
        enough = trio.Event()

        async def guest() -> None:
            async with InventoryClient("shop", config=config_of_its_own()) as inventory:
                opened.set_result(inventory)
                await enough.wait()

        running = asyncio.create_task(_be_host(guest))
        with pytest.raises(WrongEventLoop):
            await (await opened).receive({"a": 1})
        trio.lowlevel.current_trio_token().run_sync_soon(enough.set)
        await running

    asyncio.run(host())
