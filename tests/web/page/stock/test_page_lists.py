"""The page's lists, item form and stocktake review, tested without a browser or JavaScript."""

import re
from datetime import timedelta
from decimal import Decimal
from html import unescape
from urllib.parse import quote

import anyio
import pytest
from support.web.asgi_shop import COUNT, KEY, MUG, download
from support.web.markup import cells, keys, link

from distinv import Page, calls
from distinv.credentials import make_claims
from distinv.testing import jumping_clock
from distinv.web.page.frame import listing
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

EDIT = "/ui/edit-item?sku=MUG"
NEW = "/ui/new-item"
REVIEW = f"{COUNT}&show=review"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def fields(html):
    """Return the values that a browser would submit for the item form."""
    form = html.partition('<form id="item"')[2]
    found = re.findall(r'(?s)<input (?:type="hidden" )?name="(\w+)" value="(.*?)"', form)
    found += re.findall(r'(?s)name="(barcodes)".*?>(.*?)</textarea>', form)
    found += re.findall(r'name="(\w+)" value="([^"]*)" checked', form)
    return {name: unescape(value).replace("\n", "\r\n") for name, value in found}


def facts(html):
    pairs = re.findall(r"(?s)<dt>(.*?)</dt>\s*<dd>(.*?)</dd>", html)
    return [(name, " ".join(re.sub("<.*?>", "", value).split())) for name, value in pairs]


# --- Stock ------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_low_stock_lists_reorder_points_and_includes_sold_out_items(shop):
    await shop.client.put_item("GONE")
    await shop.client.set_reorder_point("MUG", reorder_point=8)
    await shop.client.set_reorder_point("FLOUR", reorder_point=2500)
    rows = cells(await shop.text("/?show=low"), "articles")
    assert [(row[0], *row[-2:]) for row in rows[1:]] == [
        ("Flour FLOUR Sold out", "0 kg", "2.5 kg"),
        ("Blue mug MUG", "5", "8"),
    ]
    await shop.client.receive({"MUG": 4})
    (row,) = await download(shop, "stock", "show=low")
    assert (row["SKU"], row["Reorder point"]) == ("FLOUR", Decimal("2.5"))


@pytest.mark.slow
async def test_location_filter_follows_the_stock(shop):
    await shop.client.put_location("back", sellable=False)
    assert keys(await shop.text("/?location=back")) == []
    await shop.client.transfer({"MUG": 2}, "main", "back")
    await shop.client.receive({"FLOUR": 10}, location="back")
    html = await shop.text("/?location=back")
    assert cells(html, "articles")[2] == ["Blue mug MUG", "2", "0", "2", "0"]
    assert "main → back" in html
    assert keys(await shop.text("/?location=back&q=o")) == ["FLOUR"]
    assert keys(await shop.text("/?location=back&show=sold-out")) == ["FLOUR"]
    assert keys(await shop.text("/?location=main&show=sold-out")) == []
    rows = [(row["Location"], row["On hand"]) for row in await download(shop, "stock", "q=mug")]
    assert rows == [("back", 2), ("main", 3)]
    await shop.client.transfer({"MUG": 2}, "back", "main")
    assert [row["SKU"] for row in await download(shop, "stock", "location=back")] == ["FLOUR"]
    assert keys(await shop.text("/?location=nowhere")) == []


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_server_with_a_damaged_store_is_shown(shop):
    repair = (await shop.cluster.followers())[0].cluster._engine.repair
    repair._fetch_at = 1 << 62
    repair.on_damage("a bad disk")
    await anyio.sleep(3)
    assert (await shop.text("/")).count("Data needs repair") == 1


@pytest.mark.slow
async def test_server_list_names_the_election_in_use(shop, monkeypatch):
    monkeypatch.setattr("distinv.web.page.stock.overview._STATUS_TIMEOUT_S", 30)
    assert "Leader election: bully" in await shop.text("/?servers=1")
    await shop.client.switch(election="ring")
    assert "Wahlverfahren: ring" in await shop.text("/?servers=1&lang=de")


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_servers_take_one_line_until_one_fails(shop):
    html = await shop.text("/")
    assert "3 of 3 running" in html
    assert "Follower" not in html
    assert "Follower" in await shop.text("/?servers=1")
    await shop.cluster.crash((await shop.cluster.followers())[0])
    await anyio.sleep(3)
    assert "Down" in await shop.text("/")


# --- Items ------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_new_item_is_created_once_and_never_replaces_another(shop):
    path = f"{NEW}?barcode=77&back={quote(COUNT)}"
    form = fields(await shop.text(path)) | {"sku": " OIL ", "name": "Oil", "unit": "l"}
    form |= {"scale": "2", "reorder_point": "1,5", "barcodes": "77"}
    for _ in range(2):
        assert (await shop.post(path, **form)).headers["location"] == COUNT
    item = await shop.client.get_item("OIL")
    assert (item.name, item.unit, item.scale, item.barcodes) == ("Oil", "l", 2, ("77",))
    assert [low.reorder_point for low in await shop.client.list_low_stock()] == [150]
    rejected = await shop.post(NEW, **form | {"sku": "MUG"})
    assert b"already exists" in rejected.body
    assert fields(rejected.body.decode())["name"] == "Oil"
    assert (await shop.client.get_item("MUG")).name == "Blue mug"


@pytest.mark.slow
async def test_invalid_item_is_rejected_as_a_whole(shop):
    many = "\n".join(map(str, range(101)))
    wrong = {"sku": " ", "scale": "13", "reorder_point": "1.5", "name": "x" * 256, "barcodes": many}
    for name, value in wrong.items():
        assert (await shop.post(NEW, **{"sku": "A", name: value})).status in (400, 422)
    assert len(await shop.client.list_items()) == 2
    form = fields(await shop.text(EDIT))
    assert b"no stock or orders" in (await shop.post(EDIT, **form | {"unit": "kg"})).body


@pytest.mark.slow
async def test_simultaneous_edits_of_different_fields_are_merged(shop):
    await shop.client.put_item("MUG", name=" Blue\nmug ", barcodes=["A", "B"])
    form = fields(await shop.text(EDIT))
    async with anyio.create_task_group() as group:
        for change in {"barcodes": "A\tC", "reorder_point": "2"}, {"barcodes": "A\r\nB\r\nD"}:
            group.start_soon(lambda change=change: shop.post(EDIT, **form | change))
    await shop.post(EDIT, **form, discontinued="yes")
    item = await shop.client.get_item("MUG")
    assert (item.name, item.discontinued) == (" Blue\nmug ", True)
    assert (sorted(item.barcodes), [*item.attributes]) == (["A", "C", "D"], ["ean"])
    assert ("Reorder point", "2") in facts(await shop.text(MUG))


@pytest.mark.slow
async def test_edit_of_a_field_that_someone_else_changed_is_questioned(shop):
    form = fields(await shop.text(EDIT)) | {"reorder_point": "3"}
    await shop.client.set_reorder_point("MUG", reorder_point=9)
    await shop.client.put_item("MUG", name="Red mug")
    html = (await shop.post(EDIT, **form)).body.decode()
    assert "someone else has changed this item (Reorder point: 9)" in html
    assert ("Reorder point", "9") in facts(await shop.text(MUG))
    saved = await shop.post(EDIT, **fields(html))
    html = await shop.text(saved.headers["location"])
    assert ("Reorder point", "3") in facts(html)
    assert "Red mug" in html


@pytest.mark.slow
async def test_unit_changes_together_with_the_reorder_point(shop):
    path = "/ui/edit-item?sku=FLOUR"
    await shop.client.set_reorder_point("FLOUR", reorder_point=2000)
    form = fields(await shop.text(path))
    await shop.post(path, **form | {"unit": "bag", "scale": "0", "confirmed": "2"})
    assert [low.reorder_point for low in await shop.client.list_low_stock()] == [2]
    assert b"(Unit: bag)" in (await shop.post(path, **form | {"reorder_point": "50"})).body
    await shop.post(path, **fields(await shop.text(path)) | {"reorder_point": ""})
    assert not await shop.client.list_low_stock()


@pytest.mark.slow
async def test_barcode_of_another_item_needs_confirmation(shop):
    html = (await shop.post(NEW, sku="CUP", barcodes="036000291452")).body.decode()
    assert "036000291452 already belongs to Blue mug (MUG)." in html
    assert (await shop.post(NEW, **fields(html))).status == 400
    assert (await shop.post(NEW, **fields(html), shared="036000291452")).status == 303


# --- Orders -----------------------------------------------------------------------------------


@pytest.mark.slow
async def test_open_orders_are_merged_paged_and_filtered(shop, monkeypatch):
    monkeypatch.setattr(listing, "ROWS", 2)
    await shop.client.backorder({"FLOUR": 1}, reference="B-1")
    await shop.client.release(await shop.client.reserve({"MUG": 1}, reference="gone"))
    for commit in True, True, False, True, False:
        await shop.client.reserve({"MUG": 1}, commit=commit)
    pages, path = [], "/ui/orders"
    while path:
        pages.append(keys(html := await shop.text(path)))
        path = link(html, "next")
    assert pages == [["1", "3"], ["4", "5"], ["6", "7"]]
    assert keys(await shop.text(link(html, "prev"))) == ["4", "5"]
    filters = {"show=held": "57", "show=all": "76", "reference=gone": "2", "sku=FLOUR": "1"}
    for query, ids in filters.items():
        assert keys(await shop.text(f"/ui/orders?{query}")) == [*ids]
    assert [row["Order"] for row in await download(shop, "orders")] == [*"134567"]


@pytest.mark.slow
async def test_downloads_name_movements_and_states_as_the_page_does(shop):
    await shop.client.reserve({"MUG": 1})
    for table, word in ("history", "Eingang"), ("orders", "Reserviert"):
        assert f';"{word}";' in await shop.text(f"/ui/download?table={table}&lang=de")


@pytest.mark.slow
@pytest.mark.parametrize("commit", [False, True])
async def test_order_page_asks_before_it_ships(shop, commit):
    order = await shop.client.reserve({"MUG": 3}, commit=commit)
    await shop.client.fulfill(order, {"MUG": 1})
    html = await shop.text("/ui/order?id=1")
    assert 'value="ship"' not in html
    question = unescape(re.search(r'href="([^"]*)#advance">Ship<', html)[1])
    html = await shop.text(question)
    assert "Has this order been paid" in html
    assert 'value="ship"' in html
    assert "Ja, Auftrag ausliefern" in await shop.text(f"{question}&lang=de")
    assert (await shop.client.level("MUG")).on_hand == 4


@pytest.mark.slow
@pytest.mark.parametrize("action", ["ship", "cancel", "commit"])
async def test_order_page_leaves_the_order_of_a_checkout_alone(shop, action):
    order = await shop.client.reserve({"MUG": 3}, reference="checkout:web:7")
    html = await shop.text(f"/ui/order?id=1&{action}=1")
    assert "Ship or cancel it there" in html
    assert 'name="action"' not in html
    refused = await shop.post("/ui/order?id=1", action=action, version=order.version)
    assert b"Nothing was booked, because the web shop" in refused.body
    assert await shop.client.get_reservation(order) == order


@pytest.mark.slow
async def test_headings_show_the_reference_if_there_is_one(shop):
    order = await shop.client.reserve({"MUG": 1}, reference="<WEB-501>")
    shipped = await shop.client.fulfill(order)
    await shop.client.reserve({"MUG": 1})
    headings = {
        "/ui/order?id=1": "Order &lt;WEB-501&gt;",
        "/ui/order?id=2": "Order 2",
        f"/ui/booking?seq={shipped.version}": "Booking &lt;WEB-501&gt;",
    }
    for path, heading in headings.items():
        html = await shop.text(path)
        assert f"<h1>{heading}" in html
        assert f"<title>{heading}" in html


@pytest.mark.slow
@pytest.mark.parametrize("name", ["orders", "history"])
async def test_search_finds_another_case_but_prefers_the_typed_one(shop, name, monkeypatch):
    monkeypatch.setattr("distinv.web.page.frame.search._SAMPLE_ROWS", 1)
    await shop.client.receive({"MUG": 9})
    for reference in "WEB-501", "till-ä", "ab", "AB", "eBay-1", "eBay-2":
        await shop.client.fulfill(await shop.client.reserve({"MUG": 1}, reference=reference))
    stored = {"web-501": "WEB-501", "TILL-Ä": "till-ä", "ab": "ab", "AB": "AB", "ebay-1": "eBay-1"}
    for typed, reference in stored.items():
        query = f"reference={quote(typed)}&sku=mug"
        assert f"<bdi>{reference}</bdi>" in await shop.text(f"/ui/{name}?{query}")
        assert {row["Reference"] for row in await download(shop, name, query)} == {reference}
    assert await download(shop, name, "reference=web-50") == []


@pytest.mark.slow
async def test_search_finds_a_checkout_by_its_order_number(shop):
    for reference in "checkout:web:1001", "checkout:web:A-7":
        await shop.client.reserve({"MUG": 1}, reference=reference)
    assert "checkout:web:1001" in await shop.text("/ui/orders?reference=1001")
    assert "checkout:web:A-7" in await shop.text("/ui/orders?reference=a-7")


@pytest.mark.slow
async def test_search_prefers_a_deleted_sku_to_another_case(shop):
    await shop.client.put_item("mug")
    await shop.client.receive({"mug": 1})
    await shop.client.ship({"mug": 1})
    await shop.client.delete_item("mug")
    assert "Blue mug" not in await shop.text("/ui/history?sku=mug")


@pytest.mark.slow
async def test_order_shows_its_goods_and_ships_once(shop):
    path = "/ui/order?id=1"
    order = await shop.client.backorder({"MUG": 8})
    await shop.client.backorder({"MUG": 4})
    order = await shop.client.fulfill(order, {"MUG": 2})
    html = await shop.text(path)
    assert cells(html, "lines")[1] == ["Blue mug MUG · main", "6", "2", "3"]
    assert ">Ship<" not in html
    assert ">Ship<" not in await shop.text(path)
    await shop.client.receive({"MUG": 3})
    assert "Not enough for all" in await shop.text(path)
    await shop.client.receive({"MUG": 4})
    assert "Goods are there" in await shop.text(path)
    amended = await shop.client.amend(order, {"MUG": 5})
    assert b"has changed" in (await shop.post(path, action="ship", version=order.version)).body
    for _ in range(2):
        assert (await shop.post(path, action="commit", version=amended.version)).status == 303
    version = (await shop.client.get_reservation(1)).version
    for _ in range(2):
        html = await shop.text(
            (await shop.post(path, action="ship", version=version)).headers["location"]
        )
        assert "Booked: −5." in html
    assert cells(html, "lines")[1] == ["Blue mug MUG · main", "0", "7"]
    assert b"no longer open" in (await shop.post(path, action="cancel", version=version)).body
    second = await shop.client.get_reservation(2)
    await shop.post("/ui/order?id=2", action="cancel", version=second.version)
    assert await shop.client.available("MUG") == 5
    assert (await shop.get("/ui/order?id=x")).status == 404


# --- History ----------------------------------------------------------------------------------


@pytest.mark.slow
async def test_history_is_paged_and_filtered(shop, monkeypatch):
    async def changes(path):
        return [row[-3] for row in cells(await shop.text(path), "history")[1:]]

    monkeypatch.setattr(listing, "ROWS", 2)
    await shop.client.put_location("back")
    await shop.client.receive({"MUG": 1, "FLOUR": 2000}, reference="DN-1", location="back")
    day = (await shop.client.adjust({"MUG": -3}, reason="damaged")).at.astimezone().date()
    assert "Damaged" in await shop.text("/ui/history")
    second = link(await shop.text("/ui/history"), "next")
    assert await changes("/ui/history") + await changes(second) == ["−3", "+2 kg", "+1", "+5"]
    assert link(await shop.text(second), "prev") == "/ui/history?location="
    assert await changes("/ui/history?reference=+DN-1") == ["+2 kg", "+1"]
    assert await changes("/ui/history?sku=036000291452&location=main") == ["−3", "+5"]
    assert await changes(f"/ui/history?to={day - timedelta(2)}&after=x") == []
    rows = await download(shop, "history", f"from={day - timedelta(1)}&to={day}")
    assert [row["Change"] for row in rows] == [-3, 2, 1, 5]
    for query in "from=x", "to=0001-01-01&from=2020-01-01", f"reference={'x' * 300}":
        assert 'id="problem"' in await shop.text(f"/ui/history?{query}")


async def test_long_search_stops_and_can_be_continued(shop, monkeypatch):
    async def nothing_yet(after, **filters):
        return Page((), ((after or (100, 0))[0] - 1, 0))

    monkeypatch.setattr(type(shop.client), "ledger", staticmethod(nothing_yet))
    html = await shop.text("/ui/history?location=main")
    assert "Only a part has been searched" in html
    assert link(html, "next") == "/ui/history?location=main&after=95-0"


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_lists_return_after_an_outage(shop):
    shop.cluster.cut(*await shop.cluster.followers())
    await anyio.sleep(5)
    for path in "/ui/orders", "/ui/history":
        assert "available again" in await shop.text(path)
    version = (await shop.get("/ui/history")).headers["etag"]
    shop.cluster.heal()
    await anyio.sleep(10)
    assert "Blue mug" in await shop.text("/ui/history", if_none_match=version)


# --- Stocktakes -------------------------------------------------------------------------------


async def counted(shop):
    return {line.sku: line.variance for line in (await shop.client.get_count(1)).lines}


@pytest.mark.slow
async def test_scan_keeps_a_count_that_another_process_adds_meanwhile(shop, monkeypatch):
    await shop.client.open_count()
    execute = type(shop.client).execute

    async def after_another_scan(client, *args, **options):
        await client.record_count(1, {"MUG": 1}, add=True)
        return await execute(client, *args, **options)

    monkeypatch.setattr(type(shop.client), "execute", after_another_scan)
    await shop.post(COUNT, code="MUG")
    assert await counted(shop) == {"MUG": -3}


@pytest.mark.slow
async def test_stray_scan_is_taken_back_once_and_keeps_later_sales(shop):
    line = f"{COUNT}&sku=MUG"
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 6})
    await shop.client.ship({"MUG": 2})
    for _ in range(2):
        assert (await shop.post(line, action="take-back", difference=1, key="k")).status == 303
    assert await counted(shop) == {"MUG": 0}
    assert b"has changed" in (await shop.post(line, action="again", difference=1)).body
    removed = await shop.post(line, action="again", difference=0)
    assert "Line removed: 5 × Blue mug (MUG)." in await shop.text(removed.headers["location"])
    assert await counted(shop) == {}
    await shop.post(COUNT, code="MUG")
    await shop.post(line, action="take-back", difference=-2)
    assert await counted(shop) == {}, "a count of 0 would write off the stock"


@pytest.mark.slow
async def test_review_asks_about_a_sale_between_two_scans(shop):
    await shop.client.open_count()
    for step in ("scan", "scan", "scan", "sale", "scan", "scan"):
        await anyio.sleep(1)
        if step == "sale":
            await shop.client.ship({"MUG": 1})
        else:
            assert (await shop.post(COUNT, code="MUG")).status == 303
    await shop.post(f"{COUNT}&sku=MUG", action="take-back", difference=0)
    assert "Left during the count: 1." in await shop.text(REVIEW)
    assert b"Answer the questions" in (await shop.post(REVIEW, action="apply")).body
    assert (await shop.post(REVIEW, action="apply", **{"side-MUG": "uncounted"})).status == 303
    assert (await shop.client.level("MUG")).on_hand == 4


@pytest.mark.slow
async def test_second_stocktake_of_a_large_location_asks_when_the_first_began(shop):
    skus = [f"PART-{number}" for number in range(5_000)]
    for half in skus[:2_500], skus[2_500:]:
        await shop.client.execute([calls.put_item(sku) for sku in half])
        await shop.client.receive(dict.fromkeys(half, 1))
    await shop.client.open_count()
    await shop.client.record_count(await shop.client.open_count(), dict.fromkeys(skus, 1))
    asked = await shop.text(f"{COUNT}&show=uncounted")
    assert "Enter when the first one began" in asked
    assert keys(asked) == []
    assert keys(await shop.text(f"{COUNT}&show=uncounted&since=2000-01-01T08:00")) == ["MUG"]


async def test_items_of_another_stocktake_are_left_out_since_a_time(shop):
    await shop.client.open_count()
    await shop.client.receive({"FLOUR": 500})
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 5})
    query = "show=uncounted&since=2000-01-01T08:00"
    assert keys(await shop.text(f"{COUNT}&{query}")) == ["FLOUR"]
    assert [row["SKU"] for row in await download(shop, "stocktake", f"id=1&{query}")] == ["FLOUR"]
    assert "since=2000" in await shop.text(f"{COUNT}&since=2000-01-01T08:00")
    none_found = await shop.post(f"{COUNT}&{query}&sku=FLOUR", action="none")
    assert "Every item with stock" in await shop.text(none_found.headers["location"])
    mistyped = await shop.text(f"{COUNT}&show=uncounted&since=Monday")
    assert "unambiguous date" in mistyped
    assert keys(mistyped) == []


@pytest.mark.slow
async def test_uncounted_items_can_be_counted_as_none(shop):
    path = f"{COUNT}&show=uncounted"
    await shop.client.open_count()
    assert keys(await shop.text(path)) == ["MUG"]
    await shop.client.receive({"FLOUR": 500})
    rows = await download(shop, "stocktake", "id=1&show=uncounted")
    assert [row["Expected"] for row in rows] == [Decimal("0.5"), 5]
    await shop.post(COUNT, code="MUG")
    for sku in "MUG", "FLOUR":
        await shop.post(f"{path}&sku={sku}", action="none")
    assert await counted(shop) == {"MUG": -4, "FLOUR": -500}
    assert "Every item with stock" in await shop.text(path)
    assert [row["Difference"] for row in await download(shop, "stocktake", "id=1")] == [-0.5, -4]


def apply_address(html):
    return re.search(r'action="([^"]*version=[^"]*)"', html)[1].replace("&amp;", "&")


@pytest.mark.slow
async def test_only_the_reviewed_differences_are_applied(shop):
    async def review():
        html = await shop.text(REVIEW)
        return facts(html), apply_address(html)

    await shop.client.execute([calls.put_item("CUP"), calls.put_item("SALT", unit="kg", scale=1)])
    lines = {"MUG": 1, "CUP": 3, "FLOUR": 250, "SALT": 5}
    await shop.client.record_count(await shop.client.open_count(), lines)
    totals, shown = await review()
    assert [value for _, value in totals] == ["4", "−1 (+3, −4)", "+0.75 kg"]
    await shop.post(COUNT, code="MUG")
    assert b"Nothing was booked" in (await shop.post(shown, action="apply")).body
    assert b"have changed" in (await shop.post(shown, action="apply", sums="yes")).body
    assert await shop.client.available("MUG") == 5
    _, shown = await review()
    for _ in range(2):
        done = await shop.post(shown, action="apply", sums="yes", key="a")
        assert done.status == 303
    assert await shop.client.available("MUG") == 2


@pytest.mark.slow
async def test_scan_at_the_moment_of_applying_prevents_the_booking(shop, monkeypatch):
    await shop.client.open_count()
    shown = apply_address(await shop.text(REVIEW))
    apply = type(shop.client).apply_count

    async def after_a_scan(client, *args, **options):
        await client.record_count(1, {"MUG": 1})
        return await apply(client, *args, **options)

    monkeypatch.setattr(type(shop.client), "apply_count", after_a_scan)
    done = await shop.post(shown, action="apply")
    assert b"have changed" in done.body
    assert await shop.client.available("MUG") == 5


# --- Rights and text --------------------------------------------------------------------------


@pytest.mark.slow
async def test_buttons_follow_the_rights_and_locations_of_the_credential(shop):
    async def buttons():
        paths = "/", MUG, EDIT, "/ui/order?id=1", COUNT, REVIEW
        html = "".join([await shop.text(path) for path in paths])
        html += (await shop.post(COUNT, code="?")).body.decode()
        labels = "New item", "Edit the item", "Save", "Ship", "Count again", "Assign to an item"
        return [
            label for label in labels if re.search(f'>{label}</(a|button)>|title="{label}"', html)
        ]

    await shop.client.reserve({"MUG": 1})
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 1})
    assert len(await buttons()) == 6
    await shop.sign_in(make_credential(KEY, make_claims("a", "read,sell,count")))
    assert await buttons() == ["Ship", "Count again"]
    await shop.sign_in(make_credential(KEY, make_claims("b", "read,sell,count", locations=["x"])))
    assert await buttons() == []


@pytest.mark.slow
async def test_lists_escape_user_text(shop):
    text = '"></textarea><i>{0}'
    await shop.client.put_item(text, name=text, unit=text, barcodes=[text])
    await shop.client.put_location(text)
    await shop.client.receive({text: 1}, location=text, reference=text, note=text)
    await shop.client.backorder({text: 2}, location=text, reference=text)
    await shop.client.open_count(location=text)
    paths = "/?location=", "/ui/edit-item?sku=", f"{NEW}?barcode=", "/ui/order?id=1&x="
    paths += "/ui/orders?sku=", "/ui/history?reference=", f"{COUNT}&show=uncounted&code="
    for path in paths:
        html = await shop.text(path + quote(text))
        assert "<i>" not in html
        assert "&lt;i&gt;{0}" in html
