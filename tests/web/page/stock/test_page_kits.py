"""Kits on the live page, used like a browser without JavaScript would use it."""

import re
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import anyio
import pytest
from support.web.asgi_shop import COUNT, KEY, download, on_hand
from support.web.forms import forms_in
from support.web.markup import cells, keys
from support.web.scan_screen import submit, visit

from distinv.credentials import make_claims
from distinv.inventory.protocol.rules import LIMITS
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

CASE_CODE = "4006381333931"
NEW_CODE = "5012345678900"
NEW = "/ui/new-item"
TYPING_ERROR = "The earlier parts were a typing error"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def shop(shop):
    """The usual shop, with 50 cans and 1 kg of flour, a case of cans, and a baking set."""
    client = shop.client
    await client.put_item("CAN", name="Cola")
    await client.put_item("CASE", name="Cola case", components={"CAN": 24}, barcodes=[CASE_CODE])
    await client.put_item("SET", name="Baking set", components={"MUG": 2, "FLOUR": 750})
    await shop.stock.wait((await client.receive({"CAN": 50, "FLOUR": 1000})).seq)
    return shop


def form_of(screen, name):
    return next(filter(None, [form.called(name) for form in forms_in(screen.html)]))


async def send(screen, name, /, **changes):
    form = form_of(screen, name)
    return await submit(screen.shop, form.address, **form.fields | changes)


def rows(*parts):
    fields = {}
    for number, (code, quantity) in enumerate(parts):
        fields |= {f"part.{number}": code, f"units.{number}": quantity}
    return fields


async def components(shop, sku):
    return (await shop.client.get_item(sku)).components


async def correct(shop, sku, parts):
    item = await shop.client.put_item(sku, components=parts, reason="correction")
    await shop.stock.wait(item.version)


async def counted(shop):
    return {line.sku: line.counted for line in (await shop.client.get_count(1)).lines}


# --- The item form ----------------------------------------------------------------------------


async def test_item_form_creates_a_kit_once_from_barcodes_and_decimals(shop):
    form = await visit(shop, NEW)
    parts = rows(("036000291452", "4"), ("", "7"), (" FLOUR", "1,5"))
    for _ in range(2):
        assert "Saved." in (await send(form, "item", sku="GIFT", **parts)).text
    assert await components(shop, "GIFT") == {"MUG": 4, "FLOUR": 1500}
    fields = form_of(await visit(shop, "/ui/edit-item?sku=GIFT&lang=de"), "item").fields
    assert fields.items() >= rows(("FLOUR", "1,5"), ("MUG", "4")).items()
    assert "reorder_point" not in fields


async def test_item_form_takes_the_most_parts_that_a_kit_can_have(shop):
    skus = [f"P{number}" for number in range(100)]
    for sku in skus:
        await shop.client.put_item(sku)
    await send(await visit(shop, NEW), "item", sku="ALL", **rows(*[(sku, "1") for sku in skus]))
    await send(await visit(shop, "/ui/edit-item?sku=ALL"), "item", **{"units.99": "2"})
    assert sum((await components(shop, "ALL")).values()) == 101


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        (rows(("<i>", "1")), "No item has the code “<i>”."),
        (rows(("CAN", "")), "Cola (CAN): Enter a quantity above 0."),
        (rows(("CAN", "1.5")), "Cola (CAN): This item allows at most 0 decimal places."),
        (rows(("MUG", "1"), ("036000291452", "2")), "Blue mug (MUG) is listed twice."),
        (rows(("CASE", "40")), "'GIFT' cannot contain the kit 'CASE'."),
        (rows(("CAN", "6")) | {"reorder_point": "2"}, "A kit has no decimal places and no reorder"),
        (rows(("CAN", "6")) | {"scale": "2"}, "A kit has no decimal places and no reorder"),
    ],
)
async def test_item_form_names_a_wrong_part_and_keeps_the_rows(shop, fields, problem):
    refused = await send(await visit(shop, NEW), "item", sku="GIFT", **fields)
    assert problem in refused.text
    assert form_of(refused, "item").fields.items() >= fields.items()
    assert "GIFT" not in [item.sku for item in await shop.client.list_items()]


async def test_item_becomes_a_kit_and_an_ordinary_item_again(shop):
    await shop.client.put_item("BOX")
    await shop.client.set_reorder_point("BOX", reorder_point=2)
    edit = "/ui/edit-item?sku=BOX"
    await send(await visit(shop, edit), "item", reorder_point="", **rows(("CAN", "6")))
    assert await components(shop, "BOX") == {"CAN": 6}
    await send(await visit(shop, edit), "item", **rows(("", "6")))
    assert await components(shop, "BOX") == {}
    form = await visit(shop, edit)
    await shop.client.receive({"BOX": 1})
    refused = await send(form, "item", **rows(("CAN", "6")))
    assert "can become a kit only while it has no stock" in refused.text
    assert "part.0" not in form_of(await visit(shop, edit), "item").fields


async def test_item_form_keeps_or_reports_parts_that_someone_else_has_changed(shop):
    form = await visit(shop, "/ui/edit-item?sku=CASE")
    await correct(shop, "CASE", {"CAN": 12})
    await send(form, "item", name="Tray")
    conflict = await send(form, "item", correction="yes", **rows(("CAN", "6")))
    assert "someone else has changed this item (Parts: 12 × CAN)" in conflict.text
    assert await components(shop, "CASE") == {"CAN": 12}
    await send(conflict, "item")
    assert await components(shop, "CASE") == {"CAN": 6}


@pytest.mark.parametrize(("part", "units"), [("MUG", 24), ("CAN", 12)])
async def test_item_form_changes_a_sold_kit_only_as_a_correction(shop, part, units):
    await shop.client.purchase({"CASE": 1})
    form = await visit(shop, "/ui/edit-item?sku=CASE")
    assert TYPING_ERROR not in form.text
    refused = await send(form, "item", name="Tray", **rows((part, str(units))))
    assert "For new contents, create a new item." in refused.text
    assert TYPING_ERROR in refused.text
    assert form_of(refused, "item").fields["part.0"] == part
    assert (await send(refused, "item")).status == 409
    assert (await shop.client.get_item("CASE")).name == "Cola case"
    assert 'type="checkbox" name="discontinued"' in refused.html
    mistyped = await send(refused, "item", correction="yes", **rows((part, "x")))
    assert form_of(mistyped, "item").fields["correction"] == "yes"
    for _ in range(2):
        assert "Saved." in (await send(refused, "item", correction="yes")).text
    assert await components(shop, "CASE") == {part: units}


async def test_refused_change_of_a_kit_is_german(shop):
    form = await visit(shop, "/ui/edit-item?sku=CASE&lang=de")
    refused = await send(form, "item", **rows(("CAN", "12")))
    assert "Legen Sie für einen neuen Inhalt einen neuen Artikel an." in refused.text
    assert "Die bisherigen Bestandteile waren ein Tippfehler" in refused.text


async def test_sold_kit_is_deleted_but_its_sku_keeps_its_contents(shop):
    await shop.client.purchase({"CASE": 1})
    assert "Deleted." in (await send(await visit(shop, "/ui/edit-item?sku=CASE"), "delete")).text
    assert "CASE" not in keys(await shop.text("/?location=main"))
    refused = await send(await visit(shop, NEW), "item", sku="CASE", **rows(("CAN", "12")))
    assert TYPING_ERROR in refused.text
    await send(refused, "item", **rows(("CAN", "24")))
    assert await components(shop, "CASE") == {"CAN": 24}


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/?q=case", "Cola case CASE Kit – – 1"),
        ("/ui/article?sku=CASE", "Blue mug MUG 4 5 1"),
        ("/ui/article?sku=MUG", "Cola case CASE 4 1"),
        ("/ui/history?sku=CASE", "A kit is booked as its parts: Blue mug (MUG)"),
        ("/ui/orders?sku=CASE", "A kit is booked as its parts: Blue mug (MUG)"),
        (f"{COUNT}&last=CASE", "Blue mug (MUG): Not counted yet"),
    ],
)
async def test_open_view_follows_a_corrected_kit(shop, path, expected):
    await shop.stock.wait((await shop.client.open_count()).version)
    etag = (await shop.get(path)).headers["etag"]
    assert (await shop.get(path, if_none_match=etag)).status == 304
    await correct(shop, "CASE", {"MUG": 4})
    assert (await shop.get(path, if_none_match=etag)).status == 200
    assert expected in (await visit(shop, path)).text


async def test_scans_and_reordering_use_the_corrected_parts(shop):
    await shop.client.open_count()
    screen = await (await visit(shop, "/ui/scan?kind=sale")).scan(CASE_CODE)
    assert "= 24 × Cola" in screen.text
    await correct(shop, "CASE", {"MUG": 2})
    screen = await screen.scan(CASE_CODE)
    assert "CASE · 2 available = 4 × Blue mug" in screen.text
    await screen.send("book")
    assert keys(await shop.text("/ui/reorder")) == ["MUG"]
    await scan(shop, CASE_CODE)
    assert await counted(shop) == {"MUG": 2}
    assert 'id="kits"' not in await shop.text("/ui/article?sku=CAN")


async def test_nested_kit_is_refused_in_german(shop):
    refused = await submit(shop, f"{NEW}?lang=de", sku="PALLET", **rows(("CASE", "40")))
    assert "'PALLET' kann das Set 'CASE' nicht enthalten." in refused.text


async def test_form_of_a_part_offers_neither_parts_nor_another_unit(shop):
    await shop.client.ship({"CAN": 50})
    screen = await visit(shop, "/ui/edit-item?sku=CAN")
    assert "part.0" not in form_of(screen, "item").fields
    assert screen.html.count("readonly") == 2


# --- Unknown codes ----------------------------------------------------------------------------


async def question(shop, sku, code=NEW_CODE, query=""):
    return await submit(shop, f"/ui/barcode?code={quote(code)}{query}", sku=sku)


@pytest.mark.parametrize("code", [NEW_CODE, "14006381333938", "(01)14006381333938(10)LOT7", "X"])
async def test_unknown_code_becomes_a_pack_once_and_keeps_its_scans(shop, code):
    screen = await (await visit(shop)).scan(code, code)
    asked = await submit(shop, screen.link("/ui/barcode"), sku="CAN")
    assert "What does this code stand for?" in asked.text
    assert (await shop.client.get_item("CAN")).barcodes == ()
    async with anyio.create_task_group() as group:
        for _ in range(2):
            group.start_soon(lambda: send(asked, "pack", quantity="6"))
    back = await send(asked, "pack", quantity="6")
    assert back.lines == [("CAN-PACK-6", "2")]
    (pack,) = [item for item in await shop.client.list_items() if "PACK" in item.sku]
    assert (pack.name, pack.components, len(pack.barcodes)) == ("Cola, pack of 6", {"CAN": 6}, 1)
    assert "Booked: +12." in (await back.send("book")).text


@pytest.mark.parametrize(
    ("sku", "quantity", "owner", "parts"),
    [
        ("CAN", "24", "CASE", {"CAN": 24}),
        ("CAN", "1", "CAN", {}),
        ("CASE", "40", "CASE-PACK-40", {"CAN": 960}),
        ("FLOUR", "2,5", "FLOUR-PACK-2.5", {"FLOUR": 2500}),
        ("MUG", "6", "MUG-PACK-6-2", {"MUG": 6}),
    ],
)
async def test_pack_reuses_an_equal_kit_and_never_takes_over_an_item(
    shop, sku, quantity, owner, parts
):
    await shop.client.put_item("MUG-PACK-6", name="Packed in advance")
    await shop.client.put_item("OLD", components={"MUG": 6}, discontinued=True)
    await send(await question(shop, sku, query="&lang=de"), "pack", quantity=quantity)
    (item,) = await shop.client.find_items(NEW_CODE)
    assert (item.sku, item.components) == (owner, parts)


async def test_pack_of_an_item_with_the_longest_sku_and_name(shop):
    sku = "S" * LIMITS.sku_chars
    await shop.client.put_item(sku, name="N" * LIMITS.name_chars)
    await send(await question(shop, sku), "pack", quantity="6")
    (pack,) = await shop.client.find_items(NEW_CODE)
    assert (pack.sku[-8:], pack.name[-12:]) == ("S-PACK-6", "N, pack of 6")


async def test_wrong_or_second_answer_about_a_code_changes_nothing(shop):
    asked = await question(shop, "CAN")
    for quantity in "", "0", "1.5", NEW_CODE:
        assert (await send(asked, "pack", quantity=quantity)).status == 400
    await send(asked, "unit")
    assert "This code already belongs to CAN." in (await send(asked, "pack", quantity="6")).text
    assert [item.sku for item in await shop.client.find_items(NEW_CODE)] == ["CAN"]


async def test_item_that_is_created_for_a_code_asks_about_the_code_too(shop):
    screen = await (await visit(shop)).scan(NEW_CODE)
    asked = await send(await visit(shop, screen.link(NEW)), "item", sku="BEER")
    back = await send(asked, "pack", quantity="20")
    assert back.lines == [("BEER-PACK-20", "1")]
    assert (await shop.client.get_item("BEER")).barcodes == ()


async def test_clerk_books_kits_but_cannot_create_one(shop):
    asked = await question(shop, "CAN")
    await shop.sign_in(make_credential(KEY, make_claims("clerk", "read,receive")))
    refused = await send(asked, "pack", quantity="6")
    assert (refused.status, 'id="pack"' in refused.html) == (403, False)
    await (await (await visit(shop)).scan(CASE_CODE)).send("book")
    assert await on_hand(shop, "CAN") == 74


# --- Stock ------------------------------------------------------------------------------------


async def test_kit_is_available_but_adds_to_no_total(shop):
    await shop.client.put_location("back")
    await shop.client.transfer({"CAN": 20}, "main", "back")
    html = await shop.text("/?location=")
    assert ["Cola case CASE Kit", "–", "–", "1"] in cells(html, "articles")
    for location, cases in ("main", "1"), ("back", "0"):
        assert cells(await shop.text(f"/?q=cola&location={location}"), "articles")[2][-1] == cases
    for show in "low", "sold-out":
        assert keys(await shop.text(f"/?show={show}&location=")) == []
    assert {row["SKU"] for row in await download(shop, "stock")} == {"CAN", "FLOUR", "MUG"}


async def test_kit_is_listed_at_a_workplace_that_has_all_its_parts(shop):
    async def listed(change):
        await shop.stock.wait((await change).seq)
        return keys(await shop.text("/?location=back"))

    client = shop.client
    await client.put_location("back")
    assert await listed(client.transfer({"MUG": 1}, "main", "back")) == ["MUG"]
    assert await listed(client.transfer({"CAN": 1}, "main", "back")) == ["CAN", "CASE", "MUG"]
    await correct(shop, "CASE", {"FLOUR": 1})
    await correct(shop, "SET", {"CAN": 1, "MUG": 1})
    assert keys(await shop.text("/?location=back")) == ["CAN", "MUG", "SET"]
    assert await listed(client.ship({"MUG": 1}, location="back")) == ["CAN"]
    count = await client.open_count(location="back")
    await correct(shop, "SET", {"CAN": 1})
    assert "Not counted yet: 1" in await shop.text(f"/ui/stocktake?id={count.id}")


async def test_kits_at_all_locations_are_the_sum_of_what_each_can_sell(shop):
    client = shop.client
    await client.put_location("back")
    await client.put_location("damaged", sellable=False)
    await client.receive({"SET": 9}, location="damaged")
    await client.receive({"FLOUR": 5500, "CAN": 10}, location="back")
    await shop.stock.wait((await client.receive({"MUG": 3}, location="back")).seq)
    screen = await visit(shop, "/ui/article?sku=SET&location=")
    assert "2 available Kit" in screen.text
    assert "Each location makes kits only from its own parts." in screen.text
    assert [row[-1] for row in cells(screen.html, "levels")[1:]] == ["8", "3"]
    part = await shop.text("/ui/article?sku=MUG&location=")
    assert cells(part, "kits")[1:] == [["Baking set SET", "2", "2"]]
    assert shop.stock.available("SET") == await client.available("SET") == 4
    await correct(shop, "CASE", {"CAN": 16})
    assert keys(await shop.text("/?location=&sort=least"))[:2] == ["SET", "CASE"]


async def test_page_of_a_kit_shows_its_parts_and_follows_their_stock(shop):
    path = "/ui/article?sku=SET"
    answer = await shop.get(path)
    screen = await visit(shop, path)
    assert "1 available Kit" in screen.text
    assert cells(screen.html, "levels")[1:] == [
        ["Flour FLOUR", "0.75 kg", "1 kg", "1"],
        ["Blue mug MUG", "2", "5", "2"],
    ]
    assert [form.id for form in forms_in(screen.html) if form.id] == ["receive", "adjust"]
    await shop.client.ship({"MUG": 1})
    assert (await shop.get(path, if_none_match=answer.headers["etag"])).status == 200
    assert "3 available" in (await send(screen, "receive", quantity="2")).text
    part = await shop.text("/ui/article?sku=FLOUR")
    assert cells(part, "kits")[1:] == [["Baking set SET", "0.75 kg", "3"]]


@pytest.mark.parametrize("path", ["/ui/history", "/ui/orders"])
async def test_list_that_is_filtered_by_a_kit_links_to_its_parts(shop, path):
    screen = await visit(shop, f"{path}?sku={CASE_CODE}")
    assert "A kit is booked as its parts: Cola (CAN)" in screen.text
    assert f'href="{path}?sku=CAN"' in screen.html


async def test_reordering_leaves_out_an_item_that_has_become_a_kit(shop):
    await shop.client.put_item("BOX")
    await shop.client.receive({"BOX": 1})
    await shop.client.purchase({"BOX": 1, "CASE": 1})
    await shop.client.put_item("BOX", components={"CAN": 6})
    assert keys(await shop.text("/ui/reorder")) == ["CAN"]


# --- Scan -------------------------------------------------------------------------------------


async def test_scan_screen_adds_up_lines_that_share_a_part(shop):
    screen = await (await visit(shop, "/ui/scan?kind=sale")).scan(CASE_CODE, CASE_CODE, "CAN")
    assert "CASE · 2 available = 48 × Cola" in screen.text
    assert "attention" not in screen.html
    screen = await screen.scan("CAN", "CAN")
    assert screen.text.count("Cola (51 needed, 50 available)") == 2
    assert (await screen.send("book")).status == 409


async def test_delivery_of_a_kit_is_marked_only_for_a_discontinued_part(shop):
    await shop.client.put_item("CASE", discontinued=True)
    await shop.client.put_item("MUG", discontinued=True)
    screen = await (await visit(shop)).scan("CASE", "SET")
    assert re.findall('<li data-key=.* class="(.*)"', screen.html) == ["attention", ""]
    assert "A part of this kit is discontinued." in screen.text


@pytest.mark.parametrize(
    ("kind", "notice"), [("delivery", "+25"), ("sale", "−25"), ("move", "25"), ("write-off", "−25")]
)
async def test_case_and_loose_can_are_booked_undone_and_edited_together(shop, kind, notice):
    await shop.client.put_location("back")
    screen = await visit(shop, f"/ui/scan?kind={kind}&location=main&reason=damaged")
    booked = await (await screen.scan("CASE", "CAN")).send("book")
    assert f"Booked: {notice}." in booked.text
    undone = await booked.undo()
    assert await on_hand(shop, "CAN") == 50
    again = re.search('value="(again .*?)"', undone.html)[1]
    assert (await undone.send(again)).lines == [("CAN", "25")]


async def test_sold_kit_is_returned_by_its_parts(shop):
    sale = await shop.client.purchase({"SET": 1, "MUG": 1})
    screen = await visit(shop, f"/ui/booking?seq={sale.seq}")
    lines = [row[0].split()[0] for row in cells(screen.html, "return")[1:]]
    amounts = {"Flour": "0.75", "Blue": "2"}
    await send(screen, "return", **{f"quantity.{n}": amounts[x] for n, x in enumerate(lines)})
    assert (await on_hand(shop, "MUG"), await on_hand(shop, "FLOUR")) == (4, 1000)


async def test_item_that_has_become_a_kit_is_returned_as_its_parts(shop):
    await shop.client.put_item("BOX")
    await shop.client.receive({"BOX": 2})
    sale = await shop.client.purchase({"BOX": 2})
    await correct(shop, "BOX", {"CAN": 6})
    path = f"/ui/booking?seq={sale.seq}"
    booked = await send(await visit(shop, path), "return", **{"quantity.0": "1"})
    assert "Cola (CAN): +6 → 56 on hand" in booked.text
    assert "Ausgepackt" in await shop.text("/ui/history?lang=de")
    assert await on_hand(shop, "CAN") == 56
    assert "1 taken back, 1 left" in (await visit(shop, f"{path}&lang=en")).text
    await booked.undo()
    assert await on_hand(shop, "CAN") == 50


def queued_at(time):
    return {"made_at": str(int(time.timestamp() * 1000)), "is_delayed": "yes"}


async def test_queued_move_of_a_kit_checks_the_stock_of_its_parts(shop):
    await shop.client.put_location("back")
    for status in 200, 200, 409:
        screen = await (await visit(shop, "/ui/scan?kind=move&location=main")).scan("CASE")
        time = queued_at(datetime.now(UTC) - timedelta(seconds=30))
        assert (await screen.send("book", **time)).status == status
    assert await on_hand(shop, "CAN", "back") == 48


# --- Stocktakes -------------------------------------------------------------------------------


async def scan(shop, code, **fields):
    return await send(await visit(shop, COUNT), "scan", code=code, **fields)


async def test_stocktake_adds_kits_even_with_a_total(shop):
    await shop.client.open_count()
    await scan(shop, "CAN", total="3")
    assert "+1 Cola case (CASE)" in (await scan(shop, CASE_CODE)).text
    screen = await visit(shop, COUNT)
    for _ in range(2):
        added = await send(screen, "scan", code="CASE", total="2")
        assert "Cola (CAN): +48 → 3 + 24 + 48 = 75 counted" in added.text
    other = await send(screen, "scan", code="CASE", total="3")
    assert "already booked with other values" in other.text
    assert "Flour (FLOUR): +0.75 kg → 0.75 kg counted" in (await scan(shop, "SET")).text
    assert await counted(shop) == {"CAN": 75, "FLOUR": 750, "MUG": 2}


async def test_total_of_no_kits_does_not_write_off_their_parts(shop):
    await shop.client.open_count()
    assert (await scan(shop, "CASE", total="0")).status == 400
    assert await counted(shop) == {}


async def test_total_of_loose_units_adds_to_the_kits(shop):
    await shop.client.open_count()
    await scan(shop, "CASE", total="2")
    assert "48 + 3 = 51" in (await scan(shop, "CAN", total="3")).text


async def test_one_less_takes_back_a_whole_kit_once(shop):
    await shop.client.open_count()
    await scan(shop, "MUG")
    screen = await scan(shop, "SET", total="2")
    for expected in {"MUG": 3, "FLOUR": 750}, {"MUG": 1}:
        for _ in range(2):
            after = await send(screen, "take-back")
            assert await counted(shop) == expected
        screen = after
    assert "Flour (FLOUR): Not counted yet" in screen.text
    assert "take-back" not in screen.html


async def test_one_less_leaves_all_parts_alone_if_one_has_changed(shop):
    await shop.client.open_count()
    screen = await scan(shop, "SET")
    await scan(shop, "MUG")
    assert "The line has changed" in (await send(screen, "take-back")).text
    assert await counted(shop) == {"MUG": 3, "FLOUR": 750}


async def test_scan_of_a_kit_names_the_part_whose_line_is_superseded(shop):
    await shop.client.open_count()
    await scan(shop, "CAN")
    await shop.client.set_on_hand("CAN", 40, force=True, reason="count")
    assert "the line for CAN is superseded" in (await scan(shop, "CASE")).text
