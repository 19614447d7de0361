"""The page's advice on orders that were shipped after a count, or cancelled after shipping."""

from datetime import UTC, datetime, timedelta

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

BOOK = "Book the file"
SHOPIFY = (
    "Name,Financial Status,Fulfillment Status,Fulfilled at,Created at,Lineitem quantity,"
    "Lineitem sku,Lineitem fulfillment status,Cancelled at\n"
)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    """A client of a shop that counted 30 mugs five days ago."""
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.set_on_hand("MUG", 30, reason="count", force=True, occurred_at=ago(5))
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


def ago(days):
    return datetime.now(UTC).replace(microsecond=0) - timedelta(days=days)


async def preview(tab, file):
    await tab.open("/ui/files")
    return await tab.form("upload").submit(tab, file, kind="orders")


async def test_page_asks_about_each_shipped_order_that_is_cancelled(client, tab):
    rows = [f"#{number},paid,fulfilled,{ago(2)},{ago(3)},3,MUG,fulfilled," for number in (1, 2)]
    await preview(tab, SHOPIFY + "\n".join(rows))
    await tab.press(BOOK)
    for number, truth in (1, "they are not back"), (2, "as returned"):
        rows[number - 1] += str(ago(1))
        text = await preview(tab, SHOPIFY + "\n".join(rows))
        assert text.count("Did this cancelled parcel come back?") == 1
        assert f"Order '#{number}' was cancelled after it was shipped" in text
        assert BOOK not in text
        await tab.press("Update the preview", **tab.choice(truth))
        await tab.press(BOOK)
    assert await client.available("MUG") == 27


async def test_only_a_file_without_shipping_words_asks_which_dates_apply(tab):
    row = f"#1,paid,fulfilled,{ago(4)},{ago(6)},3,MUG,fulfilled,"
    assert BOOK in await preview(tab, SHOPIFY + row)
    assert "Which dates apply?" in await preview(tab, f"Order,Zorp,SKU,Quantity\n1,{ago(6)},MUG,3")
