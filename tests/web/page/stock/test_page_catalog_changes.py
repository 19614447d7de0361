"""Creating and deleting items and locations, and quantities that outlast a change of unit."""

import pytest
from support.web.asgi_shop import on_hand
from support.web.forms import forms_in
from support.web.scan_screen import submit, visit

from distinv import calls
from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio

NEW = "/ui/new-item"
EDIT = "/ui/edit-item?sku=TEA"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def change(shop, *commands):
    seq = (await shop.client.execute(list(commands))).seq
    await shop.stock.wait(seq)
    return seq


async def send(shop, screen, form_id="item", **changes):
    form = next(form for form in forms_in(screen.html) if form.id == form_id)
    return await submit(shop, form.address, **form.fields | changes)


@pytest.mark.parametrize(("changes", "scale"), [({}, 3), ({"scale": "0"}, 0)])
async def test_measured_unit_proposes_decimals_once(shop, changes, scale):
    asked = await send(shop, await visit(shop, NEW), sku="TEA", unit="Kg")
    assert "Kg usually needs decimal places" in asked.text
    await send(shop, asked, **changes)
    assert (await shop.client.get_item("TEA")).scale == scale


async def test_other_units_and_kits_get_no_decimals(shop):
    blank = await visit(shop, NEW)
    await send(shop, blank, sku="BOX", unit="box")
    await send(shop, blank, sku="SACK", unit="kg", **{"part.0": "FLOUR", "units.0": "25"})
    assert [(await shop.client.get_item(sku)).scale for sku in ("BOX", "SACK")] == [0, 0]


@pytest.mark.parametrize(
    ("answer", "point"), [({"confirmed": "500"}, 500_000), ({"reorder_point": "0.5"}, 500)]
)
async def test_new_unit_asks_about_the_reorder_point(shop, answer, point):
    await change(shop, calls.put_item("TEA", unit="g"), calls.set_reorder_point("TEA", 500))
    asked = await send(shop, await visit(shop, EDIT), unit="kg", scale="3")
    assert "Is the reorder point really 500 kg?" in asked.text
    await send(shop, asked, **answer)
    assert await shop.client.get_reorder_point("TEA") == point


async def test_decimals_cannot_change_under_a_counted_line(shop):
    await change(shop, calls.put_item("TEA", unit="kg"))
    await shop.client.record_count((await shop.client.open_count()).id, {"TEA": 5})
    refused = await send(shop, await visit(shop, EDIT), scale="3")
    assert "stocktake 1 has counted this item" in refused.text
    await submit(shop, "/ui/stocktake?id=1&sku=TEA", action="again", difference=5)
    await send(shop, refused)
    assert (await shop.client.get_item("TEA")).scale == 3


async def test_new_decimals_keep_the_reorder_point(shop):
    await change(shop, calls.put_item("TEA", unit="kg"), calls.set_reorder_point("TEA", 5))
    await send(shop, await visit(shop, EDIT), scale="3")
    assert await shop.client.get_reorder_point("TEA") == 5000


@pytest.mark.parametrize(("unit", "received"), [("kg", 5000), ("g", 0)])
async def test_undone_booking_is_edited_in_its_own_unit(shop, unit, received):
    await change(shop, calls.put_item("TEA", unit="kg"))
    seq = await change(shop, calls.receive({"TEA": 5}))
    await submit(shop, f"/ui/undo?seq={seq}")
    await change(shop, calls.put_item("TEA", unit=unit, scale=3))
    screen = await visit(shop, f"/ui/scan?undone={seq}")
    assert "−5 kg" in screen.text
    screen = await screen.send(f"again {seq}")
    assert screen.lines == [("TEA", "5")]
    await screen.send("book")
    assert await on_hand(shop, "TEA") == received


@pytest.mark.parametrize("text", ["2", "0.5", "6"])
@pytest.mark.parametrize(("old", "new"), [(0, 3), (3, 0)])
async def test_return_after_new_decimals_is_refused_with_its_cause(shop, old, new, text):
    units = {"TEA": 5 * 10**old}
    await change(shop, calls.put_item("TEA", unit="kg", scale=old), calls.receive(units))
    seq = await change(shop, calls.purchase(units))
    await change(shop, calls.put_item("TEA", unit="kg", scale=new))
    sale = await visit(shop, f"/ui/booking?seq={seq}")
    refused = await send(shop, sale, "return", **{"quantity.0": text})
    assert "unit or decimal places have changed" in refused.text
    assert "unit or decimal places have changed" in (await sale.undo()).text
    assert await on_hand(shop, "TEA") == 0


async def test_open_list_and_open_form_notice_a_new_unit(shop):
    await change(shop, calls.put_item("TEA", unit="g", scale=1))
    screen = await (await visit(shop)).scan("TEA", "500")
    article = await visit(shop, "/ui/article?sku=TEA")
    await change(shop, calls.put_item("TEA", unit="kg", scale=3))
    for _attempt in range(2):
        screen = await screen.send("book")
        assert "The unit of TEA has changed from g to kg." in screen.text
    article = await send(shop, article, "receive", quantity="500")
    assert "The unit of TEA has changed from g to kg." in article.text
    await send(shop, article, "receive", quantity="0.5")
    assert await on_hand(shop, "TEA") == 500


async def test_retry_after_a_new_unit_shows_its_booking(shop):
    await change(shop, calls.put_item("TEA", unit="g"), calls.receive({"TEA": 1}))
    screen = await (await visit(shop, "/ui/scan?kind=sale")).scan("TEA")
    await screen.send("book")
    await change(shop, calls.put_item("TEA", unit="kg", scale=3))
    assert "Booked: −1 g." in (await screen.send("book")).text


async def test_sku_that_differs_only_in_case_is_questioned(shop):
    asked = await send(shop, await visit(shop, NEW), sku="mug")
    assert "Blue mug (MUG) already exists. Is “mug” another item?" in asked.text
    assert (await send(shop, asked)).status == 400
    await send(shop, asked, distinct="mug")
    assert (await shop.client.get_item("mug")).sku == "mug"


@pytest.mark.parametrize("components", [None, {"MUG": 6}])
async def test_unused_item_is_deleted(shop, components):
    await change(shop, calls.put_item("TEA", components=components))
    form = await visit(shop, EDIT)
    for _attempt in range(2):
        assert "Deleted." in (await send(shop, form, "delete")).text
    assert "TEA" not in [item.sku for item in await shop.client.list_items()]


@pytest.mark.parametrize("use", ["sold", "counted"])
async def test_used_item_is_not_deleted(shop, use):
    await change(shop, calls.put_item("TEA"))
    form = await visit(shop, EDIT)
    if use == "counted":
        await shop.client.record_count((await shop.client.open_count()).id, {"TEA": 3})
    else:
        await change(shop, calls.receive({"TEA": 1}), calls.purchase({"TEA": 1}))
    assert "TEA has been used" in (await send(shop, form, "delete")).text
    assert await shop.client.get_item("TEA")


async def test_only_an_unused_location_is_deleted(shop):
    await change(shop, *map(calls.put_location, ["bakc", "counted", "emptied"]))
    await shop.client.open_count(location="counted")
    await shop.client.transfer({"MUG": 1}, "main", "emptied")
    await shop.client.transfer({"MUG": 1}, "emptied", "main")
    listed = await visit(shop, "/ui/locations?location=bakc")
    assert "Yes, delete emptied" not in listed.text
    for name in "counted", "emptied":
        assert "has been used" in (await send(shop, listed, "delete-1", name=name)).text
    deleted = await send(shop, listed, "delete-1")
    assert "Deleted." in deleted.text
    assert "bakc" not in deleted.html
    assert len(await shop.client.list_locations()) == 3
