"""A Shopify shop without SKUs, from its first list to the file that it gets back."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab
from support.web.web_shops import SHOPIFY, WOOCOMMERCE, rows_of, send

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("current_files", "paid_at_till")]

ORDERS = "Name,Financial Status,Discount Code,Lineitem quantity,Lineitem name,Lineitem sku\n"
PRODUCTS = "shirt,Shirt,Size,S", "shirt,Shirt,Size,M", "mug,Mug,Title,Default Title"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


def export(on_hand, committed=(0, 0, 0), skus=("", "", "")):
    rows = zip(PRODUCTS, skus, on_hand, committed, strict=True)
    return SHOPIFY + "".join(
        f"{product},{sku},main,0,0,{ordered},{units - ordered},{units},\n"
        for product, sku, units, ordered in rows
    )


async def book(tab, text, kind, *, is_first=False):
    await tab.upload(text, kind)
    assert ("lines without a SKU?" in tab.text) == is_first
    if is_first:
        await tab.form("answer").submit(tab, **tab.choice("by their names"))
    await tab.form("book").submit(tab)


async def stock(client):
    return {item.sku: (await client.level(item.sku)).on_hand async for item in client.iter_items()}


async def sent(tab, text):
    rows = rows_of(await send(tab, text))
    return [(row["Option1 Value"], row["SKU"], int(row["On hand (new)"])) for row in rows]


async def test_shop_starts_without_skus_and_adds_them_later(tab, client):
    await book(tab, export((10, 20, 30)), "set", is_first=True)
    old_orders = ORDERS + "#1,paid,SALE,2,Shirt - S,\n#1,,,1,Mug,\n"
    await book(tab, old_orders, "orders", is_first=True)
    old_orders += "#2,paid,,3,Shirt - M,\n"
    await book(tab, old_orders, "orders")
    await client.ship({"Shirt - S": 1, "Mug": 4})
    assert await stock(client) == {"Shirt - S": 7, "Shirt - M": 17, "Mug": 25}
    before = export((10, 20, 30), (2, 3, 1))
    assert await sent(tab, before) == [("S", "", 9), ("Default Title", "", 26)]

    skus = "S-1", "S-2", "M-1"
    with_skus = export((10, 20, 30), (2, 3, 1), skus)
    assert await sent(tab, with_skus) == [("S", "S-1", 9), ("Default Title", "M-1", 26)]
    await book(tab, export((7, 17, 24), skus=skus), "set")
    orders = old_orders.replace("#2,paid", "#2,voided") + "#3,paid,,5,Renamed mug,M-1\n"
    await book(tab, orders + "#4,paid,,1,Shirt - S,\n", "orders")
    # The list is a count, which is taken to include the goods of the voided order.
    assert await stock(client) == {"Shirt - S": 6, "Shirt - M": 17, "Mug": 19}
    renamed = export((6, 17, 30), skus=skus).replace("Mug", "Renamed mug")
    assert await sent(tab, renamed) == [("Default Title", "M-1", 19)]


async def test_woocommerce_finds_a_product_without_a_sku_by_its_id(tab, client):
    text = WOOCOMMERCE + "7,simple,,Mug,,1,5,9\n"
    await book(tab, text, "set", is_first=True)
    await client.ship({"Mug": 1})
    assert await send(tab, text) == "ID,SKU,Stock\r\n7,,4\r\n"
    assert await send(tab, text.replace("Mug", "Big mug")) == "ID,SKU,Stock\r\n7,,4\r\n"
    assert await send(tab, text.replace("7,", ",")) == ""
    assert await send(tab, text + "8,simple,,Mug,,1,5,9\n") == ""


async def test_delivery_finds_the_variants_of_a_list_with_the_same_headings(tab, client):
    await tab.upload("Item,Variant,Stock\nShirt,S,3\nShirt,M,4\n", "set")
    await tab.form("answer").submit(tab, **tab.choice("as the variant"))
    await tab.form("book").submit(tab)
    await tab.upload("Item,Variant,Stock\nShirt,S,1\nShirt,M,2\n", "receive")
    await tab.form("answer").submit(tab, **tab.choice("se 'Stock'"))
    await tab.form("book").submit(tab)
    assert await stock(client) == {"Shirt-S": 4, "Shirt-M": 6}
