"""Forms, rights and languages of the live page, tested without a browser or JavaScript."""

import json
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import quote

import anyio
import pytest
from msgspec.structs import replace
from starlette.applications import Starlette
from starlette.routing import Mount
from support.web.asgi_caller import Caller
from support.web.asgi_shop import COUNT, KEY, MUG
from support.web.markup import cells

from distinv import InventoryStore, Item, new_key
from distinv.credentials import make_claims, write_credential
from distinv.inventory.protocol.history import DEFAULT_REASONS, KIND_NAMES
from distinv.inventory.protocol.kinds import MOVEMENTS
from distinv.testing import jumping_clock
from distinv.web import page
from distinv.web.page.frame.language import LANGUAGES, FormError
from distinv.web.page.frame.rendering import macros
from distinv.web.page.stock.chart import curve_of
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


both_loops = pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"], indirect=True)
"""For tests that involve timeouts, concurrent requests or the lifetime of a visitor's client."""


@pytest.fixture(params=["asyncio"])
def anyio_backend(request):
    return jumping_clock(request.param)


@pytest.mark.slow
async def test_overview_supports_search_filters_and_paging(shop):
    async def listed(query):
        return re.findall(r'<tr data-key="(.*?)"', await shop.text(f"/?{query}"))

    await shop.client.set_reorder_point("MUG", reorder_point=5)
    assert await listed("") == await listed("show=x&page=-1") == ["FLOUR", "MUG"]
    assert await listed("q=mug+BLUE") == await listed("show=low") == ["MUG"]
    assert await listed("show=sold-out") == ["FLOUR"]
    assert await listed("show=sold-out&q=blue") == []
    assert (await shop.get("/?q=036000291452")).headers["location"] == MUG
    for number in range(49):
        await shop.client.put_item(f"A{number}")
    assert await listed("page=2") == await listed("page=99") == ["MUG"]


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/", MUG, COUNT, "/ui/stocktakes"])
async def test_unchanged_view_returns_304(shop, path):
    await shop.client.open_count()
    await shop.client.record_count(1, {"MUG": 1})
    version = (await shop.get(path)).headers["etag"]
    assert (await shop.get(path, if_none_match=version)).status == 304
    await shop.client.apply_count(1)
    assert (await shop.get(path, if_none_match=version)).status == 200


@pytest.mark.slow
async def test_form_says_that_open_orders_prevent_a_write_off(shop):
    await shop.client.reserve({"MUG": 4})
    rejected = await shop.post(MUG, action="adjust", quantity="2", direction="remove", key="a")
    assert b"3 would remain, but orders need 4" in rejected.body


@pytest.mark.slow
async def test_form_is_applied_once_and_keeps_its_input_if_rejected(shop):
    for _ in range(2):
        done = await shop.post(MUG, action="receive", quantity="3", key="a")
        assert "Booked: +3." in await shop.text(done.headers["location"])
    rejected = await shop.post(MUG, action="adjust", quantity="9", note="dropped", key="b")
    assert b"not enough stock of MUG" in rejected.body
    assert b'value="dropped"' in rejected.body
    await shop.post(MUG, action="adjust", quantity="2", direction="remove", key="c")
    assert await shop.client.available("MUG") == 6


@pytest.mark.slow
@both_loops
@pytest.mark.parametrize("server_count", [3])
async def test_form_keeps_its_key_after_a_timeout(shop):
    shop.cluster.cut(*await shop.cluster.followers())
    lost = await shop.post(MUG, action="receive", quantity="3", key="a")
    assert lost.status == 504
    assert lost.body.count(b'name="key" value="a"') == 1
    assert "last known stock" in await shop.text("/")
    shop.cluster.heal()
    await shop.post(MUG, action="receive", quantity="3", key="a")
    assert await shop.client.available("MUG") == 8


@pytest.mark.slow
@both_loops
async def test_concurrent_and_repeated_scans_are_counted_once_each(shop):
    assert (await shop.post("/ui/stocktakes")).headers["location"] == COUNT
    async with anyio.create_task_group() as group:
        for key in "abcab":
            group.start_soon(lambda key=key: shop.post(COUNT, code="036000291452", key=key))
    assert b"enter the total" in (await shop.post(COUNT, code="FLOUR")).body
    await shop.post(COUNT, code="FLOUR", total="1.5")
    await shop.stock.wait((await shop.client.put_item("X", attributes={"upc": 36000291452})).as_of)
    assert b"one of: MUG, X" in (await shop.post(COUNT, code="036000291452")).body
    await shop.post(COUNT, action="apply")
    assert [each.on_hand for each in await shop.client.levels(["MUG", "FLOUR"])] == [3, 1500]
    assert b"is closed" in (await shop.post(COUNT, code="MUG")).body


@pytest.mark.slow
async def test_waiting_units_are_shown_only_while_a_backorder_waits(shop):
    version = (await shop.get(MUG)).headers["etag"]
    order = await shop.client.backorder({"MUG": 7})
    await shop.client.amend(order, {"MUG": 8})
    item = cells(await shop.text(MUG, if_none_match=version), "levels")
    assert item == [
        ["Location", "On hand", "Reserved", "Awaiting shipment"],
        ["main", "5", "0", "8"],
    ]
    overview = await shop.text("/")
    assert cells(overview, "articles")[2] == ["Blue mug MUG Sold out", "5", "0", "8", "0"]
    assert re.findall(r"</time> · ([\w ]+)", overview)[:2] == ["Order changed", "Awaiting shipment"]
    assert "Wartet auf Versand" in await shop.text(MUG, accept_language="de")
    await shop.client.receive({"MUG": 4})
    assert cells(await shop.text("/"), "articles")[2] == ["Blue mug MUG", "9", "0", "8", "1"]
    await shop.client.commit(order)
    assert cells(await shop.text("/"), "articles")[2] == ["Blue mug MUG", "9", "8", "1"]
    assert cells(await shop.text(MUG), "levels")[1] == ["main", "9", "8"]


@pytest.mark.slow
async def test_late_movement_is_shown_as_already_counted(shop):
    counted = await shop.client.set_on_hand("MUG", 3, force=True, reason="count")
    await shop.client.ship({"MUG": 2}, occurred_at=counted.at - timedelta(hours=1))
    html = await shop.text(MUG)
    moves = [(row[1], *row[4:]) for row in cells(html, "history")[1:3]]
    assert moves == [("Shipped Already counted", "−2", "3"), ("Counted The books had 5", "3", "3")]
    assert "between 0 and 5" in html
    assert "Shipped · Already counted" in await shop.text("/")


@pytest.mark.slow
async def test_superseded_line_shows_no_difference_and_must_be_counted_again(shop):
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 9})
    version = (await shop.get(COUNT)).headers["etag"]
    await shop.client.set_on_hand("MUG", 4, force=True)
    html = await shop.text(COUNT, if_none_match=version)
    assert cells(html, "lines")[1][:4] == ["Blue mug MUG", "5", "9", "Superseded"]
    assert b"is superseded" in (await shop.post(COUNT, code="MUG")).body
    (shown,) = re.findall('name="difference" value="(.*?)"', html)
    await shop.post(f"{COUNT}&sku=MUG", action="again", difference=shown)
    await shop.post(COUNT, code="MUG", total="2")
    await shop.post(COUNT, code="MUG")
    assert cells(await shop.text(COUNT), "lines")[1][:4] == ["Blue mug MUG", "4", "3", "−1"]


@pytest.mark.slow
async def test_scan_and_search_find_an_item_by_its_barcodes(shop):
    await shop.client.open_count()
    await shop.client.put_item("MUG", barcodes=["0012345678905", "BOX-1"])
    assert (await shop.get("/?q=012345678905")).headers["location"] == MUG
    for code in "012345678905", "BOX-1", "036000291452":
        await shop.post(COUNT, code=code)
    assert (await shop.client.get_count(1)).lines[0].counted == 3
    await shop.stock.wait((await shop.client.put_item("MUG", barcodes=[])).version)
    assert b"No item has the code" in (await shop.post(COUNT, code="BOX-1")).body


@pytest.mark.slow
async def test_page_escapes_user_text(shop):
    text = '"><i>{0}'
    async with shop.cluster.client(text) as client:
        await client.put_item(text, name=text, unit=text)
        await client.put_location(text)
        await client.receive({text: 1}, location=text, reference=text, note=text)
        await client.record_count(await client.open_count(location=text), {text: 2})
    for path in ("/?x=", "/?q=x", "/ui/article?sku=", f"{COUNT}&last=", "/ui/stocktakes?x="):
        html = await shop.text(path + quote(text))
        assert "<i>" not in html
        assert "&#34;&gt;&lt;i&gt;{0}" in html


@pytest.mark.slow
async def test_other_sites_can_link_to_the_page_but_not_submit_forms(shop):
    shop.headers = {"sec_fetch_site": "cross-site", "sec_fetch_mode": "navigate"}
    assert (await shop.get("/")).status == 200
    assert (await shop.post(MUG, quantity="1")).status == 403
    assert (await shop.get("/", host="other.example")).status == 421
    await shop.sign_in(make_credential(KEY, make_claims("store", "warehouse")))
    assert (await shop.get("/levels")).status == 401, "the cookie is for the page only"
    shop.headers["origin"] = "http://localhost:9999"
    assert (await shop.post(MUG, quantity="1")).status == 403
    assert await shop.client.available("MUG") == 5


@pytest.mark.slow
@both_loops
async def test_visitor_has_the_name_and_rights_of_the_credential(shop):
    answer = await shop.sign_in(make_credential(KEY, make_claims("ramp", "read,receive")))
    assert {"HttpOnly", "Secure"} <= set(answer.headers["set-cookie"].split("; "))
    assert re.findall(r'<form id="(\w+)"', await shop.text(MUG)) == ["receive"]
    assert (await shop.post(MUG, action="adjust", quantity="1")).status == 403
    await shop.post(MUG, action="receive", quantity="1")
    assert (await shop.client.ledger(newest_first=True)).items[0].actor == "ramp"
    for server in shop.cluster.servers:
        await shop.cluster.crash(server)
    await anyio.sleep(5)
    assert "Blue mug" in await shop.text("/")
    await shop.cluster.start(*shop.cluster.servers)
    await shop.client.revoke_credentials("ramp")
    await anyio.sleep(5)
    assert "not accepted" in await shop.text("/")


@pytest.mark.slow
@both_loops
async def test_revoked_visitor_stays_locked_out_during_an_outage(shop):
    await shop.sign_in(make_credential(KEY, make_claims("ramp", "read")))
    await shop.client.revoke_credentials("ramp")
    await anyio.sleep(4)
    for server in shop.cluster.servers:
        await shop.cluster.crash(server)
    await anyio.sleep(5)
    assert (await shop.get("/")).status == 503


@pytest.mark.slow
async def test_page_hides_stock_without_the_read_right(shop):
    seller, reader = make_credential(KEY, make_claims("a", "sell")), make_claims("a", "read")
    for credential in seller, replace(seller, claims=reader), make_credential(new_key(), reader):
        assert (await shop.sign_in(credential)).status == 403
        shop.headers["cookie"] = f"{shop.cookie_name()}={write_credential(credential).split()[-1]}"
        assert "Blue mug" not in await shop.text("/")


@pytest.mark.slow
async def test_page_links_work_when_mounted(shop):
    shop.app = Starlette(routes=[Mount("/stock", shop.app)])
    links = re.findall(r'(?:href|src|action)="(/.*?)"', await shop.text("/stock/"))
    links.remove("/stock/ui/backup")  # This form is sent with POST.
    assert {(await shop.get(link)).status for link in links} == {200}


@pytest.mark.slow
async def test_language_follows_the_browser_until_one_is_chosen(shop):
    assert "Ausverkauft" in await shop.text("/", accept_language="fr,de-AT;q=0.8,en;q=0.5")
    cookie = (await shop.get("/?lang=en")).headers["set-cookie"].partition(";")[0]
    assert "Sold out" in await shop.text("/", accept_language="de", cookie=cookie)


def test_every_page_text_has_a_german_translation():
    folder = Path(page.__file__).parent
    source = "".join(p.read_text("utf-8") for p in [*folder.rglob("*.py"), *folder.rglob("*.html")])
    german, labels = LANGUAGES["de"].texts, {each.label for each in MOVEMENTS.values()}
    assert set(re.findall(r'\b(?:_|self)\(\s*"(.*?)"', source)) | labels == set(german)
    for english, text in german.items():
        assert re.findall(r"{\w+}", english) == re.findall(r"{\w+}", text)


@pytest.mark.parametrize(
    ("code", "scale", "read", "rejected"),
    [
        ("de", 3, {"1,5": 1500, "1.5": 1500, "1,250": 1250, "0.250": 250, ",5": 500}, ["1.250"]),
        ("en", 3, {"1.250": 1250, " 2 ": 2000}, ["1,250", "0.0001"]),
        ("en", 0, {"+12": 12, "0": 0}, ["1.000", "1,000", "", "-1", "1e3", "40123455", "²"]),
    ],
)
def test_quantity_parsing_rejects_ambiguous_input(code, scale, read, rejected):
    item = Item("A", scale=scale)
    assert {text: LANGUAGES[code].quantity(text, item) for text in read} == read
    for text in rejected:
        with pytest.raises(FormError):
            LANGUAGES[code].quantity(text, item)


def test_number_formatting_follows_the_language():
    assert LANGUAGES["de"].number(-1_200_500, Item("A", unit="kg", scale=3)) == "−1.200,5\xa0kg"
    assert LANGUAGES["en"].number(1_000, signed=True) == "+1,000"


def test_stock_chart_sums_all_locations():
    with InventoryStore() as store:
        store.put_item("A")
        store.put_location("back")
        store.receive({"A": 10})
        store.transfer({"A": 4}, "main", "back")
        store.ship({"A": 5})
        for limit, heights in (9, ["0.0", "0.0", "50.0"]), (1, ["50.0"]):
            entries = store.ledger(sku="A", newest_first=True, limit=limit).items
            assert re.findall(r"V([\d.]+)", curve_of(entries, store.list_levels()).path) == heights


def test_every_ledger_kind_has_a_label():
    label = macros("frame/parts", LANGUAGES["en"]).kind
    names = [KIND_NAMES[kind] for kind in DEFAULT_REASONS]
    assert [name for name in names if label(name) == label("unknown")] == [], "see parts.html"


def at_hour(hour):
    return datetime(2020, 1, 31, hour, tzinfo=UTC)


@pytest.mark.slow
async def test_backdated_line_keeps_its_time_when_a_scan_is_taken_back(shop):
    sheet = f"{COUNT}&at={quote('2020-01-31T10:00+02:00')}"
    await shop.client.open_count()
    await shop.post(sheet, code="MUG", total="21")
    assert (await shop.post(f"{COUNT}&sku=MUG", action="take-back", difference=21)).status == 303
    await shop.client.ship({"MUG": 1}, occurred_at=at_hour(7))
    await shop.client.ship({"MUG": 2}, occurred_at=at_hour(9))
    await shop.client.apply_count(1)
    assert await shop.client.available("MUG") == 20 - 2 + 5


@pytest.mark.slow
async def test_backdated_scan_is_reported_as_superseded(shop):
    await shop.client.set_on_hand("MUG", 4, force=True, reason="count")
    await shop.client.open_count()
    done = await shop.post(f"{COUNT}&at=2020-01-31T10:00", code="MUG")
    assert "notice warn actions" in await shop.text(done.headers["location"])


@pytest.mark.slow
async def test_invalid_time_of_a_count_records_nothing(shop):
    await shop.client.open_count()
    for text in "noon", "2020-01-31", "2999-01-01T08:00", "0001-01-01T00:00":
        assert b"time in the past" in (await shop.post(f"{COUNT}&at={text}", code="MUG")).body
    assert (await shop.client.get_count(1)).lines == ()


@pytest.mark.slow
async def test_count_before_a_change_of_unit_is_rejected_in_german(shop):
    await shop.client.ship({"MUG": 5})
    await shop.client.put_item("MUG", unit="box")
    await shop.client.open_count()
    answer = await shop.post(f"{COUNT}&at=2020-01-31T10:00&lang=de", code="MUG")
    assert "Zählen Sie erneut" in answer.body.decode()


@pytest.mark.slow
async def test_http_api_takes_the_time_of_a_count(shop):
    async def send(method, path, hour, **body):
        data = json.dumps({**body, "occurred_at": at_hour(hour).isoformat()}).encode()
        return await Caller(shop.app)(method, path, body=data, content_type="application/json")

    await send("PUT", "/levels/MUG", 9, on_hand=20, force=True, reason="count")
    assert await shop.client.available("MUG") == 20 + 5
    await shop.client.open_count()
    answer = await send("POST", "/counts/1/record", 8, lines={"MUG": 1})
    assert b'"superseded":true' in answer.body


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "is_open"), [("yes", False), ("no", False), ("yes", True)])
async def test_undo_of_a_counted_sale_asks_whether_the_goods_came_back(shop, answer, is_open):
    undo = f"/ui/undo?seq={(await shop.client.ship({'MUG': 2})).seq}"
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 3})
    if not is_open:
        await shop.client.apply_count(1)
    assert b"Did the goods come back?" in (await shop.post(undo)).body
    for each in answer, answer, "":
        assert (await shop.post(undo, returned=each)).status == 303
    if is_open:
        await shop.client.apply_count(1)
    assert await shop.client.available("MUG") == (5 if answer == "yes" else 3)


@pytest.mark.slow
async def test_undone_count_is_not_reported_as_unchanged(shop):
    count = await shop.client.set_on_hand("MUG", 50, force=True, reason="count")
    await shop.client.receive({"MUG": 7}, occurred_at=at_hour(8))
    done = await shop.post(f"/ui/undo?seq={count.seq}")
    html = await shop.text(done.headers["location"])
    assert "Undone." in html
    assert "Counted since" not in html
    assert await shop.client.available("MUG") == 12


def test_weight_from_another_language_is_not_advised_to_lose_its_point():
    with pytest.raises(FormError, match="schreiben Sie 1,250"):
        LANGUAGES["de"].quantity("1.250", Item("TEA", unit="kg", scale=3))
