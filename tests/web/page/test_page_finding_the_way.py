"""Searches, sign-ins, addresses and reports that must not end in a dead end."""

import base64

import pytest
from support.web.asgi_shop import KEY, download
from support.web.markup import cells, keys
from support.web.tab import Tab

from distinv.credentials import make_claims, write_credential
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

ANN = write_credential(make_credential(KEY, make_claims("ann", "warehouse")))


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture(autouse=True)
async def branches(shop):
    for name in "york", "leeds":
        await shop.client.put_location(name)
        receipt = await shop.client.receive({"MUG": 10}, location=name)
    await shop.stock.wait(receipt.seq)


@pytest.fixture
def stranger(shop):
    """A tab that must sign in."""
    return Tab(shop.app, x_forwarded_for="10.0.0.9")


async def found(shop, query):
    return [int(key) for key in keys(await shop.text(f"/ui/orders?{query}"))]


async def test_sold_out_at_a_workplace_has_only_its_stock(shop):
    await shop.client.reserve({"MUG": 10}, location="york")
    query = "location=york&show=sold-out"
    headings, row = cells(await shop.text(f"/?{query}"), "articles")
    assert headings == ["Item", "On hand", "Reserved", "Available", "Reorder point"]
    assert row[1:] == ["10", "10", "0", "–"]
    (line,) = await download(shop, "stock", query)
    assert (line["On hand"], line["Available"], line["Location"]) == (10, 0, "york")
    assert "Available at all locations" not in line


async def test_download_of_low_stock_at_a_workplace_has_both_figures(shop):
    await shop.client.set_reorder_point("MUG", 30)
    (line,) = await download(shop, "stock", "location=york&show=low")
    assert (line["Available"], line["Available at all locations"]) == (10, 25)


async def test_low_stock_at_a_workplace_has_the_items_that_never_had_stock(shop):
    for sku in "NEW", "UNWATCHED", "OF-LEEDS":
        await shop.client.put_item(sku)
    await shop.client.receive({"OF-LEEDS": 1}, location="leeds")
    for sku in "NEW", "OF-LEEDS":
        await shop.client.set_reorder_point(sku, 5)
    (line,) = await download(shop, "stock", "location=york&show=low")
    assert line["SKU"] == "NEW"
    assert await download(shop, "stock", "location=york&show=sold-out") == []


async def test_reference_is_found_at_another_location(shop):
    address = "/ui/orders?location=york&reference=a-7"
    version = (await shop.get(address)).headers["etag"]
    order = await shop.client.reserve({"MUG": 1}, location="leeds", reference="A-7")
    html = await shop.text(address, if_none_match=version)
    assert keys(html) == [str(order.id)]
    assert "<b>leeds</b>" in html
    assert await found(shop, "location=york&sku=MUG") == []


@pytest.mark.parametrize("location", ["york", "leeds", ""])
async def test_limited_credential_finds_the_orders_that_it_can_list(shop, location):
    own = await shop.client.reserve({"MUG": 1}, location="main", reference="A-7")
    named = await shop.client.reserve({"MUG": 1}, location="leeds", reference="A-7")
    other = await shop.client.reserve({"MUG": 1}, location="leeds")
    claims = make_claims("ann", "till", locations=["york", "main"])
    await shop.sign_in(make_credential(KEY, claims))
    assert await found(shop, f"location={location}&reference=A-7") == [named.id, own.id]
    assert await found(shop, f"location={location}&reference=Order+{other.id}") == [other.id]
    listed = {"york": [], "leeds": [named.id, other.id], "": [own.id, named.id, other.id]}
    assert await found(shop, f"location={location}") == listed[location]
    assert await found(shop, f"location={location}&sku=MUG") == listed[location]
    file = await shop.text(f"/ui/download?table=orders&location={location}&reference=A-7")
    assert ("main" in file, "leeds" in file) == (True, True)


async def test_order_is_found_by_its_title_or_number(shop):
    plain = await shop.client.reserve({"MUG": 1}, location="leeds")
    named = await shop.client.reserve({"MUG": 1}, reference="1001")
    for text in "Order+{}", "order+%23{}", "Auftrag+{}", "{}":
        assert await found(shop, f"location=york&reference={text.format(plain.id)}") == [plain.id]
    assert await found(shop, "reference=Order+1001") == [named.id]
    assert await found(shop, f"reference=Order+{named.id}") == [named.id]
    assert await found(shop, f"reference={named.id}") == []
    assert await found(shop, f"reference={plain.id}&sku=FLOUR") == []
    assert await found(shop, f"reference={plain.id}&show=waiting") == []
    assert await found(shop, "reference=Order+0") == []


async def test_sign_in_returns_to_the_opened_address_after_a_wrong_file(stranger):
    address = "/ui/article?sku=MUG&location=leeds"
    await stranger.open(address)
    assert "not accepted" in await stranger.press("Sign in", credential="wrong")
    assert "Blue mug" in await stranger.press("Sign in", credential=ANN)
    assert stranger.path == address


@pytest.mark.parametrize(
    "back",
    ["//other.example/", "https://other.example/", "/\\other.example", "/ui/../items", "/items"],
)
async def test_sign_in_returns_only_to_a_path_of_the_page(shop, back):
    answer = await shop.post("/ui/sign-in", credential=ANN, back=back)
    assert answer.headers["location"] == "/?location="


@pytest.mark.parametrize(
    "text", [f"{KEY.hex()}\n", base64.b64encode(KEY).decode()], ids=["hex", "base64"]
)
async def test_cluster_key_is_named_as_the_wrong_file(stranger, text):
    await stranger.open("/")
    assert "This file is a cluster key" in await stranger.press("Sign in", credential=text)
    assert (stranger.status, stranger.cookies) == (403, {})
    assert text.strip() not in stranger.html


@pytest.mark.parametrize(
    ("path", "status"), [("/ui", 404), ("/ui/", 404), ("/ui/order/6", 404), ("/ui/backup", 405)]
)
async def test_unknown_address_gets_a_page(shop, path, status):
    tab = Tab(shop.app)
    assert "There is no page at this address." in await tab.open(path)
    assert tab.status == status
    assert 'data-url=""' in tab.html  # A live update would replace the message.
    assert (await shop.get("/unknown")).json["code"] == "no_such_path"


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ("from=2020-02-01&to=2020-01-31", "The first day is after the last day."),
        ("to=2020-01-31", "there was no stock or movement in this period"),
        ("to=2020-01-31&location=york", "york had no stock or movement in this period"),
    ],
)
async def test_report_that_fails_stays_on_its_form(shop, query, problem):
    tab = Tab(shop.app)
    assert problem in await tab.open(
        f"/ui/download?table=report&by=location&dated_by=event&{query}"
    )
    for entered in 'value="2020-01-31"', 'value="location" selected', 'value="event" selected':
        assert entered in tab.html
    assert 'data-url="/ui/report?' in tab.html
