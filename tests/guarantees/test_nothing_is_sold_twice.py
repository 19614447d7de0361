"""No overselling.

Any number of tills, web shops and scanners update the stock at once. `purchase`, `reserve` and
`ship` check the stock atomically, and stock never goes negative. A sale that has already happened
is booked anyway: the missing units become a shortfall.
"""

from contextlib import suppress

import pytest
from machinery import ASYNC_CLIENTS, CLUSTERS, SOON, on_one_server, through

from distinv import InsufficientStock, OutcomeUnknown, Refused, Unavailable

pytestmark = pytest.mark.anyio


async def sell_out(sell):
    """Sell one mug at a time until none is left, and return the number sold."""
    for sold in range(10):
        try:
            await sell({"MUG": 1})
        except InsufficientStock:
            return sold
    pytest.fail("the mugs never sell out")


async def test_competing_tills_sell_exactly_the_stock(shop):
    web_shop = await shop.open_till()
    scanner = await shop.open_till()

    ways_to_sell = [shop.till.purchase, web_shop.reserve, scanner.ship]
    sales = [shop.begin(sell_out(sell)) for sell in ways_to_sell]

    assert sum([await sold for sold in sales]) == 5


@on_one_server
async def test_reserved_unit_goes_only_to_its_reservation_and_only_once(shop):
    reservation = await shop.till.reserve({"PLATE": 1})

    with pytest.raises(InsufficientStock):
        await shop.till.purchase({"PLATE": 1})
    await shop.till.fulfill(reservation.id)
    await shop.till.receive({"PLATE": 1})
    with pytest.raises(Refused):
        await shop.till.fulfill(reservation.id)

    assert await shop.till.available("PLATE") == 1


@on_one_server
async def test_stock_never_goes_negative_and_reservations_never_exceed_it(shop):
    till = shop.till

    with pytest.raises(Refused):
        await till.adjust({"MUG": -6}, reason="broken")
    await till.reserve({"MUG": 4})
    with pytest.raises(InsufficientStock):
        await till.reserve({"MUG": 2})
    with suppress(Refused):
        await till.adjust({"MUG": -2}, reason="broken")

    level = await till.level("MUG")
    assert 0 <= level.reserved <= level.on_hand


@through("store", *ASYNC_CLIENTS)
@on_one_server
async def test_sale_that_has_happened_is_booked_and_its_missing_units_become_a_shortfall(shop):
    await shop.till.ship({"MUG": 7}, happened=True)

    level = await shop.till.level("MUG")
    assert (level.on_hand, level.shortfall) == (0, 2)


@through(*CLUSTERS)
async def test_last_unit_is_not_sold_on_both_sides_of_a_partition(shop):
    other_till = await shop.open_till()
    shop.cut_off(await shop.server_of(shop.till), shop.till)

    with pytest.raises((Unavailable, OutcomeUnknown)):
        await shop.till.purchase({"PLATE": 1}, idempotency_key="order-1", timeout=SOON)
    await other_till.purchase({"PLATE": 1}, idempotency_key="order-2")
    shop.repair_network()

    with pytest.raises(InsufficientStock):
        await shop.till.purchase({"PLATE": 1}, idempotency_key="order-1")
