"""A client that is called from another event loop than its own: refused, and nothing is sent.

The command once went out all the same, and only its answer was lost in a RuntimeError: whoever
tried again sold twice.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import pytest
from client_shop import Shop

from distinv.api import calls
from distinv.client.client import InventoryClient
from distinv.errors import WrongEventLoop

pytestmark = pytest.mark.anyio

_LINES = {"a": 1}

CALLS: dict[str, Callable[[InventoryClient], Any]] = {
    "put_item": lambda client: client.put_item("b"),
    "get_item": lambda client: client.get_item("a"),
    "delete_item": lambda client: client.delete_item("a"),
    "list_items": lambda client: client.list_items(),
    "set_thresholds": lambda client: client.set_thresholds("a", reorder_point=1),
    "list_low_stock": lambda client: client.list_low_stock(),
    "put_location": lambda client: client.put_location("shelf"),
    "list_locations": lambda client: client.list_locations(),
    "delete_location": lambda client: client.delete_location("shelf"),
    "level": lambda client: client.level("a"),
    "levels": lambda client: client.levels(["a"]),
    "available": lambda client: client.available("a"),
    "list_levels": lambda client: client.list_levels(),
    "iter_levels": lambda client: anext(client.iter_levels()),
    "receive": lambda client: client.receive(_LINES),
    "ship": lambda client: client.ship(_LINES),
    "purchase": lambda client: client.purchase(_LINES),
    "adjust": lambda client: client.adjust("a", -1),
    "set_on_hand": lambda client: client.set_on_hand("a", 1, force=True),
    "transfer": lambda client: client.transfer(_LINES, "main", "shelf"),
    "execute": lambda client: client.execute([calls.ship(_LINES)]),
    "reverse": lambda client: client.reverse(1),
    "reserve": lambda client: client.reserve(_LINES),
    "extend": lambda client: client.extend(1),
    "commit": lambda client: client.commit(1),
    "release": lambda client: client.release(1),
    "fulfill": lambda client: client.fulfill(1),
    "hold": lambda client: client.hold(_LINES).__aenter__(),
    "get_reservation": lambda client: client.get_reservation(1),
    "list_reservations": lambda client: client.list_reservations(),
    "open_count": lambda client: client.open_count(),
    "record_count": lambda client: client.record_count(1, _LINES),
    "apply_count": lambda client: client.apply_count(1),
    "discard_count": lambda client: client.discard_count(1),
    "get_count": lambda client: client.get_count(1),
    "list_counts": lambda client: client.list_counts(),
    "ledger": lambda client: client.ledger(),
    "digest": lambda client: client.digest(),
    "resolve": lambda client: client.resolve("order 1"),
    "watch": lambda client: anext(client.watch()),
    "import_file": lambda client: client.import_file(Path(__file__), kind="receive"),
    "export": lambda client: client.export("/nowhere/levels.csv"),
    "cluster": lambda client: client.cluster(),
    "status": lambda client: client.status(),
    "promote_server": lambda client: client.promote_server("north"),
    "remove_server": lambda client: client.remove_server("north"),
    "dismiss_server": lambda client: client.dismiss_server("north"),
    "transfer_leadership": lambda client: client.transfer_leadership(),
    "check_commits": lambda client: client.check_commits(),
    "whoami": lambda client: client.whoami(),
    "revoked": lambda client: client.revoked(),
    "revoke_credentials": lambda client: client.revoke_credentials("till-7"),
    "allow_credentials": lambda client: client.allow_credentials("till-7"),
    "add_key": lambda client: client.add_key(bytes(32)),
    "use_key": lambda client: client.use_key(bytes(32)),
    "drop_key": lambda client: client.drop_key(bytes(32)),
}


def test_every_method_is_tried() -> None:
    public = inspect.getmembers(InventoryClient, inspect.isfunction)
    send_nothing = "counters", "open", "aclose"
    assert sorted([*CALLS, *send_nothing]) == [
        name for name, _ in public if not name.startswith("_")
    ]


async def _elsewhere(call: Callable[[], Awaitable[Any]], backend: str) -> Any:
    """What it comes to in an event loop of another thread."""

    async def work() -> Any:
        return await call()

    return await anyio.to_thread.run_sync(partial(anyio.run, work, backend=backend))


@pytest.mark.parametrize("other", ["asyncio", "trio"])
async def test_every_method_is_refused_before_anything_is_sent(other: str) -> None:
    shop = Shop()
    async with shop.server(), shop.client() as inventory:
        await inventory.put_item("a")
        before = (await inventory.receive({"a": 10})).seq
        for name, call in CALLS.items():
            if name == "import_file":
                continue  # the file is looked at first: see below
            with pytest.raises(WrongEventLoop, match=r"distinv\.sync"):
                await _elsewhere(partial(call, inventory), other)
        assert (await inventory.ship({"a": 1})).seq == before + 1


async def test_a_file_is_not_imported_from_another_loop(tmp_path: Path) -> None:
    (tmp_path / "delivery.csv").write_text("sku,quantity\na,5\n")
    shop = Shop()
    async with shop.server(), shop.client() as inventory:
        await inventory.put_item("a")
        with pytest.raises(WrongEventLoop):
            await _elsewhere(
                lambda: inventory.import_file(tmp_path / "delivery.csv", kind="receive"), "asyncio"
            )
        assert (await inventory.level("a")).on_hand == 0


async def test_what_is_known_may_be_looked_at_from_anywhere() -> None:
    shop = Shop()
    async with shop.server(), shop.client() as inventory:
        await inventory.put_item("a")
        (server,) = await anyio.to_thread.run_sync(lambda: inventory.servers)
        assert server.role == "leader"
        assert await anyio.to_thread.run_sync(lambda: inventory.noticed) == ()


def test_the_loop_after_its_own_is_another_one() -> None:
    """One `asyncio.run` opens the client, the next one uses it: the thread is the same."""
    client = Shop().client()

    async def call() -> None:
        with pytest.raises(WrongEventLoop):
            await client.receive({"a": 1})
        with pytest.raises(WrongEventLoop):
            await client.__aexit__(None, None, None)

    asyncio.run(client.__aenter__())
    asyncio.run(call())
