"""No method silently ignores an unknown keyword argument."""

import inspect
from collections.abc import Callable
from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore

import distinv
import distinv.sync
from distinv import InvalidRequest, UnknownLocation, calls
from distinv.client.live import LiveReads
from distinv.methods.async_inventory import AsyncInventory

ARGUMENTS = {
    "sku": "A",
    "name": "back",
    "lines": {"A": 1},
    "keys": ["A"],
    "skus": ["A"],
    "code": "4006381333931",
    "ops": [calls.receive({"A": 1})],
    "source": "main",
    "destination": "back",
    "key": "order-1",
}
"""Valid values for required parameters. All other required parameters get the value 1."""


def methods_of(owner: Any) -> dict[str, Callable[..., Any]]:
    names = [name for name in dir(owner) if not name.startswith("_")]
    found = [name for name in names if inspect.isfunction(inspect.getattr_static(owner, name))]
    return {name: getattr(owner, name) for name in found}


OWNERS: dict[str, Callable[[], Any]] = {
    "store": distinv.InventoryStore,
    "client": lambda: distinv.InventoryClient("shop"),
    "sync client": lambda: distinv.sync.InventoryClient("shop"),
    "partitioned": lambda: distinv.PartitionedClient(["a", "b"]),
    "sync partitioned": lambda: distinv.sync.PartitionedClient(["a", "b"]),
    "live": lambda: distinv.LiveStock(distinv.InventoryClient("shop")),
    "sync live": lambda: distinv.sync.LiveStock(distinv.sync.InventoryClient("shop")),
    "calls": lambda: calls,
}
"""No server runs, because the keyword is rejected before anything is sent."""


async def run(method: Callable[..., Any], **arguments: Any) -> None:
    result = method(**arguments)
    if inspect.isawaitable(result):
        await result
    elif hasattr(result, "__aenter__"):
        await result.__aenter__()
    elif hasattr(result, "__enter__"):
        result.__enter__()


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize("owner", OWNERS)
@pytest.mark.filterwarnings("ignore:InventoryClient.dismiss_server is deprecated")
async def test_every_method_rejects_an_unknown_keyword(
    owner: str, anyio_backend: str, request
) -> None:
    made = OWNERS[owner]()
    if owner in ("sync client", "sync partitioned"):
        request.addfinalizer(made.close)
    methods = methods_of(made)
    expected = LiveReads if "live" in owner else calls if owner == "calls" else AsyncInventory
    assert methods.keys() >= methods_of(expected).keys() > set()
    for method in methods.values():
        required = {
            name: ARGUMENTS.get(name, 1)
            for name, each in inspect.signature(method).parameters.items()
            if each.default is each.empty and each.kind is not each.VAR_KEYWORD
        }
        with pytest.raises(TypeError, match="'colour'"):
            await run(method, **required, colour="red")


def test_store_accepts_the_read_options_of_a_client(shop: CheckedStore) -> None:
    assert shop.available("A", read="local", min_seq=1, timeout=1.0) == 10


@pytest.mark.slow
def test_available_at_one_location(shop: CheckedStore) -> None:
    shop.transfer({"A": 3}, "main", "back")
    shop.transfer({"A": 1}, "main", "quarantine")
    found = [shop.available("A", location=each) for each in (None, "main", "back", "quarantine")]
    assert found == [9, 6, 3, 0]
    with pytest.raises(UnknownLocation):
        shop.available("A", location="nowhere")
    with pytest.raises(InvalidRequest, match="either location or locations"):
        shop.available("A", location="main", locations=["back"])
