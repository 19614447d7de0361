"""The view "Send the stock to your web shop"."""

from __future__ import annotations

import re

import anyio
import pytest
from support.web.markup import text_of
from support.web.tab import Tab
from support.web.web_shops import SHOPIFY, WOOCOMMERCE, rows_of, send, shopify_row, woo_row

from distinv.files.web_shops import shop_export
from distinv.testing import jumping_clock
from distinv.web import bodies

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
    assert figures(await send(tab, export, ticked=True, stock_of="all")) == {"SET": 1}
    await send(tab, export, ticked=True, stock_of="at main")
    assert "have a shortfall at another location" in tab.text


async def test_older_shopify_export_gets_its_only_on_hand_column(tab):
    headings = "Handle,Option1 Name,SKU,Location,Unavailable,Committed,Available,On hand\r\n"
    file = await send(tab, f"{headings}mug,Title,MUG,Shop,0,1,9,10\r\n")
    assert file == f"{headings}mug,Title,MUG,Shop,0,1,9,6\r\n"


async def test_woocommerce_gets_only_the_sku_and_the_stock_without_a_byte_order_mark(shop, tab):
    await stock_up(shop, {"00417": 1, "417": 6, "-A": 2})
    rows = woo_row("00417", 7) + woo_row("'-A", 3) + woo_row("MUG", 5)
    assert await send(tab, WOOCOMMERCE + rows) == "SKU,Stock\r\n00417,1\r\n'-A,2\r\n"
    assert "Update existing products" in tab.text


async def test_figure_rises_only_with_the_tick_which_is_never_kept(tab):
    export = WOOCOMMERCE + woo_row("MUG", "'-2")
    assert await send(tab, export) == ""
    assert "The box was not ticked, so orders may be missing here. 1 MUG" in tab.text
    assert figures(await send(tab, export, ticked=True)) == {"MUG": 5}
    await send(tab, "not an export", ticked=True)
    assert "has_all_orders" not in tab.form("web-shop").fields
    assert await send(tab, export) == ""


@pytest.mark.parametrize("kind", ["variable", '"variable, virtual"', "variable-subscription"])
async def test_variable_product_is_only_lowered(tab, kind):
    assert await send(tab, WOOCOMMERCE + woo_row("MUG", 4, kind=kind), ticked=True) == ""
    assert "name its variations" in section(tab, "not-raised")
    assert figures(await send(tab, WOOCOMMERCE + woo_row("MUG", 6, kind=kind))) == {"MUG": 5}
    variation = WOOCOMMERCE + woo_row("MUG", 4, kind="variation")
    assert figures(await send(tab, variation, ticked=True)) == {"MUG": 5}


async def test_each_of_several_locations_is_only_lowered_to_its_namesake(shop, tab):
    await stock_up(shop, {"MUG": 2}, "High Street")
    await stock_up(shop, {"MUG": 8}, "Depot")
    await stock_up(shop, {"MUG": 8}, "Van", sellable=False)
    places = "High Street", "Depot", "Van", "Harbour"
    export = SHOPIFY + "".join(shopify_row("MUG", 4, location=name) for name in places)
    (row,) = rows_of(await send(tab, export, ticked=True, stock_of="all"))
    assert (row["Location"], row["On hand (new)"]) == ("High Street", "2")
    assert section(tab, "not-raised").endswith("lacks their orders. 1 MUG (Depot)")
    assert section(tab, "left-out").endswith("has this name. 2 MUG (Van) , MUG (Harbour)")


async def test_unavailable_units_are_not_offered_and_change_a_row_only_once(tab):
    file = await send(tab, SHOPIFY + shopify_row("MUG", 6, committed=1, unavailable=2))
    assert figures(file, "On hand (new)") == {"MUG": 6}
    assert section(tab, "changes").endswith("6 3")
    for available, unavailable in (3, 2), (-2, 7):
        export = SHOPIFY + shopify_row("MUG", available, committed=1, unavailable=unavailable)
        assert await send(tab, export, ticked=True) == ""


async def test_stock_is_rounded_down_and_lacks_reserved_and_missing_units(shop, tab):
    await stock_up(shop, {"MUG": 1}, "back")
    await stock_up(shop, {"MUG": 50}, "van", sellable=False)
    await shop.client.receive({"FLOUR": 2_999})
    await shop.client.reserve({"MUG": 1})
    await shop.client.ship({"MUG": 2}, location="back", happened=True)
    export = WOOCOMMERCE + woo_row("MUG", 9) + woo_row("FLOUR", 9)
    assert figures(await send(tab, export, stock_of="all")) == {"MUG": 3, "FLOUR": 2}
    assert figures(await send(tab, export, stock_of="at main")) == {"MUG": 4, "FLOUR": 2}
    assert figures(await send(tab, export, stock_of="at back")) == {"MUG": 0, "FLOUR": 0}


async def test_rise_despite_a_shortfall_elsewhere_gets_a_warning(shop, tab):
    await stock_up(shop, {"CUP": 10}, "High Street")
    export = SHOPIFY + shopify_row("CUP", 7, committed=3)
    await send(tab, export, ticked=True)
    assert "shortfall at another location" not in tab.text
    await shop.client.ship({"CUP": 3}, location="main", happened=True)
    await send(tab, export, ticked=True)
    assert "book it at this location. CUP" in section(tab, "outcome")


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
    assert await send(tab, WOOCOMMERCE + "".join(rows), ticked=True) == ""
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
    file = await send(tab, SHOPIFY + shopify_row("MUG", 1) + unstocked, ticked=True)
    assert figures(file, "On hand (new)") == {"MUG": 5}
    assert section(tab, "left-out") == ""


async def test_row_of_totals_does_not_count_as_a_second_location(tab):
    export = SHOPIFY + shopify_row("MUG", 1) + "  \nTotal,,,,,,0,0,0,1,1,\n"
    assert figures(await send(tab, export, ticked=True), "On hand (new)") == {"MUG": 5}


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
