"""The page shows the claims of tills as sales that are not in the books, and never as orders."""

from __future__ import annotations

import pytest
from support.web.asgi_shop import MUG, AsgiShop, download
from support.web.markup import cells, keys, link

from distinv import LiveStock, calls
from distinv.api import query_builders
from distinv.testing import jumping_clock
from distinv.web.app import make_app
from distinv.web.page import listing

pytestmark = pytest.mark.anyio

CLAIM = "/ui/order?id=1"
WORDS = "sold, but not in the books"
HEADING = WORDS.capitalize()


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture(params=["waiting", "committed"])
async def claim(shop, request):
    claim = await shop.client.backorder({"MUG": 2}, reference="distinv-till:front:7")
    if request.param == "committed":
        return await shop.client.commit(claim)
    return claim


@pytest.mark.slow
async def test_every_view_names_a_claim_and_says_what_to_do(shop, claim):
    for path in "/", MUG, "/ui/orders", "/ui/claims", "/ui/claims?sku=MUG", f"{CLAIM}&ship=1":
        html = await shop.text(path)
        assert f"{WORDS}. Enter the missing delivery or count the item." in html
        for text in "Goods are there", "Open orders", "Backordered</th>", 'value="ship"':
            assert text not in html
        assert "· Backordered" not in html
        assert "· Committed" not in html
        german = await shop.text(path, accept_language="de")
        assert "verkauft, aber nicht in den Büchern" in german
    for show in "open", "waiting", "committed", "all":
        assert keys(await shop.text(f"/ui/orders?show={show}")) == []
    assert await download(shop, "orders") == []
    assert keys(await shop.text("/ui/claims")) == ["1 MUG"]
    assert keys(await shop.text("/ui/claims?sku=FLOUR")) == []


@pytest.mark.slow
async def test_claimed_units_are_neither_reserved_nor_backordered(shop, claim):
    await shop.client.backorder({"MUG": 4})
    assert cells(await shop.text(MUG), "levels")[1] == ["main", "5", "0", "4", "2"]
    _, row = await download(shop, "stock")
    assert (row["Reserved"], row["Backordered"], row[HEADING]) == (0, 4, 2)
    html = await shop.text("/ui/order?id=2")
    assert cells(html, "lines")[1][-1] == "1"
    assert WORDS in html
    assert "Other backorders" not in html


@pytest.mark.slow
@pytest.mark.parametrize("language", ["en", "de"])
async def test_stock_download_with_claims_can_be_imported(shop, claim, language, tmp_path):
    path = tmp_path / "stock.csv"
    path.write_bytes((await shop.get(f"/ui/download?table=stock&lang={language}")).body)
    await shop.client.receive({"MUG": 1})
    await shop.client.import_file(path, kind="set")
    assert (await shop.client.level("MUG")).on_hand == 5


@pytest.mark.slow
async def test_claim_cannot_be_shipped_committed_or_amended(shop, claim):
    for action in "ship", "commit", "amend":
        answer = await shop.post(CLAIM, action=action, version=claim.version)
        assert answer.status == 400
        assert b"only the till can book this sale" in answer.body
    assert (await shop.client.get_reservation(claim)).version == claim.version


@pytest.mark.slow
async def test_orphaned_claim_can_be_released_after_a_warning(shop, claim):
    assert 'value="cancel"' not in await shop.text(CLAIM)
    assert "only if the till has lost its data" in await shop.text(f"{CLAIM}&cancel=1")
    for _ in range(2):
        assert (await shop.post(CLAIM, action="cancel")).status == 303
    assert "count the item to correct its stock" in await shop.text(CLAIM)
    assert WORDS not in await shop.text(MUG)


@pytest.mark.slow
async def test_claim_shrinks_and_disappears_as_the_till_books_it(shop, claim):
    await shop.client.fulfill(claim, {"MUG": 1})
    assert cells(await shop.text(MUG), "levels")[1] == ["main", "4", "0", "1"]
    await shop.client.set_on_hand("MUG", 3, force=True, reason="count")
    await shop.client.fulfill(claim, occurred_at=claim.created_at)
    for path in "/", MUG, CLAIM:
        assert WORDS not in await shop.text(path)
    assert keys(await shop.text("/ui/orders?show=all")) == []
    assert b"the sale has been booked" in (await shop.post(CLAIM, action="cancel")).body


@pytest.mark.slow
async def test_plain_live_stock_lists_no_reservations(shop, claim, monkeypatch):
    monkeypatch.delattr(query_builders, "list_reservations")
    async with LiveStock(shop.client) as stock:
        await stock.wait()
        assert stock.available("MUG") == 3


@pytest.mark.slow
@pytest.mark.parametrize("is_loaded", [False, True])
async def test_first_page_of_a_new_app_shows_old_claims(shop, claim, is_loaded):
    for _ in range(40):
        await shop.client.receive({"FLOUR": 1})
    async with LiveStock(shop.client) as stock:
        if is_loaded:
            await stock.wait()
        app = make_app(shop.client, hosts=["localhost"], direct=True, stock=stock)
        async with app.router.lifespan_context(app):
            second = AsgiShop(shop.cluster, shop.client, stock, app)
            assert keys(await second.text("/ui/claims")) == ["1 MUG"]
            assert stock.copy.till_claims.units("MUG").total == 2
            assert stock.is_current
            await shop.client.fulfill(claim)
            assert keys(await second.text("/ui/claims")) == []


async def test_rejection_does_not_call_a_claim_an_order(shop):
    await shop.client.commit(
        await shop.client.backorder({"MUG": 4}, reference="distinv-till:front:7")
    )
    await shop.stock.catch_up()
    answer = await shop.post(MUG, action="adjust", quantity="2", key="a")
    assert f"Some of them are removed or {WORDS}".encode() in answer.body
    assert b"orders need" not in answer.body
    assert b"since been sold" in (await shop.post("/ui/undo?seq=3")).body


@pytest.mark.slow
async def test_claims_do_not_crowd_orders_out_of_the_list(shop, monkeypatch):
    monkeypatch.setattr(listing, "ROWS", 2)
    ids = []
    for number in range(3):
        claim = calls.backorder({"FLOUR": 1}, reference=f"distinv-till:front:{number}")
        await shop.client.execute([claim] * 30)
        ids.append(str((await shop.client.backorder({"MUG": 1}, reference="till:front:5")).id))
    for show, expected in ("open", ids), ("waiting", ids), ("all", ids[::-1]):
        html = await shop.text(f"/ui/orders?show={show}")
        assert keys(html) == expected[:2]
        assert keys(await shop.text(link(html, "next"))) == expected[2:]
