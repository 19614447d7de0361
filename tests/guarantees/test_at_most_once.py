"""At most once.

Retries, lost connections and leader changes never apply a command twice.
"""

import anyio
import pytest
from machinery import CLUSTERS, SERVERS, through

pytestmark = pytest.mark.anyio


async def test_retry_with_the_same_key_returns_the_first_receipt(shop):
    other_till = await shop.open_till()

    first = await shop.till.ship({"MUG": 1}, idempotency_key="order-1")
    retry = await other_till.ship({"MUG": 1}, idempotency_key="order-1")

    assert not first.replayed
    assert retry.replayed
    assert retry.seq == first.seq
    assert await shop.till.available("MUG") == 4


@through("store", *SERVERS)
async def test_retry_after_a_power_failure_is_not_applied_again(shop):
    await shop.till.ship({"MUG": 1}, idempotency_key="order-1")
    await shop.lose_power()
    await shop.start()

    retry = await shop.till.ship({"MUG": 1}, idempotency_key="order-1")

    assert retry.replayed
    assert await shop.till.available("MUG") == 4


@through(*CLUSTERS)
async def test_command_without_a_key_is_applied_once_if_its_replies_are_lost(shop):
    shop.lose_replies()
    sale = shop.begin(shop.till.ship({"MUG": 1}))
    await anyio.sleep(1.2)  # In virtual time. The till sends the command again meanwhile.
    shop.repair_network()

    await sale

    assert await shop.till.available("MUG") == 4


@through(*CLUSTERS)
async def test_command_without_a_key_is_applied_once_if_its_server_crashes_before_replying(shop):
    before = await shop.till.ship({"PLATE": 1})
    shop.lose_replies()
    sale = shop.begin(shop.till.ship({"MUG": 1}))
    await shop.wait_until_applied(before.seq + 1)
    await shop.crash(await shop.server_of(shop.till))
    shop.repair_network()

    receipt = await sale

    assert receipt.seq == before.seq + 1
    assert await shop.till.available("MUG") == 4
