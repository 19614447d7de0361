"""The view "Send the stock to your web shop"."""

import re
from datetime import timedelta

import anyio
import pytest
from support.web.markup import text_of
from support.web.tab import Tab
from support.web.web_shops import (
    SHOPIFY,
    WOOCOMMERCE,
    offered_files,
    rows_of,
    send,
    shopify_row,
    woo_row,
)

from distinv.files.export.web_shops import shop_export
from distinv.testing import jumping_clock
from distinv.web import bodies
from distinv.web.page.uploads import web_shop

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
def tab(shop):
    return Tab(shop.app)


async def stock_up(shop, quantities, location="main", sellable=True):
    await shop.client.put_location(location, sellable=sellable)
    for sku in quantities:
        await shop.client.put_item(sku)
    received = {sku: units for sku, units in quantities.items() if units}
    await shop.client.receive(received, location=location)


def section(tab, name):
    found = re.search(f'<section id="{name}">.*?</section>', tab.html, re.DOTALL)
    return text_of(found[0]) if found else ""


def figures(file, column="Stock"):
    return {row["SKU"]: int(row[column]) for row in rows_of(file)}


async def answer(tab, has_misplaced_sales):
    await tab.press("Show the preview", has_misplaced_sales=has_misplaced_sales)
    return "".join(offered_files(tab))


async def test_shopify_gets_the_changed_rows_with_their_unshipped_units(shop, tab):
    await stock_up(shop, {"VASE": 0, "PLATE": 29})
    mug = shopify_row("MUG", 7, committed=3).replace("A mug", '" =Mug, ""blue"""')
    file = await send(tab, SHOPIFY + mug + shopify_row("PLATE", 29) + shopify_row("VASE", 2))
    expected = f"{SHOPIFY}{mug[:-1]}8\n{shopify_row('VASE', 2)[:-1]}0\n"
    assert file == expected.replace("\n", "\r\n")
    assert section(tab, "outcome").startswith("Go off sale 1 Fall 1 Rise 0")
    assert section(tab, "changes").endswith("VASE Off sale 2 0 Blue mug (MUG) 7 5")
    assert re.search(r'download="stock-for-shopify-\d{4}-\d\d-\d\d-\d{4}\.csv"', tab.html)


async def test_kit_gets_the_number_that_its_scarcest_part_allows(shop, tab):
    await stock_up(shop, {"POT": 3, "LID": 9})
    await shop.client.put_item("SET", components={"POT": 1, "LID": 4})
    assert figures(await send(tab, WOOCOMMERCE + woo_row("SET", 5))) == {"SET": 2}
    await shop.client.put_location("north")
    await shop.client.ship({"LID": 2}, location="north", happened=True)
    export = WOOCOMMERCE + woo_row("SET", 0)
    assert figures(await send(tab, export, stock_of="all")) == {"SET": 1}
    await send(tab, export, stock_of="at main")
    assert "More was sold or ordered at north than it had: SET" in tab.text


async def test_older_shopify_export_gets_its_only_on_hand_column(tab):
    headings = "Handle,Option1 Name,SKU,Location,Unavailable,Committed,Available,On hand\r\n"
    file = await send(tab, f"{headings}mug,Title,MUG,Shop,0,1,9,10\r\n")
    assert file == f"{headings}mug,Title,MUG,Shop,0,1,9,6\r\n"


async def test_woocommerce_gets_only_the_sku_and_the_stock_without_a_byte_order_mark(shop, tab):
    await stock_up(shop, {"00417": 1, "417": 6, "-A": 2})
    rows = woo_row("00417", 7) + woo_row("'-A", 3) + woo_row("MUG", 5)
    assert await send(tab, WOOCOMMERCE + rows) == "SKU,Stock\r\n00417,1\r\n-A,2\r\n"
    assert "Update existing products" in tab.text


async def test_file_needs_the_answer_that_all_orders_are_booked_which_is_never_kept(tab):
    export = WOOCOMMERCE + woo_row("MUG", 7)
    assert await send(tab, export, has_all_orders="") == ""
    assert (tab.status, "Answer the question" in tab.text) == (400, True)
    assert await send(tab, export, has_all_orders="no") == ""
    assert "nothing to send" not in tab.text
    await tab.open(*tab.links("Upload the orders"))
    assert tab.form("upload").fields["kind"] == "orders"
    assert figures(await send(tab, WOOCOMMERCE + woo_row("MUG", "'-2"))) == {"MUG": 5}
    await send(tab, "not an export")
    assert "has_all_orders" not in tab.form("web-shop").fields
    assert re.findall('name="has_all_orders" value="(.*?)"', tab.html) == ["yes", "no"]


async def test_sku_is_found_in_either_unicode_form_or_as_a_barcode(shop, tab):
    await stock_up(shop, {"CAF\u00c9": 1, "THE\u0301": 2})
    await shop.client.put_item("MUG", barcodes=["036000291452"])
    expected = {"CAFE\u0301": 1, "TH\u00c9": 2, "0036000291452": 5}
    export = WOOCOMMERCE + "".join(woo_row(code, 9) for code in expected)
    assert figures(await send(tab, export)) == expected
    await send(tab, export + woo_row("MUG", 9))
    assert "Several products share this SKU or name. 2" in section(tab, "left-out")


async def test_inch_marks_that_are_far_apart_leave_each_product_its_own_stock(shop, tab):
    await shop.client.put_item("TILE")
    first = shopify_row("TILE", 9).replace("A tile", 'Tile 4" white')
    between = "".join(shopify_row(f"NEW-{number}", 9) for number in range(2_000))
    last = shopify_row("MUG", 9).replace("A mug", 'Mug 6" black')
    file = await send(tab, SHOPIFY + first + between + last)
    assert figures(file, "On hand (new)") == {"TILE": 0, "MUG": 5}


async def test_file_that_is_too_large_for_shopify_is_split(shop, tab, monkeypatch):
    await stock_up(shop, {"CUP": 1, "JUG": 2})
    export = SHOPIFY + "".join(shopify_row(sku, 9) for sku in ("CUP", "JUG", "MUG"))
    size = len(await send(tab, export))
    monkeypatch.setattr(shop_export, "SHOPIFY_BYTES_MAX", size - 1)
    await send(tab, export)
    parts = [figures(file, "On hand (new)") for file in offered_files(tab)]
    assert parts == [{"CUP": 1, "JUG": 2}, {"MUG": 5}]
    assert "at most 15 MB" in tab.text
    assert len(set(re.findall('download="(.*?)"', tab.html))) == 2


@pytest.mark.parametrize("kind", ["variable", '"variable, virtual"', "variable-subscription"])
async def test_variable_product_is_only_lowered(tab, kind):
    assert await send(tab, WOOCOMMERCE + woo_row("MUG", 4, kind=kind)) == ""
    assert "name its variations" in section(tab, "not-raised")
    assert figures(await send(tab, WOOCOMMERCE + woo_row("MUG", 6, kind=kind))) == {"MUG": 5}
    variation = WOOCOMMERCE + woo_row("MUG", 4, kind="variation")
    assert figures(await send(tab, variation)) == {"MUG": 5}


async def test_each_of_several_locations_is_only_lowered_to_its_namesake(shop, tab):
    await stock_up(shop, {"MUG": 2}, "High Street")
    await stock_up(shop, {"MUG": 8}, "Depot")
    await stock_up(shop, {"MUG": 8}, "Van", sellable=False)
    places = "High Street", "Depot", "Van", "Harbour"
    export = SHOPIFY + "".join(shopify_row("MUG", 4, location=name) for name in places)
    (row,) = rows_of(await send(tab, export, stock_of="all"))
    assert (row["Location"], row["On hand (new)"]) == ("High Street", "2")
    assert section(tab, "not-raised").endswith("lacks their orders. 1 MUG (Depot)")
    assert section(tab, "left-out").endswith("has this name. 2 MUG (Van) , MUG (Harbour)")


async def test_unavailable_units_are_not_offered_and_change_a_row_only_once(tab):
    file = await send(tab, SHOPIFY + shopify_row("MUG", 6, committed=1, unavailable=2))
    assert figures(file, "On hand (new)") == {"MUG": 6}
    assert section(tab, "changes").endswith("6 3")
    for available, unavailable in (3, 2), (-2, 7):
        export = SHOPIFY + shopify_row("MUG", available, committed=1, unavailable=unavailable)
        assert await send(tab, export) == ""


async def test_stock_is_rounded_down_and_lacks_reserved_and_missing_units(shop, tab):
    await stock_up(shop, {"MUG": 1}, "back")
    await stock_up(shop, {"MUG": 50}, "van", sellable=False)
    await shop.client.receive({"FLOUR": 2_999})
    await shop.client.reserve({"MUG": 1})
    await shop.client.ship({"MUG": 2}, location="back", happened=True)
    export = WOOCOMMERCE + woo_row("MUG", 9) + woo_row("FLOUR", 9)
    assert figures(await send(tab, export, stock_of="all")) == {"MUG": 3, "FLOUR": 2}
    await send(tab, export, stock_of="at main")
    assert figures(await answer(tab, "no")) == {"MUG": 4, "FLOUR": 2}
    assert figures(await send(tab, export, stock_of="at back")) == {"MUG": 0, "FLOUR": 0}


@pytest.mark.parametrize("anyio_backend", ["asyncio"])  # An import works in a thread.
async def test_waiting_orders_are_subtracted_once(shop, tab, tmp_path):
    orders = tmp_path / "orders.csv"
    orders.write_text("reference,sku,quantity,status\n1,MUG,2,processing\n")
    await shop.client.import_file(orders, kind="orders")
    assert (await shop.client.level("MUG")).waiting == 2
    assert await send(tab, WOOCOMMERCE + woo_row("MUG", 3)) == ""
    assert await send(tab, SHOPIFY + shopify_row("MUG", 3, committed=2)) == ""
    await shop.client.ship({"MUG": 1})
    assert figures(await send(tab, WOOCOMMERCE + woo_row("MUG", 3))) == {"MUG": 2}
    file = await send(tab, SHOPIFY + shopify_row("MUG", 3, committed=2))
    assert figures(file, "On hand (new)") == {"MUG": 4}


async def test_backorders_beyond_the_stock_of_one_location_take_that_of_another(shop, tab):
    await stock_up(shop, {"MUG": 4}, "back")
    await shop.client.backorder({"MUG": 7}, location="main")
    assert figures(await send(tab, WOOCOMMERCE + woo_row("MUG", 9), stock_of="all")) == {"MUG": 2}


@pytest.mark.parametrize("is_shipped", [True, False])
@pytest.mark.parametrize("offered", [7, 10])
async def test_sales_at_a_location_that_is_not_sent_are_a_question(shop, tab, offered, is_shipped):
    await stock_up(shop, {"CUP": 10}, "High Street")
    if is_shipped:
        await shop.client.ship({"CUP": 3}, location="main", happened=True)
    else:
        await shop.client.backorder({"CUP": 3}, location="main")
    export = SHOPIFY + shopify_row("CUP", offered) + shopify_row("MUG", 2)
    assert await send(tab, export) == ""
    assert "More was sold or ordered at main than it had: CUP Yes" in tab.text
    assert "has_misplaced_sales" not in tab.form("other-sales").fields
    assert await answer(tab, "yes") == ""
    assert "Correct those sales first" in tab.text
    await send(tab, export)
    written = figures(await answer(tab, "no"), "On hand (new)")
    assert (written.get("CUP", offered), written["MUG"]) == (10, 0)
    await shop.client.transfer({"CUP": 3}, "High Street", "main")
    written = figures(await send(tab, export), "On hand (new)")
    assert written.get("CUP", offered) == 7


async def test_shortfall_at_the_sent_location_or_of_an_unlisted_item_is_no_question(shop, tab):
    await stock_up(shop, {"CUP": 1, "JUG": 1}, "High Street")
    await shop.client.ship({"CUP": 3}, location="High Street", happened=True)
    await shop.client.ship({"JUG": 3}, location="main", happened=True)
    assert figures(await send(tab, SHOPIFY + shopify_row("CUP", 2)), "On hand (new)") == {"CUP": 0}


async def test_export_is_kept_for_one_prompt_answer(shop, tab, monkeypatch):
    await stock_up(shop, {"CUP": 10}, "High Street")
    await shop.client.ship({"CUP": 3}, location="main", happened=True)
    export = SHOPIFY + shopify_row("CUP", 7)
    await send(tab, export)
    answer_no = tab.button("Show the preview", has_misplaced_sales="no")
    assert "Download the file" in await answer_no()
    assert "no longer kept" in await answer_no()
    monkeypatch.setattr(web_shop, "_ANSWER_WITHIN", timedelta(seconds=-1))
    await send(tab, export)
    assert await answer(tab, "no") == ""
    assert "no longer kept" in tab.text


async def test_only_the_namesake_is_chosen_without_the_owner(shop, tab):
    await stock_up(shop, {"MUG": 2}, "High Street")
    file = await send(tab, SHOPIFY + shopify_row("MUG", 9))
    assert figures(file, "On hand (new)") == {"MUG": 2}
    assert "Location: High Street" in section(tab, "outcome")
    for export in SHOPIFY + shopify_row("MUG", 9, location="Pier"), WOOCOMMERCE + woo_row("MUG", 9):
        assert await send(tab, export) == ""
        assert "Choose which stock the web shop may sell" in tab.text


@pytest.mark.parametrize(
    ("location", "choice"), [("main", "at Van"), ("main", "at nowhere"), ("Van", "")]
)
async def test_unknown_or_unsellable_location_is_refused(shop, tab, location, choice):
    await stock_up(shop, {"MUG": 2}, "Van", sellable=False)
    export = SHOPIFY + shopify_row("MUG", 9, location=location)
    assert await send(tab, export, stock_of=choice) == ""
    assert "is unknown or not sellable" in tab.text


async def test_rows_that_are_left_out_are_counted_by_reason(shop, tab):
    await stock_up(shop, dict.fromkeys(("CUP", "CARD", "CAP-S", "JUG", "TWIN"), 1))
    rows = [woo_row(f"NEW-{number}", 3) for number in range(23)]
    rows += [woo_row("CUP", 3), woo_row("CUP", 4), woo_row("TWIN", 3), woo_row("TWIN", "")]
    rows += [woo_row("", 3).replace("A ,", "<b>Hat</b>,"), woo_row("JUG", "1.500")]
    rows += [woo_row("CARD", ""), woo_row("CAP-S", "parent")]
    assert await send(tab, WOOCOMMERCE + "".join(rows)) == ""
    left_out = section(tab, "left-out")
    assert "No item has this SKU. 23 NEW-0" in left_out
    assert (
        "NEW-19 and 3 more Several products share this SKU or name. 3 CUP , CUP , TWIN" in left_out
    )
    assert left_out.endswith(
        "no SKU, and no item was imported by its name. 1 <b>Hat</b> "
        "A figure in the export is not a whole number. 1 JUG"
    )


async def test_location_that_stocks_nothing_does_not_count_as_a_second_one(tab):
    unstocked = "mug,Mug,Title,Default Title,MUG,Depot" + ",not stocked" * 5 + ",\n"
    file = await send(tab, SHOPIFY + shopify_row("MUG", 1) + unstocked)
    assert figures(file, "On hand (new)") == {"MUG": 5}
    assert section(tab, "left-out") == ""


async def test_row_of_totals_does_not_count_as_a_second_location(tab):
    export = SHOPIFY + shopify_row("MUG", 1) + "  \nTotal,,,,,,0,0,0,1,1,\n"
    assert figures(await send(tab, export), "On hand (new)") == {"MUG": 5}


async def test_woocommerce_export_may_have_long_descriptions_short_rows_and_plugin_columns(tab):
    headings = WOOCOMMERCE.replace("\n", ',"Meta: _supplier_sku"\n')
    description = '"' + 'a ""long"",\nline' * 20_000 + '"'
    file = await send(tab, headings + woo_row("MUG", 9, description=description))
    assert figures(file) == {"MUG": 5}


EXPORT = WOOCOMMERCE + woo_row("MUG", 9, description="é")
UNSUITABLE = {
    "semicolons": (EXPORT.replace(",", ";"), "separator is not a comma"),
    "tabs": (EXPORT.replace(",", "\t"), "separator is not a comma"),
    "windows": (EXPORT[1:].encode("cp1252"), "encoding is not UTF-8"),
    "utf-16": (EXPORT[1:].replace("é", "").encode("utf-16-le"), "encoding is not UTF-8"),
    "workbook": (b"PK\3\4\x14\0\x06\0\xff", "is a workbook"),
    "formula": (EXPORT.replace("MUG", '="MUG"'), "SKU in row 2 is a formula"),
    "spaces": (EXPORT.replace(",SKU", ", SKU"), "headings have spaces"),
    "no stock": (EXPORT.replace("Stock", "Other"), "'Stock' is missing"),
    "title": (f"Products\n{EXPORT}", "does not have the headings"),
    "cut": (EXPORT[:-12], "Row 2 does not fit"),
    "comma": (EXPORT.replace("A mug", "Mug, blue"), "Row 2 does not fit"),
    "quote": (EXPORT.replace("A mug", '"Mug'), "Row 2 is not valid CSV"),
    "hidden row": (
        EXPORT.replace("A mug", '"Mug') + woo_row("JUG", 1).replace("jug", '4"'),
        "Row 2 is not valid CSV",
    ),
    "column": (SHOPIFY.replace("Committed", "Other"), "'Committed (not editable)' is missing"),
}


@pytest.mark.parametrize(("export", "cause"), UNSUITABLE.values(), ids=UNSUITABLE)
async def test_file_that_the_web_shop_did_not_write_is_refused_with_the_cause(tab, export, cause):
    assert await send(tab, export) == ""
    assert tab.status == 400
    assert cause in tab.text
    assert "00417" in tab.text


async def test_refusal_is_translated(shop):
    tab = Tab(shop.app, accept_language="de")
    await send(tab, EXPORT.replace(",", ";"))
    assert "Das Trennzeichen der Datei ist kein Komma. Laden Sie" in tab.text


async def test_export_beyond_a_limit_is_refused(tab, monkeypatch):
    monkeypatch.setattr(shop_export, "ROWS_MAX", 2)
    await send(tab, EXPORT + woo_row("CUP", 1))
    assert "more than 2 rows" in tab.text
    monkeypatch.setattr(bodies, "FILE_BYTES_MAX", 100)
    await send(tab, EXPORT)
    assert (tab.status, "Export fewer products" in tab.text) == (413, True)


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])  # Virtual time would skip the copy's delay.
async def test_file_has_a_sale_that_the_page_has_not_shown_yet(shop, tab):
    for left in 4, 3, 2:
        await shop.client.ship({"MUG": 1})
        assert figures(await send(tab, EXPORT)) == {"MUG": left}


@pytest.mark.parametrize("outage_s", [0, 5])
async def test_last_known_stock_is_not_sent_during_an_outage(shop, tab, outage_s):
    await shop.cluster.crash(*shop.cluster.servers)
    await anyio.sleep(outage_s)
    assert await send(tab, EXPORT) == ""
    assert tab.status == 503


async def test_credential_needs_only_the_right_to_read(tab):
    await tab.sign_in("ann", "read")
    assert figures(await send(tab, EXPORT)) == {"MUG": 5}
