"""Explicit outcomes.

A call returns a receipt, or raises `Refused` (too little stock, an unknown item, an invalid
argument or a missing right), `Unavailable` (not applied, so retry) or `OutcomeUnknown` (retry with
the same key). A command or a read gives up after its timeout; `test_timeouts.py` has the details.
"""

from functools import partial

import pytest
from machinery import ASYNC_CLIENTS, CLUSTERS, SOON, on_one_server, through

from distinv import OutcomeUnknown, Refused, Unavailable

pytestmark = pytest.mark.anyio


@on_one_server
async def test_refused_command_has_no_effect(shop):
    too_little_stock = {"MUG": 6}
    unknown_item = {"MUG": 1, "UNICORN": 1}
    invalid_argument = {"MUG": -1}

    for lines in (too_little_stock, unknown_item, invalid_argument):
        with pytest.raises(Refused):
            await shop.till.ship(lines)

    assert await shop.till.available("MUG") == 5


@through(*CLUSTERS)
@on_one_server
async def test_command_without_the_right_is_refused(shop):
    display = await shop.open_till_that_may_only_read()

    with pytest.raises(Refused):
        await display.ship({"MUG": 1})

    assert await display.available("MUG") == 5


@through(*CLUSTERS)
@pytest.mark.usefixtures("no_retry_at_the_deadline")
async def test_unavailable_command_is_never_applied(shop):
    await shop.lose_quorum()

    with pytest.raises(Unavailable):
        await shop.till.ship({"MUG": 1}, timeout=SOON)

    shop.repair_network()
    await shop.leader()
    await shop.till.ship({"PLATE": 1})  # An earlier command of this till would come first.
    assert await shop.till.available("MUG") == 5


@through(*ASYNC_CLIENTS)
@on_one_server
async def test_command_and_read_give_up_after_their_timeout(shop):
    shop.lose_replies()

    with shop.repairing_network_after(10 * SOON):  # A call that waited this long would succeed.
        with pytest.raises(Unavailable):
            await shop.till.available("MUG", timeout=SOON)
        with pytest.raises(OutcomeUnknown):
            await shop.till.ship({"MUG": 1}, timeout=SOON)


@through(*CLUSTERS)
async def test_outcome_stays_unknown_until_a_retry_with_the_same_key_succeeds(shop):
    sell = partial(shop.till.ship, {"MUG": 1}, idempotency_key="order-1")

    shop.lose_replies()
    with pytest.raises(OutcomeUnknown):
        await sell(timeout=SOON)
    shop.repair_network()

    await shop.lose_quorum()
    with pytest.raises(OutcomeUnknown):  # This attempt is not applied, but the first one was.
        await sell(timeout=SOON)
    shop.repair_network()

    assert (await sell()).replayed
    assert await shop.till.available("MUG") == 4


@through(*ASYNC_CLIENTS)
async def test_hold_knows_that_an_unavailable_commit_was_not_applied(shop):
    """The commit that exists is thus another till's, so the failing block must not release it."""
    other_till = await shop.open_till()

    with pytest.raises(Unavailable):  # noqa: PT012
        async with shop.till.hold({"MUG": 1}, idempotency_key="order-1") as cart:
            await shop.lose_quorum()
            try:
                await shop.till.commit(cart, timeout=SOON)
            finally:
                shop.repair_network()
                await other_till.commit(cart)

    assert (await other_till.get_reservation(cart.id)).state == "committed"
