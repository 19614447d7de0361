"""Deliveries against purchase orders and shipments, on the Scan screen and an item's page."""

from datetime import timedelta

import anyio
import pytest
from support.web.asgi_shop import KEY, MUG, on_hand
from support.web.scan_screen import visit
from support.web.tab import Tab

from distinv.credentials import make_claims
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

NONE = "distinv:none"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def order(shop):
    await shop.client.put_item("RICE", unit="kg", scale=3)
    await shop.client.expect({"MUG": 3, "RICE": 1500}, reference="PO-7", supplier="Clay Works")
    await shop.stock.catch_up()
    await anyio.sleep(1)


@pytest.fixture
async def truck(shop):
    await shop.client.put_location("york")
    await shop.client.dispatch({"MUG": 2}, "main", "york", reference="truck")
    await shop.stock.catch_up()
    await anyio.sleep(1)


async def scan(shop, count, query=""):
    return await (await visit(shop, f"/ui/scan?{query}")).scan(*["MUG"] * count)


async def outstanding(shop, reference):
    return (await shop.client.get_incoming(reference)).lines[0].outstanding


async def sign_in_at(shop, *locations):
    await shop.sign_in(make_credential(KEY, make_claims("ann", "warehouse", locations=locations)))


async def count_mugs(shop, quantity, location="main"):
    await shop.client.set_on_hand("MUG", quantity, location=location, force=True, reason="count")
    await anyio.sleep(1)


async def delayed(shop):
    """Return the fields of an entry that has waited in the queue since PO-7 was ordered."""
    began = (await shop.client.get_incoming("PO-7")).created_at
    return {"made_at": int(began.timestamp() * 1000), "is_delayed": "yes"}


def words(screen):
    return " ".join(screen.text.split())


async def test_delivery_of_an_expected_item_needs_a_choice(shop, order):
    refused = await (await scan(shop, 2)).send("book")
    assert "Choose their order or shipment" in refused.text
    assert "PO-7 · Clay Works" in refused.text
    assert await on_hand(shop) == 5
    await refused.send("book", against=NONE)
    assert (await on_hand(shop), await outstanding(shop, "PO-7")) == (7, 3)


async def test_delivery_shows_what_is_missing_and_extra(shop, order):
    screen = await scan(shop, 4, "against=PO-7")
    assert "4 of 3 expected" in screen.text
    assert "More than PO-7 expects 1 × Blue mug (MUG)" in words(screen)
    assert "Still missing from PO-7 1.5 kg × RICE" in words(screen)
    done = await screen.send("book", delivery_note="DN-1")
    assert "This delivery belongs to PO-7. Still expected: RICE." in words(done)
    assert done.fields["against"] == ""


async def test_delivery_that_finishes_its_order_can_be_sent_twice(shop):
    await shop.client.expect({"MUG": 2}, reference="PO-8")
    screen = await scan(shop, 2, "against=PO-8")
    colleague = await scan(shop, 2, "against=PO-8")
    assert "This completes PO-8." in screen.text
    for _attempt in range(2):
        assert "Nothing more is expected." in (await screen.send("book")).text
    assert "An earlier version" in (await (await screen.scan("MUG")).send("book")).text
    # A queued entry is sent as having happened, which the servers accept for a finished order.
    made_at = int(((await shop.client.get_incoming("PO-8")).created_at).timestamp() * 1000)
    refused = await colleague.send("book", made_at=made_at, is_delayed="yes")
    assert "PO-8 is no longer open" in refused.text
    assert await on_hand(shop) == 7


async def test_delivery_whose_note_names_its_order_can_be_sent_twice(shop):
    await shop.client.expect({"MUG": 2}, reference="PO-8")
    await shop.stock.catch_up()
    screen = await scan(shop, 2)
    for _attempt in range(2):
        done = await screen.send("book", delivery_note="PO-8")
        assert (done.status, done.lines) == (200, [])
    assert await on_hand(shop) == 7


async def test_undone_delivery_is_edited_with_its_order(shop, order):
    done = await (await scan(shop, 2, "against=PO-7")).send("book", delivery_note="DN-1")
    seq = (await shop.client.get_incoming("PO-7")).last_delivery
    again = await (await done.undo()).send(f"again {seq}")
    assert await outstanding(shop, "PO-7") == 3
    assert (again.fields["against"], again.fields["delivery_note"]) == ("PO-7", "DN-1")


async def test_branch_credentials_dispatch_and_receive(shop):
    await shop.client.put_location("york")
    await shop.stock.catch_up()
    await sign_in_at(shop, "main")
    screen = await scan(shop, 2, "kind=move")
    for _attempt in range(2):
        done = await screen.send("book")
    (record,) = await shop.client.list_incoming()
    assert f"in transit as {record.reference}" in screen.text
    assert f"{record.reference} is on its way to york" in done.text
    again = await (await done.undo()).send(f"again {record.version}")
    assert await on_hand(shop) == 5
    await again.send("book")
    await sign_in_at(shop, "york")
    await (await scan(shop, 2)).send("book", against=record.reference)
    assert (await on_hand(shop), await on_hand(shop, location="york")) == (3, 2)


async def test_move_to_a_location_of_others_advises_a_shipment(shop, truck):
    await shop.client.put_location("leeds")
    await shop.stock.catch_up()
    await sign_in_at(shop, "main", "york")
    screen = await scan(shop, 1, "kind=move&location=main")
    assert "Choose “Arrives later”" in (await screen.send("book", destination="leeds")).text


async def test_surplus_of_a_shipment_is_moved_and_undone_with_it(shop, truck):
    screen = await scan(shop, 3, "against=truck")
    assert "will be booked as a move from main" in screen.text
    for _attempt in range(2):
        done = await screen.send("book")
        assert "Booked: 3." in done.text
    assert (await on_hand(shop), await on_hand(shop, location="york")) == (2, 3)
    seq = (await shop.client.get_incoming("truck")).last_delivery
    again = await (await done.undo()).send(f"again {seq}")
    assert (await on_hand(shop), await outstanding(shop, "truck")) == (3, 2)
    assert (again.lines, again.fields["location"]) == ([("MUG", "3")], "york")


async def test_surplus_that_the_source_lacks_needs_confirmation(shop, truck):
    refused = await (await scan(shop, 6, "against=truck")).send("book")
    assert await on_hand(shop, location="york") == 0
    await refused.send("book anyway")
    assert await on_hand(shop, location="york") == 6


async def test_branch_books_what_was_sent_and_names_the_rest(shop, truck):
    await sign_in_at(shop, "york")
    screen = await scan(shop, 3, "against=truck")
    assert "You can book only what was sent" in screen.text
    for _attempt in range(2):
        done = await screen.send("book")
        assert "at main and york must move the rest: 1 × MUG." in done.text
    assert (await on_hand(shop), await on_hand(shop, location="york")) == (3, 2)
    assert "Undone." in (await done.undo()).text
    assert await outstanding(shop, "truck") == 2


@pytest.mark.parametrize(("answer", "stock"), [("yes", 8), ("no", 11)])
@pytest.mark.parametrize("counts", [1, 2])
async def test_delivery_asks_about_a_counted_surplus(shop, order, counts, answer, stock):
    for _count in range(counts):
        await count_mugs(shop, 8)
    refused = await (await scan(shop, 3, "against=PO-7")).send("book")
    assert "Were these goods already there" in refused.text
    for _attempt in range(2):
        done = await refused.send("book", counted=answer)
        assert "belongs to PO-7" in done.text
    assert (await on_hand(shop), await outstanding(shop, "PO-7")) == (stock, 0)
    await done.undo()
    assert (await on_hand(shop), await outstanding(shop, "PO-7")) == (8, 3)


async def test_explained_surplus_is_not_asked_about_again(shop, order):
    await count_mugs(shop, 7)
    await (await scan(shop, 2, "against=PO-7")).send("book", counted="yes")
    assert "already there" not in (await scan(shop, 1, "against=PO-7")).text


async def test_counted_shipment_is_not_added_again(shop, truck):
    await count_mugs(shop, 2, "york")
    done = await (await scan(shop, 2, "against=truck")).send("book", counted="yes")
    assert "In transit → york" in done.text
    assert (await on_hand(shop, location="york"), await outstanding(shop, "truck")) == (2, 0)


async def test_count_before_the_order_or_after_the_delivery_raises_no_question(shop):
    await count_mugs(shop, 8)
    receipt = await shop.client.expect({"MUG": 3}, reference="PO-8")
    screen = await scan(shop, 3, "against=PO-8")
    assert "already there" not in screen.text
    await anyio.sleep(60)
    await count_mugs(shop, 11)
    made_at = int((receipt.at + timedelta(seconds=1)).timestamp() * 1000)
    await screen.send("book", made_at=made_at, is_delayed="yes")
    assert (await on_hand(shop), await outstanding(shop, "PO-8")) == (11, 0)


async def test_open_stocktake_links_its_surplus_and_loses_it_to_the_delivery(shop, order):
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 8})
    await anyio.sleep(1)
    link = "/ui/incoming/record?reference=PO-7"
    assert link in await shop.text("/ui/stocktake?id=1&show=review")
    await (await scan(shop, 3, "against=PO-7")).send("book", counted="yes")
    assert (await shop.client.get_count(1)).lines[0].variance == 0
    assert link not in await shop.text("/ui/stocktake?id=1&show=review")


async def test_items_page_asks_for_the_order(shop, order):
    tab = Tab(shop.app)
    await tab.open(MUG)
    await tab.form("receive").submit(tab, quantity="2")
    assert "Choose their order or shipment" in tab.html
    await tab.form("receive").submit(tab, against="PO-7")
    assert (await on_hand(shop), await outstanding(shop, "PO-7")) == (7, 1)


@pytest.mark.parametrize("is_delayed", [False, True], ids=["live", "queued"])
async def test_note_that_is_booked_asks_for_a_second_pallet(shop, order, is_delayed):
    await shop.client.receive({"MUG": 1}, against="PO-7", reference="DN-1")
    fields = {"delivery_note": "DN-1"} | (await delayed(shop) if is_delayed else {})
    refused = await (await scan(shop, 1, "against=PO-7")).send("book", **fields)
    assert "DN-1 is already booked with the same goods" in refused.text
    assert "such as a second pallet?" in refused.text
    assert await on_hand(shop) == 6
    await refused.send("book anyway")
    assert await on_hand(shop) == 7


async def test_booked_note_of_a_shipment_is_recognized_if_less_is_left_in_transit(shop):
    await shop.client.put_location("york")
    await shop.client.dispatch({"MUG": 3}, "main", "york", reference="truck")
    await shop.client.receive({"MUG": 2}, against="truck", reference="DN-1")
    await shop.stock.catch_up()
    refused = await (await scan(shop, 2, "against=truck")).send("book", delivery_note="DN-1")
    assert "DN-1 is already booked with the same goods" in refused.text
    assert await on_hand(shop) == 2


@pytest.mark.parametrize("is_delayed", [False, True], ids=["live", "queued"])
async def test_delivery_at_another_location_asks_if_backorders_wait(shop, order, is_delayed):
    await shop.client.put_location("york")
    await shop.client.backorder({"MUG": 8}, at_most="incoming")
    await shop.stock.catch_up()
    fields = {"location": "york"} | (await delayed(shop) if is_delayed else {})
    refused = await (await scan(shop, 3, "against=PO-7")).send("book", **fields)
    assert "backorders at main are waiting for Blue mug" in refused.text
    await refused.send("book anyway")
    assert (await shop.client.level("MUG", "york")).on_hand == 3


async def test_arrival_before_its_dispatch_says_what_to_correct(shop):
    await shop.client.put_location("york")
    now = (await shop.client.receive({"MUG": 1})).at
    left = now - timedelta(hours=1)
    await shop.client.dispatch({"MUG": 2}, "main", "york", reference="truck", occurred_at=left)
    await shop.stock.catch_up()
    early = {"arrived_at": f"{left - timedelta(hours=1):%FT%R}", "utc_offset": "+00:00"}
    refused = await (await scan(shop, 2, "against=truck")).send("book", **early)
    assert "truck would arrive before it left. Correct this time" in refused.text
