"""At most once.

Retries, lost connections and leader changes never apply a command twice.
"""

import anyio
import pytest
from machinery import CLUSTERS, ELECTING_CLUSTERS, SERVERS, through

from distinv import QuantityExceeded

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


@through(*ELECTING_CLUSTERS)
@pytest.mark.parametrize("is_applied", [False, True], ids=["in flight", "applied"])
async def test_order_that_two_desks_take_back_returns_once_if_the_leader_dies(shop, is_applied):
    async def take_back(desk):
        try:
            await desk.take_back("1001")
        except QuantityExceeded:
            return "refused"
        return "booked"

    desks = [shop.till, await shop.open_till()]
    await shop.till.ship({"MUG": 2}, reference="1001")
    last_parcel = await shop.till.ship({"MUG": 1}, reference="1001")
    leader = await shop.leader()
    shop.lose_replies()
    returns = [await shop.send(take_back(desk)) for desk in desks]
    if is_applied:
        await shop.wait_until_applied(last_parcel.seq + 1)
    await shop.crash(leader)
    shop.repair_network()

    assert sorted([await each for each in returns]) == ["booked", "refused"]
    assert await shop.till.available("MUG") == 5
