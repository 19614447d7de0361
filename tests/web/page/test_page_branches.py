"""The page in a chain of branches, tested without a browser or JavaScript."""

import re
from datetime import timedelta
from urllib.parse import urlencode

import anyio
import pytest
from support.web.asgi_shop import COUNT, KEY, MUG, download
from support.web.forms import forms_in
from support.web.markup import keys
from support.web.tab import Tab

from distinv import Line
from distinv.credentials import make_claims
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("no_saved_layouts")]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture(autouse=True)
async def branches(shop):
    for name in "york", "leeds":
        await shop.client.put_location(name)
        receipt = await shop.client.receive({"MUG": 10}, location=name)
    await shop.stock.wait(receipt.seq)


def selected(html):
    return set(re.findall(r'<option value="(?:at )?(main|york|leeds)" selected', html))


async def upload(browser, location, text, kind="receive"):
    return await browser.upload(text, kind, path=f"/ui/files?location={location}")


async def mugs(shop):
    return [(await shop.client.level("MUG", name)).on_hand for name in ("main", "york", "leeds")]


@pytest.mark.slow
@pytest.mark.parametrize("chosen", ["york", ""])
async def test_every_link_and_form_keeps_the_location(shop, chosen):
    await shop.client.open_count(location="york")
    await shop.client.record_count(1, {"MUG": 9})
    await shop.client.reserve({"MUG": 1}, location="york")
    await shop.client.purchase({"MUG": 1}, location="york")
    to_visit = {"/": f"/?location={chosen}"}
    visited = {"/ui/locations", "/ui/download"}
    while to_visit:
        path, address = to_visit.popitem()
        visited.add(path)
        html = (await shop.text(address, cookie="distinv-location=leeds")).replace("&amp;", "&")
        assert selected(html) <= {"york", chosen or "main"}, address
        for form in re.findall("(?s)<form.*?</form>", html):
            assert re.search(f'method="post"[^>]*location={chosen}|name="location"', form), form
        for link in re.findall('<a [^>]*href="(/[^"#]*)', html):
            assert link.count(f"location={chosen}") == 1, link
            if link.partition("?")[0] not in visited:
                to_visit[link.partition("?")[0]] = link
    assert visited >= {"/ui/order", "/ui/booking", "/ui/stocktake", "/ui/report", "/ui/edit-item"}


@pytest.mark.slow
async def test_only_a_new_tab_starts_at_the_remembered_location(shop):
    cookie = (await shop.get("/?location=york")).headers["set-cookie"].partition(";")[0]
    assert selected(await shop.text(MUG, cookie=cookie)) == {"york"}
    assert selected(await shop.text("/", cookie=cookie, sec_fetch_site="same-origin")) == set()
    assert selected(await shop.text(MUG, cookie="distinv-location=gone")) == set()
    assert "Max-Age=0" in (await shop.get("/?location=", cookie=cookie)).headers["set-cookie"]
    assert "set-cookie" not in (await shop.get("/?location=leeds", if_none_match='"a"')).headers


@pytest.mark.slow
async def test_location_that_is_changed_in_a_form_holds(shop):
    answer = await shop.post(f"{MUG}&location=york", quantity=1, location="leeds")
    assert "location=leeds" in answer.headers["location"]
    assert await mugs(shop) == [5, 10, 11]


@pytest.mark.slow
async def test_clerk_who_looks_at_another_branch_must_choose_where_to_book(shop):
    claims = make_claims("clerk", "read,receive,count", locations=["york"])
    signed_in = await shop.sign_in(make_credential(KEY, claims))
    assert signed_in.headers["location"] == "/?location=york"
    assert "Choose…" in await shop.text(f"{MUG}&location=leeds")
    assert (await shop.post(f"{MUG}&location=leeds", quantity=1)).status == 403
    assert "You cannot book at leeds" in await shop.text("/ui/scan?location=leeds")
    assert await mugs(shop) == [5, 10, 10]


@pytest.mark.slow
async def test_return_goes_to_the_chosen_location(shop):
    sale = await shop.client.purchase({"MUG": 1}, location="leeds")
    assert selected(await shop.text(f"/ui/booking?seq={sale.seq}&location=york")) == {"york"}


@pytest.mark.slow
async def test_sold_out_follows_the_stock_of_the_branch(shop):
    address = "/?location=york&show=sold-out"
    assert keys(await shop.text(address)) == []
    order = await shop.client.reserve({"MUG": 10}, location="york")
    assert keys(await shop.text(address)) == ["MUG"]
    assert keys(await shop.text("/?location=leeds&show=sold-out")) == []
    await shop.client.release(order.id)
    assert keys(await shop.text(address)) == []


@pytest.mark.slow
async def test_orders_and_report_are_those_of_the_branch(shop):
    for name in "leeds", "york":
        order = await shop.client.reserve({"MUG": 1}, location=name)
    assert keys(await shop.text("/ui/orders?location=york")) == [str(order.id)]
    await shop.client.release(order.id)
    assert keys(await shop.text("/ui/orders?location=york&show=all")) == [str(order.id)]
    assert [row["Location"] for row in await download(shop, "report", "location=york")] == ["york"]


@pytest.mark.slow
async def test_stocktakes_of_the_branch_have_pages(shop):
    for name in ["leeds"] + ["york"] * 21:
        await shop.client.discard_count(await shop.client.open_count(location=name))
    assert "Page 1 of 2" in await shop.text("/ui/stocktakes?location=york")
    assert keys(await shop.text("/ui/stocktakes?location=york&page=2")) == ["2"]


@pytest.mark.slow
async def test_cut_suggestions_say_how_to_go_on(shop):
    for number in range(7):
        item = await shop.client.put_item(f"TEE-{number}")
    await shop.stock.wait(item.version)
    assert b"2 more items match" in (await shop.post("/ui/scan", code="tee")).body


@pytest.mark.slow
async def test_stock_is_sorted_and_searched_without_accents(shop):
    await shop.client.put_item("A", name="Crème 100")
    await shop.client.put_item("B", name="Creme 2")
    await shop.client.receive({"FLOUR": 1500, "A": 12}, location="york")
    for text in "creme", "CRÈME":
        assert keys(await shop.text("/?location=leeds&" + urlencode({"q": text}))) == ["A", "B"]
    assert keys(await shop.text("/?sort=name")) == ["MUG", "B", "A", "FLOUR"]
    assert keys(await shop.text("/?sort=least")) == ["B", "FLOUR", "A", "MUG"]
    assert keys(await shop.text("/?sort=most&location=york")) == ["A", "MUG", "FLOUR"]
    await shop.client.receive({"B": 99})
    await shop.client.put_item("A", name="Apron")
    assert keys(await shop.text("/?sort=most"))[0] == "B"
    assert keys(await shop.text("/?sort=name"))[0] == "A"
    assert keys(await shop.text("/?q=creme")) == ["B"]


@pytest.mark.slow
async def test_name_of_an_item_always_comes_with_its_sku(shop):
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 4})
    await shop.client.reserve({"MUG": 1})
    seq = (await shop.client.purchase({"MUG": 1})).seq
    addresses = [f"/?booked={seq}", f"/ui/booking?seq={seq}", f"{COUNT}&last=MUG", MUG]
    for address in *addresses, "/ui/history", "/ui/orders", "/ui/order?id=1":
        text = await Tab(shop.app).open(address)
        assert set(re.findall(r"Blue mug\W*(\w*)", text)) == {"MUG"}, address


@pytest.mark.slow
@pytest.mark.parametrize("headings", ["sku,quantity", "Artikel,Menge,Farbton"])
async def test_upload_books_at_the_chosen_location_only_this_time(shop, headings):
    browser = Tab(shop.app, sec_fetch_site="same-origin")

    async def book(location, text):
        await upload(browser, location, text)
        await browser.confirm_further_goods()
        await browser.press("Book the file")

    for location, quantity in ("york", 1), ("leeds", 2), ("", 4):
        await book(location, f"{headings}\nMUG,{quantity}\n")
    assert await mugs(shop) == [9, 11, 12]
    await book("york", "sku,quantity,location\nMUG,3,leeds\n")
    assert await mugs(shop) == [9, 11, 15]
    await book("york", "sku,quantity,location\nMUG,6,\n")
    assert await mugs(shop) == [9, 17, 15]


@pytest.mark.slow
@pytest.mark.parametrize("path", [MUG, "/ui/scan"])
async def test_delivery_that_is_dated_before_a_count_is_not_added_again(shop, path):
    count = await shop.client.set_on_hand("MUG", 22, location="york", reason="count", force=True)
    form = {"action": "receive", "quantity": 1, "kind": "delivery", "code": "MUG", "do": "book"}

    async def deliver(minutes_ago):
        time = (count.at + timedelta(hours=2, minutes=-minutes_ago)).strftime("%Y-%m-%dT%H:%M")
        dated = {"arrived_at": time, "utc_offset": "+02:00", "key": f"note {minutes_ago}"}
        return await shop.post(path, **form, **dated, location="york")

    assert b"time in the past" in (await deliver(-60 * 24 * 365 * 50)).body
    assert "stays as counted: MUG" in await shop.text((await deliver(60)).headers["location"])
    assert (await deliver(3)).status == 303
    await anyio.sleep(130)
    assert (await deliver(3)).status == 303
    assert await mugs(shop) == [5, 22, 10]


@pytest.mark.slow
async def test_saved_location_wins_over_the_chosen_one(shop):
    browser = Tab(shop.app)
    await upload(browser, "", "Artikel,Menge\nMUG,1\n")
    await browser.press("Update the preview", location="leeds")
    await browser.press("Book the file")
    await upload(browser, "york", "Artikel,Menge\nMUG,2\n")
    assert "at leeds, not at york" in await browser.confirm_further_goods()
    await browser.press("Book the file")
    assert await mugs(shop) == [5, 10, 13]


@pytest.mark.slow
async def test_cumulative_orders_stay_at_main(shop):
    browser = Tab(shop.app)
    text = "order,sku,quantity\nA1,MUG,1\n"
    await upload(browser, "", text, "orders")
    await browser.press("Book the file")
    assert "at main, not at york" in await upload(browser, "york", text + "A2,MUG,2\n", "orders")
    await browser.press("Book the file")
    await upload(browser, "york", "order,sku,quantity\nA2,MUG,1\nY1,MUG,4\n", "orders")
    await browser.press("Book the valid lines")
    assert await mugs(shop) == [2, 6, 10]


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), [("main", "york"), ("york", "")])
async def test_earlier_booking_is_completed_at_its_location(shop, first, second):
    browser = Tab(shop.app)
    text = "sku,quantity\nMUG,1\n"
    await upload(browser, first, text)
    await browser.press("Book the file")
    assert f"earlier booking was at {first}" in await upload(browser, second, text)
    assert "Booked before 1" in browser.text
    await browser.press("These are further goods")
    await browser.press("Book the file")
    assert await mugs(shop) == [6, 11, 10]


@pytest.mark.slow
async def test_undone_upload_does_not_decide_the_location(shop):
    browser = Tab(shop.app)
    text = "sku,quantity\nMUG,1\n"
    await upload(browser, "leeds", text)
    await browser.press("Book the file")
    await shop.client.undo_import(re.search(r"Import id: (\w+)", browser.text)[1])
    assert "earlier booking was at" not in await upload(browser, "york", text)


@pytest.mark.slow
@pytest.mark.parametrize("chosen", ["york", ""])
async def test_source_of_a_move_does_not_change_the_choice(shop, chosen):
    browser = Tab(shop.app)
    await browser.open(f"/ui/scan?location={chosen}")
    address = re.search('id="draft" method="post" action="(.*?)"', browser.html)[1]
    form = "kind=move&location=main&destination=york&code=MUG&key=k"
    for action, shown in ("book", "main"), ("kind+sale", chosen):
        await browser.open(address, "POST", body=f"{form}&do={action}".encode())
        assert f'data-location="{chosen}"' in browser.html
        assert browser.cookies.get("distinv-location", "") == chosen
        assert forms_in(browser.html)[-1].fields["location"] == shown


@pytest.mark.slow
async def test_orders_of_a_branch_are_read_again_only_after_its_changes(shop):
    async def version():
        await anyio.sleep(1)
        return (await shop.get("/ui/orders?location=york")).headers["etag"]

    versions = [await version()]
    await shop.client.reserve({"MUG": 1}, location="leeds")
    assert await version() == versions[0]
    await shop.client.backorder([Line("MUG", 1, "york"), Line("MUG", 99, "leeds")])
    versions.append(await version())
    await shop.client.receive({"MUG": 1}, location="leeds")
    versions.append(await version())
    await shop.client.reserve({"MUG": 1}, location="york")
    versions.append(await version())
    await shop.client.put_item("MUG", name="Cup")
    assert len({*versions, await version()}) == 5


async def test_history_offers_to_search_all_locations(shop):
    await shop.client.purchase({"MUG": 1}, location="leeds", reference="R1")
    browser = Tab(shop.app)
    await shop.client.put_item("CUP")
    await shop.client.receive({"CUP": 1}, location="leeds")
    assert "Blue mug" in await browser.open("/ui/history?reference=R1&location=york")
    assert "This search covers all locations." in browser.text
    assert "No movements at york" in await browser.open("/ui/history?sku=CUP&location=york")
    link = re.search('href="([^"]*)">Search all', browser.html)[1]
    assert "CUP" in await browser.open(link.replace("&amp;", "&"))


@pytest.mark.slow
async def test_accented_name_is_folded_once(shop, monkeypatch):
    await shop.client.put_item("A", name="Crème bowl")
    await shop.text("/?q=bowl")
    monkeypatch.delattr("distinv._util.collation.unicodedata")
    assert keys(await shop.text("/?q=creme")) == ["A"]
