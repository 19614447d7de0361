"""Linearizable.

All commands take effect in a single order, and each client's commands take effect in the order in
which it sent them. By default, a read sees everything acknowledged before it started.
"""

import pytest
from machinery import ASYNC_CLIENTS, CLUSTERS, ELECTING_SERVERS, SOON, through

from distinv import Unavailable

pytestmark = pytest.mark.anyio


async def test_concurrent_commands_take_effect_in_a_single_order_that_every_read_sees(shop):
    tills = [shop.till, await shop.open_till(), await shop.open_till()]

    sales = [shop.begin(till.ship({"MUG": 1})) for till in tills]
    receipts = sorted([await sale for sale in sales], key=lambda receipt: receipt.seq)

    assert [receipt.levels[0].on_hand for receipt in receipts] == [4, 3, 2]
    assert [await till.available("MUG") for till in tills] == [2, 2, 2]


@through(*ASYNC_CLIENTS)
async def test_commands_of_one_client_keep_their_order_across_a_crash(shop):
    """The other ways in wait for each reply before they can send the next command."""
    server = await shop.server_of(shop.till)
    deliveries = []
    for quantity in range(1, 7):
        deliveries.append(await shop.send(shop.till.receive({"MUG": quantity})))
        if quantity == 3:
            await shop.crash(server)

    seqs = [(await delivery).seq for delivery in deliveries]

    assert seqs == sorted(seqs)
    assert await shop.till.available("MUG") == 5 + 21


@through(*CLUSTERS)
async def test_read_fails_rather_than_miss_an_acknowledged_command(shop):
    other_till = await shop.open_till()
    shop.cut_off(await shop.server_of(shop.till), shop.till)
    receipt = await other_till.ship({"MUG": 1})

    # The server that is cut off has missed the sale, and would answer if it were allowed to.
    assert await shop.till.available("MUG", read="local") == 5
    with pytest.raises(Unavailable):
        await shop.till.available("MUG", timeout=SOON)

    assert await shop.till.available("MUG", read="local") == 5
    with pytest.raises(Unavailable):
        await shop.till.available("MUG", read="local", min_seq=receipt.seq, timeout=SOON)


@through(*ELECTING_SERVERS)
async def test_follower_answers_no_read_until_it_has_every_acknowledged_command(shop):
    other_till = await shop.open_till()
    follower, _ = shop.servers_except(await shop.leader())
    shop.confine(shop.till, follower)
    assert await shop.till.available("MUG") == 5

    shop.stall_disks(follower)  # The follower still hears the leader, but falls behind.
    await other_till.ship({"MUG": 1})

    assert await shop.till.available("MUG", read="local") == 5
    with pytest.raises(Unavailable):
        await shop.till.available("MUG", timeout=SOON)

    shop.resume_disks(follower)
    assert await shop.till.available("MUG") == 4


@through(*ELECTING_SERVERS)
async def test_follower_that_is_cut_off_from_the_leader_answers_no_read(shop):
    other_till = await shop.open_till()
    follower, _ = shop.servers_except(await shop.leader())
    shop.confine(shop.till, follower)
    assert await shop.till.available("MUG") == 5

    shop.cut_off(follower, shop.till)
    await other_till.ship({"MUG": 1})

    assert await shop.till.available("MUG", read="local") == 5
    with pytest.raises(Unavailable):  # The follower suspects the leader long before this timeout.
        await shop.till.available("MUG", timeout=10 * SOON)
