"""Sales that are scanned under the number of an open order, without JavaScript."""

import re
from html import unescape

import pytest
from support.web.asgi_shop import KEY, on_hand
from support.web.scan_screen import visit
from support.web.tab import Tab

from distinv import Line
from distinv.credentials import make_claims
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def scan(shop, number, *codes, location="main"):
    screen = await visit(shop, f"/ui/scan?kind=sale&location={location}")
    return await screen.scan(*codes, reference=number)


def consent(screen):
    return unescape(re.findall('name="order" value="(.*?)"', screen.html)[-1])


async def ship(screen, do="book"):
    return await screen.send(do, order=consent(screen))


async def state(shop, order):
    return (await shop.client.get_reservation(order.id)).state


async def test_kit_ships_the_parts_of_its_order_once(shop):
    await shop.client.put_item("PAIR", components={"MUG": 2})
    order = await shop.client.reserve({"PAIR": 1}, reference="A-7")
    screen = await scan(shop, "a-7", "PAIR")
    for _attempt in range(2):
        assert "Booked" in (await ship(screen)).text
    changed = await screen.send("book", order=consent(screen), code="MUG")
    assert "An earlier version" in changed.text
    assert (await on_hand(shop), await state(shop, order)) == (3, "fulfilled")


async def test_sale_takes_reserved_units_before_those_of_a_backorder(shop):
    waiting = await shop.client.backorder({"MUG": 2}, reference="7")
    held = await shop.client.reserve({"MUG": 2}, reference="7")
    await ship(await scan(shop, "7", *["MUG"] * 3))
    level = await shop.client.level("MUG")
    assert (level.on_hand, level.waiting) == (2, 1)
    assert (await state(shop, held), await state(shop, waiting)) == ("fulfilled", "waiting")


async def test_backorder_without_stock_needs_a_second_confirmation(shop):
    order = await shop.client.backorder({"MUG": 6}, reference="7")
    screen = await scan(shop, "7", *["MUG"] * 6)
    assert "only 5 available" in screen.text
    assert "Have the goods already left?" in (await ship(screen)).text
    for _attempt in range(2):
        assert "Booked" in (await ship(screen, "book anyway")).text
    assert (await shop.client.level("MUG")).shortfall == 1
    assert await state(shop, order) == "fulfilled"


async def test_answer_does_not_outlast_its_number(shop):
    await shop.client.reserve({"MUG": 1}, reference="7")
    screen = await scan(shop, "7", "MUG")
    await screen.send("book", order=consent(screen), reference="R-7")
    level = await shop.client.level("MUG")
    assert (level.on_hand, level.reserved) == (4, 1)


async def test_order_without_a_reference_is_found_by_its_id(shop):
    order = await shop.client.reserve({"MUG": 1})
    await ship(await scan(shop, str(order.id), "MUG"))
    assert (await on_hand(shop), await state(shop, order)) == (4, "fulfilled")


async def test_order_that_a_colleague_has_shipped_is_not_sold_again(shop):
    order = await shop.client.reserve({"MUG": 2}, reference="7")
    screen = await scan(shop, "7", "MUG")
    await shop.client.fulfill(order)
    screen = await screen.send(code="MUG", order=consent(screen))
    assert "7 is no longer open" in (await screen.send("book")).text
    assert await on_hand(shop) == 3


async def test_branch_ships_only_its_own_lines_of_an_order(shop):
    await shop.client.put_location("york")
    await shop.client.receive({"MUG": 5}, location="york")
    await shop.client.reserve([Line("MUG", 1, "main"), Line("MUG", 1, "york")], reference="7")
    claims = make_claims("ann", ["read", "sell"], locations=["york"])
    await shop.sign_in(make_credential(KEY, claims))
    refused = await ship(await scan(shop, "7", "MUG", "MUG", location="york"))
    assert "has these goods at main" in refused.text
    done = await ship(await scan(shop, "7", "MUG", location="york"))
    assert "Booked" in done.text
    assert (await on_hand(shop), await on_hand(shop, location="york")) == (5, 4)


async def test_undone_shipment_returns_to_the_list_with_all_its_units(shop):
    await shop.client.reserve({"MUG": 2}, reference="7")
    screen = await scan(shop, "7", *["MUG"] * 3)
    await ship(screen)
    shipment = await shop.client.resolve(screen.fields["key"])
    await shop.client.reverse(shipment.seq)
    reopened = await (await visit(shop)).send(f"again {shipment.seq}")
    assert (reopened.fields["kind"], reopened.lines) == ("sale", [("MUG", "3")])


async def test_later_export_books_neither_the_order_nor_the_extra_goods(shop, no_saved_layouts):
    async def upload(status):
        export = (
            "Name,Financial Status,Fulfillment Status,Lineitem quantity,Lineitem sku,"
            f"Lineitem fulfillment status\n#1001,paid,{status},2,MUG,{status}"
        )
        tab = Tab(shop.app)
        await tab.open("/ui/files")
        await tab.form("upload").submit(tab, export, kind="orders")
        return tab

    await (await upload("unfulfilled")).press("Book the file")
    await ship(await scan(shop, "1001", *["MUG"] * 3))
    assert (await on_hand(shop), await shop.client.available("MUG")) == (2, 2)
    tab = await upload("fulfilled")
    assert "Lines to book 0" in tab.text
    assert "other lines" not in tab.text


async def test_order_that_a_colleague_ships_meanwhile_is_not_sold_again(shop):
    order = await shop.client.reserve({"MUG": 2}, reference="#10")
    screen = await scan(shop, "10", "MUG", "MUG")
    await shop.client.fulfill(order)
    assert "no longer open" in (await screen.send("book")).text
    assert await on_hand(shop) == 3


async def test_orders_page_shows_the_undo_of_a_sale_with_extra_goods(shop):
    order = await shop.client.reserve({"MUG": 2}, reference="7")
    screen = await scan(shop, "7", *["MUG"] * 3)
    await ship(screen)
    sale = await shop.client.resolve(screen.fields["key"])
    await shop.client.reverse(sale.seq, reason="correction")
    tab = Tab(shop.app)
    assert "Taken back" in await tab.open(f"/ui/order?id={order.id}")
    assert tab.links("Return<") == []
