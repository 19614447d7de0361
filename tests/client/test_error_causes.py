"""Errors name the SKU, the attribute, the limit or the safe next step."""

import anyio
import pytest
from attrs import evolve

from distinv import InvalidQuantity, InvalidRequest, OutcomeUnknown, Overloaded, calls
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick


@pytest.fixture
def anyio_backend():
    return jumping_clock()


@pytest.mark.parametrize(
    "build",
    [
        lambda: calls.ship({"MUG": 1, "CUP": 0}),
        lambda: calls.reserve({"MUG": 1, "CUP": 1.5}),
        lambda: calls.adjust({"MUG": -1, "CUP": 0}, reason="damaged"),
        lambda: calls.set_on_hand("CUP", -1, force=True),
    ],
)
def test_invalid_quantity_names_its_sku(build):
    with pytest.raises(InvalidQuantity, match=r" The SKU is 'CUP'\.$"):
        build()


def test_naming_the_sku_keeps_the_values_that_servers_store():
    with pytest.raises(InvalidQuantity) as raised:
        calls.receive({"CUP": 0})
    assert reason_of(raised.value) == (Reason.QUANTITY, (LIMITS.quantity_max, "0"))


@pytest.mark.parametrize("value", [1.5, 2**63, "\0"])
def test_invalid_attribute_names_itself(value):
    with pytest.raises(InvalidRequest, match=r" Its name is 'weight'\.$"):
        calls.put_item("MUG", attributes={"color": "blue", "weight": value})


@pytest.mark.anyio
@pytest.mark.parametrize("key", ["order-1", None])
async def test_outcome_unknown_advises_resending_only_with_an_own_key(key):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        cluster.cut(*cluster.servers)
        with pytest.raises(OutcomeUnknown) as raised:
            await client.receive({"MUG": 1}, idempotency_key=key, timeout=1)
    assert ("again with the same key" in str(raised.value)) == (key is not None)


@pytest.mark.anyio
async def test_overloaded_names_the_limit_of_unanswered_commands():
    config = quick()
    config = evolve(config, limits=evolve(config.limits, pending_commands=2))
    async with MemoryCluster(1) as cluster, cluster.client(config=config) as client:
        cluster.cut(*cluster.servers)
        async with anyio.create_task_group() as group:
            group.start_soon(client.put_item, "MUG")
            group.start_soon(client.put_item, "CUP")
            await anyio.sleep(0.1)
            with pytest.raises(Overloaded, match=r"2 commands \(`Limits\.pending_commands`\)"):
                await client.put_item("PLATE")
            group.cancel_scope.cancel()
