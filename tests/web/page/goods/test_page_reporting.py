"""Forms ask for their goods while they are live, and otherwise report them. The shop has 5 mugs."""

from datetime import UTC, datetime, timedelta

import anyio
import pytest
from support.web.forms import forms_in
from support.web.scan_screen import submit, visit

from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

ANYWAY = "book anyway"
OFFER = f'value="{ANYWAY}"'
MUG = "/ui/article?sku=MUG"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def shop(shop):
    await shop.client.put_location("back")
    await shop.stock.catch_up()
    return shop


async def mugs(shop, location="main"):
    level = await shop.client.level("MUG", location)
    return level.on_hand - level.shortfall


async def timing(shop, how):
    """Return the fields with which a browser sends a booking."""
    if how == "plain":
        return {}
    if how == "typed":
        return {"arrived_at": (datetime.now(UTC) - timedelta(hours=1)).isoformat()}
    made_at = int(float((await shop.get("/ui/scan")).headers["distinv-time"]))
    await anyio.sleep(6 if how == "waited" else 1)
    return {"made_at": made_at, "is_delayed": "yes" if how == "failed" else ""}


async def book(shop, kind, units=7, **more):
    await shop.stock.catch_up()
    settings = {"kind": kind, "location": "main", "destination": "back", "reason": "damaged"}
    fields = {"code": "MUG\n" * units, "do": "book", "key": "k"}
    return await submit(shop, "/ui/scan", **settings | fields | more)


@pytest.mark.parametrize("kind", ["sale", "write-off", "move"])
@pytest.mark.parametrize("how", ["plain", "live", "typed", "waited", "failed"])
@pytest.mark.every_case
async def test_short_booking_asks_only_if_it_is_live_or_a_move(shop, kind, how):
    fields = await timing(shop, how)
    screen = await book(shop, kind, **fields)
    if kind == "move" or how in ("plain", "live"):
        assert OFFER in screen.html
        assert "reserved there" not in screen.text
        assert await mugs(shop) == 5
        screen = await screen.send(ANYWAY, **fields)
    assert "2 more removed or sold" in screen.text
    assert OFFER not in (await book(shop, kind, **fields)).html  # The response was lost.
    assert await mugs(shop) == -2
    assert await mugs(shop, "back") == (7 if kind == "move" else 0)


@pytest.mark.parametrize("how", ["plain", "typed", "waited"])
async def test_short_move_names_the_reserved_units(shop, how):
    await shop.client.reserve({"MUG": 3})
    screen = await book(shop, "move", 4, **await timing(shop, how))
    assert "reserved there: 3 × Blue mug" in screen.text


@pytest.mark.parametrize("how", ["plain", "typed", "waited"])
async def test_short_move_from_an_unsellable_source_has_no_offer(shop, how):
    await shop.client.put_location("truck", sellable=False)
    for button in "book", ANYWAY:
        screen = await book(shop, "move", location="truck", do=button, **await timing(shop, how))
        assert "not enough stock" in screen.text
        assert OFFER not in screen.html
    assert await mugs(shop, "back") == 0


async def test_same_move_from_two_phones_is_booked_once_without_asking(shop):
    fields = await timing(shop, "waited")
    async with anyio.create_task_group() as group:
        group.start_soon(lambda: book(shop, "move", 5, key="a", **fields))
        group.start_soon(lambda: book(shop, "move", 5, key="b", **fields))
    assert await mugs(shop, "back") == 5


@pytest.mark.parametrize("kind", ["sale", "write-off", "move", "delivery"])
@pytest.mark.parametrize("how", ["live", "waited"])
async def test_booking_that_a_count_contains_is_booked_at_once(shop, kind, how):
    fields = await timing(shop, how)
    await shop.client.set_on_hand("MUG", 1, reason="count", force=True)
    for _attempt in range(2):
        screen = await book(shop, kind, 4, **fields)
        assert "stays as counted" in screen.text
        assert "Count them again" not in screen.text
    assert await mugs(shop) == 1


@pytest.mark.parametrize("form", ["item", "order"])
@pytest.mark.parametrize("how", ["plain", "typed"])
async def test_removal_and_shipment_report_when_dated_or_confirmed(shop, form, how):
    path = MUG
    fields = {"action": "adjust", "quantity": 7, "location": "main"}
    if form == "order":
        order = await shop.client.backorder({"MUG": 7})
        path = f"/ui/order?id={order.id}&ship=1"
        assert "Yes, ship the order" in (await visit(shop, path)).text
        fields = {"action": "ship", "version": order.version}
    screen = await submit(shop, path, **fields, **await timing(shop, how))
    if how == "plain":
        assert OFFER in screen.html
        assert await mugs(shop) == 5
        await submit(shop, path, **fields, do=ANYWAY)
    assert await mugs(shop) == -2


async def test_offer_keeps_the_location_and_a_confirmed_quantity(shop):
    await shop.client.put_item("1000")
    await shop.stock.catch_up()
    screen = await submit(
        shop, MUG, action="adjust", quantity=1000, confirmed=1000, location="back"
    )
    (form,) = [form for form in forms_in(screen.html) if ANYWAY in form.choices]
    await form.submit(shop, do=ANYWAY)
    assert await mugs(shop, "back") == -1000


@pytest.mark.parametrize("kind", ["delivery", "move", "count"])
async def test_undo_asks_before_it_leaves_a_shortfall(shop, kind):
    client = shop.client
    if kind == "delivery":
        receipt = await client.receive({"MUG": 3}, location="back")
    elif kind == "move":
        receipt = await client.transfer({"MUG": 3}, "main", "back")
    else:
        receipt = await client.set_on_hand("MUG", 3, location="back", reason="count", force=True)
    await client.purchase({"MUG": 2}, location="back")
    path = f"/ui/undo?seq={receipt.seq}&lang=de"
    refusal = await submit(shop, path, **await timing(shop, "typed"))  # An outage dates the form.
    assert "trotzdem rückgängig" in refusal.text
    assert await mugs(shop, "back") == 1
    await submit(shop, path, do=ANYWAY)
    assert (await mugs(shop), await mugs(shop, "back")) == (5, -2)


async def test_dispatch_that_has_arrived_gets_no_offer_to_undo_it(shop):
    await shop.client.put_location("truck", sellable=False)
    dispatch = await shop.client.transfer({"MUG": 3}, "main", "truck")
    await shop.client.transfer({"MUG": 3}, "truck", "back")
    refusal = await submit(shop, f"/ui/undo?seq={dispatch.seq}")
    assert "truck" in refusal.text
    assert OFFER not in refusal.html
