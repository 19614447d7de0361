"""The figures, returns and search of an order's page, without JavaScript."""

import pytest
from support.inventory.archiving import archive_up_to
from support.web.asgi_shop import KEY, download, on_hand
from support.web.markup import keys, text_of
from support.web.tab import Tab

from distinv import Checkout, InventoryStore, calls
from distinv.api.backend import backend_of
from distinv.api.history.orders import read_order
from distinv.config import SECOND
from distinv.credentials import make_claims
from distinv.testing import jumping_clock
from distinv.web.page.frame import listing
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

ONE_MUG = {"action": "return", "key": "page-1", "quantity.MUG": "1"}


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def page_of(shop, reference):
    return text_of(await shop.text(f"/ui/order?reference={reference}"))


async def test_return_is_booked_once_by_a_clerk_of_one_branch(shop):
    await shop.client.put_location("york")
    await shop.client.purchase({"MUG": 3}, reference="A")
    await shop.sign_in(make_credential(KEY, make_claims("ann", "read,sell", locations=["main"])))
    for _ in range(2):
        assert (await shop.post("/ui/order?reference=A", **ONE_MUG)).status == 303
    assert await on_hand(shop) == 3


@pytest.mark.parametrize("text", ["0", " ", "-1", "x", "1.5", "4"])
async def test_return_of_a_wrong_quantity_books_nothing(shop, text):
    await shop.client.purchase({"MUG": 3}, reference="A")
    tab = Tab(shop.app)
    await tab.open("/ui/order?reference=A&returning=1&lang=de")
    await tab.form("return").submit(tab, **{"quantity.MUG": text})
    assert 'id="problem"' in tab.html
    assert tab.form("return").fields["quantity.MUG"] == text
    assert await on_hand(shop) == 2


async def test_order_of_a_checkout_is_found_and_returned(shop):
    checkout = Checkout(shop.client, "web")
    await checkout.reserve("7", {"MUG": 3})
    await checkout.ship("7", {"MUG": 2})
    await checkout.cancel("7")
    assert "checkout:web:7" in await shop.text("/ui/orders?reference=%237")
    assert (await shop.post("/ui/order?id=1", **ONE_MUG)).status == 303
    await checkout.ship("7", {"MUG": 2})  # The shop repeats itself.
    assert await on_hand(shop) == 4
    text = await page_of(shop, "checkout:web:7")
    assert "Cancelled: 1 × Blue mug (MUG) Taken back: 1 × Blue mug" in text


async def test_return_under_a_credit_note_is_listed(shop):
    await shop.client.fulfill(await shop.client.reserve({"MUG": 4}, reference="A"))
    for note in "CN-1", "CN-2":
        await shop.client.take_back("A", {"MUG": 1}, reference=note)
    text = await page_of(shop, "A")
    assert "Taken back: 2 ×" in text
    assert text.count("Returned") == 2
    assert "Cancelled" not in text


async def test_undone_return_and_other_bookings_are_not_taken_back(shop):
    await shop.client.reverse(await shop.client.receive({"MUG": 1}, reference="A"))
    sales = [calls.purchase({"MUG": 2}, reference=reference) for reference in "AB"]
    await shop.client.execute(sales)
    await shop.client.take_back("B", {"MUG": 1})
    await shop.client.reverse(await shop.client.take_back("A", {"MUG": 1}))
    assert "Taken back" not in await page_of(shop, "A")
    assert "Taken back: 1 ×" in await page_of(shop, "B")


async def test_cancelled_line_is_found_without_a_reference(shop):
    order = await shop.client.backorder({"MUG": 2, "FLOUR": 500})
    await shop.client.amend(order, {"MUG": 2})
    assert "Cancelled: 0.5 kg × Flour" in text_of(await shop.text("/ui/order?id=1"))


async def test_read_order_after_archiving_has_the_later_parcel():
    now_us = 1_800_000_000 * SECOND
    with InventoryStore(clock=lambda: now_us) as store:
        store.put_item("MUG")
        store.receive({"MUG": 5})
        order = store.reserve({"MUG": 3}, reference="A", commit=True)
        first = store.fulfill(order, {"MUG": 2})
        now_us += 30 * 24 * 3600 * SECOND
        store.take_back("A")
        order = store.fulfill(order)
        archive_up_to(store, first.version)
        history = await read_order(backend_of(store), order, 2)
    assert history.archived_to == first.version
    assert history.shipped - history.taken_back == {"MUG": 1}
    assert not history.cancelled


async def test_sale_keeps_the_unit_in_which_it_was_booked(shop):
    await shop.client.receive({"FLOUR": 1500})
    await shop.client.purchase({"FLOUR": 1500}, reference="A")
    await shop.client.take_back("A", {"FLOUR": 500}, restock=False)
    await shop.client.put_item("FLOUR", unit="bag", scale=0)
    text = await page_of(shop, "A")
    assert "Taken back: 0.5 kg" in text
    assert "bag" not in text


async def test_label_of_many_sales_leads_to_history(shop, monkeypatch):
    monkeypatch.setattr("distinv.api.history.orders._COMMANDS_MAX", 1)
    for _ in range(2):
        await shop.client.fulfill(await shop.client.reserve({"MUG": 1}, reference="walk-in"))
    assert "Book a return from the sale in History." in await page_of(shop, "walk-in")


async def test_search_lists_both_spellings_on_several_pages(shop, monkeypatch):
    for reference in "7", "#7", "#7", "7", "#7":
        await shop.client.reserve({"MUG": 1}, reference=reference)
    monkeypatch.setattr(listing, "ROWS", 2)
    assert keys(await shop.text("/ui/orders?reference=7")) == ["5", "4"]
    assert keys(await shop.text("/ui/orders?reference=%237&after=4")) == ["3", "2"]


async def test_search_finds_a_sale_but_no_delivery(shop):
    await shop.client.purchase({"MUG": 2}, reference="Web-1")
    await shop.client.receive({"MUG": 2}, reference="DN-1")
    (row,) = await download(shop, "orders", "reference=web-1")
    assert (row["Order"], row["Reference"], row["Shipped"]) == ("", "Web-1", 2)
    for query in "DN-1", "Web-1&show=open", "Web-1&sku=FLOUR", "%23":
        assert keys(await shop.text(f"/ui/orders?reference={query}")) == []
    assert (await shop.get("/ui/order?reference=DN-1")).status == 404


async def test_undo_after_a_count_warns_and_is_listed_once(shop):
    order = await shop.client.fulfill(await shop.client.reserve({"MUG": 2}, reference="A"))
    await shop.client.set_on_hand("MUG", 5, reason="count", force=True)
    tab = Tab(shop.app)
    assert "will not reopen" in await tab.post(f"/ui/undo?seq={order.version}")
    assert "Undone" in await tab.press("No, the sale was a mistake")
    text = await page_of(shop, "A")
    assert "Taken back: 2 ×" in text
    assert text.count("2 × Blue mug (MUG) main") == 2
    assert await on_hand(shop) == 5
