"""The view of the link to WooCommerce, used without JavaScript."""

from datetime import UTC, datetime, timedelta

import httpx
import pytest
from msgspec.structs import replace
from starlette.responses import Response
from support.web.asgi_shop import KEY as CLUSTER_KEY
from support.web.tab import Tab
from support.woocommerce import KEY, SECRET, URL, FakeShop

from distinv.credentials import make_claims, write_credential
from distinv.errors import HistoryMismatch
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential
from distinv.woocommerce.api import Shop, ShopError
from distinv.woocommerce.link import Link

pytestmark = pytest.mark.anyio

VIEW = "/ui/woocommerce"
NOTICE = "The link to WooCommerce needs you."
START = {"arrived_at": "2026-01-31T08:00", "utc_offset": "+02:00"}


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
def web():
    return FakeShop()


@pytest.fixture
async def link(shop, web, tmp_path):
    (tmp_path / "key").write_text(f"{KEY} {SECRET}")
    async with Shop(URL, tmp_path / "key", transport=httpx.ASGITransport(web)) as api:
        shop.app.state.web_shop_link = Link(api, shop.client, shop.stock, tmp_path)
        yield shop.app.state.web_shop_link


@pytest.fixture
def tab(shop):
    return Tab(shop.app)


async def preview(tab, **fields):
    await tab.open(VIEW)
    return await tab.press("Show the preview", **START | fields)


async def start(tab, link, **fields):
    await preview(tab, **fields)
    await tab.press("Start the link")
    await link.once()
    return await tab.open(VIEW)


async def sold_out_products(shop, web, *skus):
    for sku in skus:
        await shop.client.put_item(sku)
    return [web.add_product(sku, 3) for sku in skus]


def early_return(web, product):
    """Add an order that was completed before the start, and is refunded now."""
    order = web.place({product: 1}, "completed")
    web.orders[order].completed = datetime(2026, 1, 1, tzinfo=UTC)
    web.refund(order, {product: 1})
    return order


async def test_page_without_a_link_has_no_view(tab):
    assert NOTICE not in await tab.open("/")
    assert "Link to WooCommerce" not in await tab.open("/ui/files")
    await tab.open(VIEW)
    assert tab.status == 404


async def test_link_changes_nothing_until_its_preview_is_confirmed(shop, tab, web, link):
    mug = web.add_product("MUG", 9, name="<b>Mug</b>")
    web.add_product("NEW", 1, name="<i>New</i>")
    web.place({mug: 2})
    assert NOTICE in await tab.open("/")
    assert "Link to WooCommerce" in await tab.open("/ui/files")
    assert "MUG 7 5" in await preview(tab, source="web")
    assert "&lt;b&gt;Mug" in tab.html
    assert "&lt;i&gt;New" in tab.html
    await link.once()
    assert (web.updates, await shop.client.available("MUG")) == ([], 5)
    await tab.press("Start the link")
    assert link.confirmation.start == datetime(2026, 1, 31, 6, tzinfo=UTC)
    assert link.confirmation.source == "web"
    await link.once()
    assert (web.figure(mug), await shop.client.available("MUG")) == (3, 3)
    assert "Last good round: 20" in await tab.open(VIEW)
    assert NOTICE not in await tab.open("/")


async def test_confirmation_has_the_settings_that_its_own_preview_showed(shop, tab, link):
    await preview(tab, source="first")
    await preview(Tab(shop.app), source="second")
    await tab.press("Start the link")
    assert link.confirmation.source == "first"


@pytest.mark.parametrize("time", ["", "2026-01-31", "2999-01-01T00:00"])
async def test_preview_needs_a_start_in_the_past(tab, web, link, time):
    assert "time in the past" in await preview(tab, arrived_at=time)
    assert (tab.status, web.requests) == (400, [])


async def test_answer_settles_only_the_question_that_was_shown(shop, tab, web, link):
    mug = web.add_product("MUG", 5)
    order = early_return(web, mug)
    assert f"Order woocommerce/{order} is not booked yet" in await start(tab, link)
    answer = tab.button("Save the answer", shown="0")
    assert NOTICE in await tab.open("/")
    assert "vor der Startzeit" in await Tab(shop.app, accept_language="de").open(VIEW)
    assert "Saved." in await answer()
    other = early_return(web, mug)
    assert [question.order for question in (await link.once()).questions] == [
        f"woocommerce/{other}"
    ]
    assert "not open" in await answer()


async def test_acceptance_covers_only_the_products_that_were_shown(shop, tab, web, link):
    shown = await sold_out_products(shop, web, *"ABCD")
    assert "Many products would go off sale" in await start(tab, link)
    later = await sold_out_products(shop, web, *"EFGH")
    await link.once()
    await tab.press("Accept")
    await link.once()
    assert [web.figure(product) for product in shown + later] == [0] * 4 + [3] * 4


@pytest.mark.parametrize(("rights", "locations"), [("warehouse", ()), ("till", ["Annex"])])
async def test_every_form_needs_the_right_to_book_orders(shop, tab, web, link, rights, locations):
    await shop.client.put_location("Annex")
    early_return(web, web.add_product("MUG", 5))
    await sold_out_products(shop, web, *"ABCD")
    visitor = Tab(shop.app)
    credential = make_credential(CLUSTER_KEY, make_claims("eva", rights, locations=locations))
    await visitor.post("/ui/sign-in", credential=write_credential(credential))

    async def check_refused(action, **fields):
        before = link.files.decisions()
        assert "You may not book orders" in await tab.form(action).submit(visitor, **fields)
        assert (visitor.status, link.files.decisions()) == (403, before)

    await tab.open(VIEW)
    await check_refused("preview", **START)
    await preview(tab)
    await check_refused("confirm")
    await start(tab, link)
    await check_refused("answer", shown="0")
    await check_refused("accept")


async def test_failure_of_the_web_shop_is_shown_as_text_without_the_secret(tab, web, link):
    async def fail(request):
        return Response(f"<script>{SECRET}", 500)

    web.before = fail
    assert "has failed" in await preview(tab)
    web.before = None
    await start(tab, link)
    web.before = fail
    with pytest.raises(ShopError):
        await link.once()
    assert "figures stand still" in await tab.open(VIEW)
    assert "<script>" not in tab.html
    assert SECRET not in tab.html
    assert NOTICE in await tab.open("/")


async def test_damaged_file_of_the_link_does_not_hide_the_stock(tab, link):
    link.files.path.write_text("{")
    assert NOTICE in await tab.open("/")
    assert "is damaged" in await tab.open(VIEW)


async def test_restore_needs_a_new_preview_but_no_new_start(tab, link):
    await start(tab, link, source="web")
    decisions = link.files.decisions()
    confirmed = decisions.confirmation
    decisions.confirmation = replace(confirmed, cluster_id=1)
    decisions.confirmed_at -= timedelta(days=1)
    link.files.save(decisions)
    with pytest.raises(HistoryMismatch):
        await link.once()
    assert "was restored" in await tab.open(VIEW)
    await tab.press("Show the preview")
    await tab.press("Start the link")
    assert link.confirmation == confirmed
    assert "Last good round" in tab.text
