"""The quantities that Reordering suggests, its groups, and the form for an item's rules."""

import re
from datetime import timedelta
from types import SimpleNamespace

import pytest
from support.inventory.past_stock import PastStockStore
from support.web.asgi_shop import MUG, running_page
from support.web.forms import forms_in
from support.web.markup import cells, keys
from support.web.tab import Tab

from distinv import InventoryClient, PartitionedClient
from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.stock_copy import StockCopy
from distinv.errors import AnswerNeeded
from distinv.model import MAIN, Location
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.buying import reordering
from distinv.web.page.buying.recent_sales import SalesReader
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

DAY_S = 86_400
RULES = "/ui/reorder-rules?sku=MUG"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def opened(shop, path):
    await shop.stock.catch_up()
    tab = Tab(shop.app)
    await tab.open(path)
    return tab


async def orders(shop, query=""):
    """Return the quantities that each supplier's "Order these" would send."""
    tab = await opened(shop, f"/ui/reorder?{query}")
    forms = [form.fields for form in forms_in(tab.html) if "/ui/incoming/draft" in form.address]
    return {
        fields["supplier"]: {
            name.removeprefix("order:"): value
            for name, value in fields.items()
            if name.startswith("order:")
        }
        for fields in forms
    }


async def test_reordering_suggests_four_weeks_of_sales_less_the_projected_stock(shop):
    await shop.client.receive({"FLOUR": 1000})
    await shop.client.purchase({"MUG": 3, "FLOUR": 625})
    assert await orders(shop) == {"": {"MUG": "10", "FLOUR": "2.125"}}
    assert (await orders(shop, "lang=de"))[""]["FLOUR"] == "2,125"
    assert "in stock or sold: 7 No reorder point" in (await opened(shop, "/ui/reorder")).text
    await shop.client.backorder({"MUG": 4})
    await shop.client.put_location("depot", sellable=False)
    await shop.client.receive({"MUG": 100}, location="depot")
    await shop.client.expect({"MUG": 5, "FLOUR": 2125}, reference="PO-1", location="depot")
    for query in "location=", "location=main":
        assert await orders(shop, query) == {"": {"MUG": "9", "FLOUR": ""}}


async def test_reordering_suggests_the_servers_quantity_even_without_sales(shop):
    await shop.client.set_reorder_point("MUG", 5, up_to=20, multiple=6)
    assert await orders(shop) == {"": {"MUG": "18"}}
    await shop.client.expect({"MUG": 18}, reference="PO-1")
    assert await orders(shop) == {"": {"MUG": ""}}
    await shop.client.put_location("york")
    assert await orders(shop, "location=york") == {}
    await shop.client.set_reorder_point("MUG", 2, location="york", up_to=4)
    assert await orders(shop, "location=york") == {"": {"MUG": "4"}}


async def test_reordering_for_all_locations_names_a_branch_at_its_own_point(shop):
    await shop.client.put_location("york")
    await shop.client.set_reorder_point("MUG", 2, location="york", up_to=4)
    assert await orders(shop, "location=") == {"": {"MUG": ""}}
    tab = await opened(shop, "/ui/reorder?location=")
    (link,) = tab.links("Low at york")
    assert await orders(shop, link.partition("?")[2]) == {"": {"MUG": "4"}}
    await shop.client.expect({"MUG": 4}, reference="PO-1", location="york")
    assert await orders(shop, "location=") == {}


async def test_reordering_groups_by_the_attribute_or_else_the_latest_order(shop, monkeypatch):
    for sku in "CUP", "FLOUR", "MUG":
        await shop.client.put_item(sku)
        await shop.client.set_reorder_point(sku, 9)
    await shop.client.put_item("CUP", attributes={"supplier": "<Clay> & Co"})
    assert list(await orders(shop)) == ["<Clay> & Co", ""]
    for reference, supplier in ("PO-9", "Old"), ("PO-10", "New"), ("PO-11", None):
        await shop.client.expect({"MUG": 1, "CUP": 1}, reference=reference, supplier=supplier)
        await shop.client.close_incoming(reference)
    groups = {"<Clay> & Co": {"CUP": "10"}, "": {"FLOUR": "0.01"}, "New": {"MUG": "5"}}
    assert await orders(shop) == groups
    await shop.client.put_item("MUG", attributes={"supplier": "<Clay> & Co"})
    monkeypatch.setattr(reordering, "ROWS", 1)
    tab = await opened(shop, "/ui/reorder")
    await tab.open(*tab.links("Show all 2 items"))
    assert keys(tab.html) == ["CUP", "MUG"]


async def test_reordering_offers_no_order_to_a_reader_or_for_a_discontinued_item(shop):
    await shop.client.backorder({"MUG": 9})
    tab = await opened(shop, "/")
    await tab.sign_in("reader", "read")
    assert "Order these" not in await tab.open("/ui/reorder")
    assert cells(tab.html, "supply")[1][-1] == "4"
    assert "does not allow changes" in await tab.open(RULES)
    await shop.client.put_item("MUG", discontinued=True)
    assert await orders(shop) == {"": {}}


async def test_partition_has_suggestions_but_no_orders():
    async with (
        MemoryCluster(1, name="shop-1") as first,
        MemoryCluster(1, name="shop-2") as second,
        PartitionedClient([first.client(), second.client()]) as inventory,
    ):
        for number in range(8):
            await inventory.put_item(f"SKU-{number}")
            await inventory.set_reorder_point(f"SKU-{number}", 2)
        await inventory.put_location("york")
        page = running_page(inventory.partitions[0], hosts=["localhost"], direct=True)
        async with page as (app, _stock):
            tab = Tab(app)
            assert "Order these" not in await tab.open("/ui/reorder")
            assert cells(tab.html, "supply")[1][-1] == "3"
            await tab.open(tab.links("Edit<")[0])
            assert "A partitioned inventory cannot" in await tab.press("Save", **{"up_to:": "9"})
            assert "Arrives later" not in await tab.open("/ui/scan?kind=move")


async def test_later_visit_reads_no_rule_again_until_one_changes(shop, monkeypatch):
    locations = []
    iter_reorders = InventoryClient.iter_reorders

    def read(client, prefix, location, **options):
        locations.append(location)
        return iter_reorders(client, prefix, location, **options)

    monkeypatch.setattr(InventoryClient, "iter_reorders", read)
    await shop.client.set_reorder_point("MUG", 5, up_to=20)
    await shop.client.purchase({"MUG": 1})
    assert await orders(shop) == {"": {"MUG": "16"}}
    await shop.client.purchase({"MUG": 1})
    assert await orders(shop) == {"": {"MUG": "17"}}
    assert locations.count(None) == 1
    await shop.client.set_reorder_point("MUG", 5, multiple=6)
    assert await orders(shop) == {"": {"MUG": "18"}}


# --- Imported sales of 2 mugs a day -----------------------------------------------------------


@pytest.fixture
def store(no_saved_layouts):
    with PastStockStore(protocol=NEWEST_PROTOCOL) as store:
        store.receive({"A": 1000})
        yield store


def import_sales(store, path, text):
    path.write_text(text)
    options = {"kind": "orders", "unnumbered_sales": True, "sales_reports": "separate"}
    try:
        store.import_file(path, **options)
    except AnswerNeeded:  # Equal reports look like a repetition.
        store.import_file(path, **options, documents={"file": "book"})


async def sales_per_day(store):
    """Return the rate that Reordering uses now."""
    copy = StockCopy()
    copy.locations[MAIN] = Location(MAIN)
    copy.apply(await backend_of(store).query(query_builders.history(copy.position, 1_000)))
    visit = SimpleNamespace(location="", stock=SimpleNamespace(copy=copy), client=store)
    latest = await SalesReader().read(backend_of(store), store.now.now_us)
    sales = await reordering.ReorderingView()._until_last_sale(visit, latest)
    demand = reordering._Demand(reported_days=sales.reported_days(""))
    (row,) = await reordering.supplies(copy, sales, "", demand=demand)
    return float(row.sold / row.period)


@pytest.mark.parametrize("interval", [7, 14])
@pytest.mark.parametrize("starts_with_report", [False, True])
async def test_rate_of_undated_reports_holds_on_every_day(
    store, tmp_path, interval, starts_with_report
):
    if not starts_with_report:
        store.wait(interval * DAY_S)
    for number in range(5):
        text = f"sku,quantity,note\nA,{2 * interval},report {number}\n"
        import_sales(store, tmp_path / f"{number}.csv", text)
        store.wait(600)
        for _day in range(interval):
            if number or not starts_with_report or interval == 7:
                assert await sales_per_day(store) == pytest.approx(2, rel=0.01)
            store.wait(DAY_S)
        store.wait(-1200 if number % 2 else 0)


async def test_rate_of_daily_exports_holds_from_the_second_week(store, tmp_path):
    for number in range(1, 35):
        yesterday = store.wait(DAY_S) - timedelta(days=1)
        text = f"date,sku,quantity\n{yesterday:%Y-%m-%d},A,2\n"
        import_sales(store, tmp_path / f"{number}.csv", text)
        if number >= 7:
            assert await sales_per_day(store) == pytest.approx(2, rel=0.05)


async def test_owner_states_the_days_of_a_first_report(shop, tmp_path, no_saved_layouts):
    path = tmp_path / "fortnight.csv"
    path.write_text("sku,quantity\nMUG,4\n")
    await shop.client.import_file(path, kind="orders", unnumbered_sales=True)
    assert "are taken to cover 7 days" in (await opened(shop, "/ui/reorder")).text
    assert await orders(shop) == {"": {"MUG": "15"}}
    assert await orders(shop, "days=14") == {"": {"MUG": "7"}}


# --- Rules and suppliers ----------------------------------------------------------------------


async def stored_rules(shop, location=None):
    rules = await shop.client.list_reorders(location=location)
    return [(rule.reorder_point, rule.up_to, rule.multiple) for rule in rules]


async def test_rules_form_sets_changes_and_removes_rules(shop):
    await shop.client.put_location("york")
    tab = await opened(shop, RULES)
    entered = {"supplier": "Clay", "point:york": "2", "up_to:york": "10", "multiple:york": "6"}
    save = tab.button("Save", **entered)
    await shop.client.set_reorder_point("MUG", 3)  # The form leaves this field as it was.
    for _ in range(2):
        assert "Stock, including incoming goods: 0 · To order: 12" in await save()
    assert await stored_rules(shop, "york") == [(2, 10, 6)]
    assert await stored_rules(shop) == [(3, None, 1)]
    attributes = (await shop.client.get_item("MUG")).attributes
    assert attributes == {"ean": "0036000291452", "supplier": "Clay"}
    await tab.press("Save", **{"up_to:york": "", "supplier": "", "point:": ""})
    assert await stored_rules(shop, "york") == [(2, None, 6)]
    assert await stored_rules(shop) == []
    assert list((await shop.client.get_item("MUG")).attributes) == ["ean"]


async def test_rules_form_explains_invalid_rules_and_keeps_the_input(shop):
    problems = {
        "Enter a reorder point": {"up_to:": "4"},
        "must not be below": {"point:": "5", "up_to:": "4"},
        "pack size above 0": {"point:": "5", "multiple:": "0"},
        "is not a quantity": {"point:": "many"},
    }
    for problem, entered in problems.items():
        tab = await opened(shop, RULES)
        assert problem in await tab.press("Save", supplier="Clay", **entered)
        assert entered.items() <= tab.form("rules").fields.items()
    assert "supplier" not in (await shop.client.get_item("MUG")).attributes


async def test_rules_form_of_a_large_chain_has_the_chosen_location(shop):
    for number in range(12):
        await shop.client.put_location(f"branch-{number}")
    tab = await opened(shop, f"{RULES}&location=branch-7")
    assert re.findall('name="point:(.*?)"', tab.html) == ["", "branch-7"]
    await tab.press("Save", **{"point:branch-7": "1"})
    assert await stored_rules(shop, "branch-7") == [(1, None, 1)]


async def test_item_form_sets_the_supplier_and_keeps_the_rest(shop):
    await shop.client.set_reorder_point("MUG", 2, up_to=10, multiple=6)
    tab = await opened(shop, "/ui/edit-item?sku=MUG")
    assert "Supplier Clay" in await tab.press("Save", supplier="Clay", reorder_point="3")
    assert "ean" in (await shop.client.get_item("MUG")).attributes
    assert await stored_rules(shop) == [(3, 10, 6)]
    await tab.open("/ui/new-item")
    create = tab.button("Save", sku="CUP", supplier="Clay")
    for _ in range(2):
        assert "Supplier Clay" in await create()


async def test_suggested_suppliers_follow_the_items_and_the_orders(shop):
    async def suggested():
        return re.findall('<option value="(Clay|Wood)">', await shop.text("/ui/new-item"))

    assert await suggested() == []
    await shop.client.put_item("CUP", attributes={"supplier": "Clay"})
    assert await suggested() == ["Clay"]
    await shop.client.expect({"MUG": 9}, reference="PO-7", supplier="Wood")
    assert await suggested() == ["Clay", "Wood"]
    await shop.client.delete_item("CUP")
    assert await suggested() == ["Wood"]


async def test_stock_and_an_item_show_incoming_goods_only_if_there_are_any(shop):
    for path, section in ("/", "articles"), (MUG, "levels"):
        assert "Incoming" not in cells((await opened(shop, path)).html, section)[0]
    await shop.client.expect({"MUG": 9}, reference="PO-7", supplier="Clay")
    await shop.client.receive({"MUG": 2}, against="PO-7")
    headings, _flour, mug = cells((await opened(shop, "/")).html, "articles")
    assert (headings[-1], mug[-1]) == ("Incoming", "7")
    assert cells((await opened(shop, MUG)).html, "records")[1] == ["PO-7 Clay", "–", "7"]
