"""Timeouts.

A command or a read gives up after its `timeout`, or after the client's if it has none. A store
waits for no server, and completes every call.

These tests measure no time. They check which ends first: the call or an outage.
"""

import pytest
from machinery import EVERY_CLIENT, PARTITIONED_CLIENTS, SOON, on_one_server, through

from distinv import OutcomeUnknown, Unavailable

pytestmark = pytest.mark.anyio

SHORT = 0.03
LONG = 30
OUTAGE = 3
"""Seconds of virtual time. This is less than the default timeout, so that cannot end a call."""


async def sell(till, **options):
    return await till.ship({"MUG": 1}, **options)


async def read(till, **options):
    return await till.available("MUG", **options)


async def assert_gives_up(shop, call):
    """Check that a call fails before the network is repaired."""
    with shop.repairing_network_after(OUTAGE) as repaired:
        with pytest.raises((Unavailable, OutcomeUnknown)):
            await call
        assert not repaired.is_set()


@through(*EVERY_CLIENT)
@on_one_server
async def test_call_obeys_its_own_timeout_or_else_that_of_its_client(shop):
    hasty_till = await shop.open_till(timeout=SHORT)

    for call in (read, sell):
        async for _ in shop.tries_on_the_intended_path(shop.till):
            shop.lose_replies()
            await assert_gives_up(shop, call(shop.till, timeout=SHORT))

        async for _ in shop.tries_on_the_intended_path(hasty_till):
            shop.lose_replies()
            await assert_gives_up(shop, call(hasty_till))

        async for _ in shop.tries_on_the_intended_path(hasty_till):
            shop.lose_replies()
            with shop.repairing_network_after(2 * SHORT):
                assert await call(hasty_till, timeout=LONG)


@through("asyncio", "blocking-borrowed")
async def test_servers_without_a_quorum_do_not_extend_a_timeout(shop):
    for call in (read, sell):
        await shop.lose_quorum()
        await assert_gives_up(shop, call(shop.till, timeout=SOON))


@through(*PARTITIONED_CLIENTS)
async def test_call_across_partitions_gives_up_after_either_timeout(shop):
    lines = {"MUG": 1, "CUP": 1}
    await shop.till.put_item("CUP")
    hasty_till = await shop.open_till(timeout=SHORT)
    await hasty_till.receive(lines, timeout=LONG)

    for till, options in ((shop.till, {"timeout": SHORT}), (hasty_till, {})):
        shop.lose_replies()
        await assert_gives_up(shop, till.list_items(**options))
        shop.lose_replies()
        await assert_gives_up(shop, till.receive(lines, **options))
        shop.lose_replies()
        await assert_gives_up(shop, till.ship(lines, idempotency_key="order-1", **options))


@through("store")
async def test_store_completes_a_call_whatever_its_timeout(shop):
    await sell(shop.till, timeout=1e-9)

    assert await read(shop.till, timeout=1e-9) == 4
