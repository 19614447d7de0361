"""Queued entries, typed times and earlier returns, tested without a browser."""

import re
from datetime import UTC, datetime, timedelta

import anyio
import pytest
from support.web.asgi_shop import COUNT, on_hand
from support.web.scan_screen import submit, visit

from distinv.testing import jumping_clock
from distinv.web.page.goods import queued

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def stamp(shop):
    """Return the time that a browser would give an entry now, and then let the entry wait."""
    made_at = int(float((await shop.get("/ui/scan")).headers["distinv-time"]))
    await anyio.sleep(2)
    return made_at


async def book(shop, made_at, kind="sale", **more):
    settings = {"kind": kind, "location": "main", "destination": "back", "reason": "damaged"}
    fields = {"code": "MUG", "do": "book", "key": "k", "made_at": made_at}
    return await submit(shop, "/ui/scan", **settings, **fields, **more)


async def count(shop, how, quantity):
    if how == "set":
        await shop.client.set_on_hand("MUG", quantity, reason="count", force=True)
        return
    stocktake = await shop.client.open_count()
    await shop.client.record_count(stocktake, {"MUG": quantity})
    if how == "applied":
        await shop.client.apply_count(stocktake)


@pytest.mark.slow
async def test_page_reports_the_time_of_the_cluster_and_not_of_its_host(shop):
    await anyio.sleep(20)  # Only the cluster follows the virtual clock.
    before = await shop.client.receive({"MUG": 1})
    made_at = await stamp(shop)
    after = await shop.client.receive({"MUG": 1})
    assert before.at.timestamp() < made_at / 1000 < after.at.timestamp()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sale", "delivery", "move", "write-off"])
async def test_queued_booking_has_its_own_time(shop, kind):
    await shop.client.put_location("back")
    made_at = await stamp(shop)
    await book(shop, made_at, kind)
    (entry,) = await shop.client.ledger(newest_first=True, limit=1)
    assert round(entry.occurred_at.timestamp() * 1000) == made_at


@pytest.mark.slow
@pytest.mark.parametrize("how", ["set", "open", "applied"])
@pytest.mark.parametrize("counted", [4, 5])
async def test_young_sale_leaves_a_later_count(shop, how, counted):
    made_at = await stamp(shop)
    await shop.client.receive({"FLOUR": 1})
    await count(shop, how, counted)
    assert "Booked: −1." in (await book(shop, made_at)).text
    if how == "open":
        await shop.client.apply_count(1)
    assert await on_hand(shop) == counted


@pytest.mark.slow
async def test_sale_is_not_absorbed_by_an_earlier_count_or_when_repeated(shop):
    await count(shop, "open", 5)
    made_at = await stamp(shop)
    await shop.client.apply_count(1)
    assert "Booked: −1." in (await book(shop, made_at)).text
    await count(shop, "set", 4)
    repeated = await book(shop, made_at)
    assert "Booked: −1." in repeated.text
    assert "Count them again" not in repeated.text


@pytest.mark.slow
async def test_count_that_slips_in_before_a_sale_is_reported(shop, monkeypatch):
    purchase = type(shop.client).purchase

    async def count_first(*arguments, **options):
        await count(shop, "set", 4)
        return await purchase(*arguments, **options)

    monkeypatch.setattr(type(shop.client), "purchase", count_first)
    assert "Count them again" in (await book(shop, await stamp(shop))).text


@pytest.mark.slow
async def test_entry_without_a_usable_time_or_author_is_refused(shop):
    for made_at in "soon", "9" * 15:
        assert "Invalid form data" in (await book(shop, made_at)).text
    assert (await book(shop, await stamp(shop), made_by="credential ann")).status == 403
    assert await on_hand(shop) == 5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("older_total", "newer_total", "counted"), [("", "", 2), ("", 3, 4), (3, 4, 7), (3, "", 4)]
)
async def test_queued_entry_adds_to_a_newer_line(shop, older_total, newer_total, counted):
    await shop.client.open_count()
    made_at = await stamp(shop)
    await shop.post(COUNT, code="MUG", total=newer_total)
    await submit(shop, COUNT, code="MUG", total=older_total, made_at=made_at, key="k")
    assert (await shop.client.get_count(1)).lines[0].counted == counted
    assert "Was anything counted twice?" in await shop.text(f"{COUNT}&show=review")


@pytest.mark.slow
async def test_queued_scan_of_goods_that_then_sold_out_is_uncertain(shop):
    await shop.client.open_count()
    made_at = await stamp(shop)
    await shop.client.purchase({"MUG": 5})
    await shop.post(COUNT, code="MUG", total=0)
    await shop.post(COUNT, code="MUG", made_at=made_at)
    assert (await shop.client.get_count(1)).lines[0].uncertain


@pytest.mark.slow
@pytest.mark.parametrize("is_counted", [False, True])
async def test_sale_whose_time_is_in_doubt_is_booked(shop, is_counted):
    earliest = await stamp(shop)
    if is_counted:
        await count(shop, "set", 5)
    latest = await stamp(shop)
    screen = await book(shop, latest, doubt_ms=latest - earliest)
    assert await on_hand(shop) == 4
    assert ("Count them again" in screen.text) == is_counted
    assert ("this booking is uncertain" in screen.text) != is_counted  # A count may still arrive.


@pytest.mark.slow
async def test_old_entry_is_refused_only_if_it_may_have_been_booked(shop, monkeypatch):
    async def scan(key):
        return await shop.post(COUNT, code="MUG", made_at=made_at, key=key)

    monkeypatch.setattr(queued, "AGE_MAX", timedelta(seconds=1.5))
    await shop.client.open_count()
    made_at = await stamp(shop)
    assert "Booked: −1." in (await book(shop, made_at)).text
    assert (await scan("first")).status == (await scan("second")).status == 303
    await anyio.sleep(2)
    assert b"over a week old" in (await scan("forgotten")).body
    sale = {"kind": "sale", "location": "main", "code": "MUG", "do": "book", "key": "forgotten"}
    assert "over a week old" in (await submit(shop, "/ui/scan", **sale, made_at=made_at)).text


@pytest.mark.slow
async def test_queued_none_found_keeps_a_count_of_a_later_delivery(shop):
    await shop.client.open_count()
    made_at = await stamp(shop)
    await shop.client.receive({"MUG": 2})
    await shop.client.record_count(1, {"MUG": 7})
    assert (await shop.post(f"{COUNT}&sku=MUG", made_at=made_at, action="none")).status == 303
    await shop.client.apply_count(1, sides={"MUG": "uncounted"})
    assert await on_hand(shop) == 7


@pytest.mark.slow
async def test_overtaken_scan_learns_that_its_stocktake_is_closed(shop):
    made_at = await stamp(shop)
    await count(shop, "applied", 4)
    assert b"stocktake is closed" in (await shop.post(COUNT, code="MUG", made_at=made_at)).body


@pytest.mark.slow
@pytest.mark.parametrize(
    "fields", [{"code": "MUG"}, {"code": "MUG", "total": 3}, {"action": "none"}]
)
async def test_time_field_is_used_and_kept_without_javascript(shop, fields):
    await shop.client.open_count()
    done = await shop.post(f"{COUNT}&sku=MUG", at="2020-01-31T10:00", has_time_field=1, **fields)
    assert "at=2020-01-31T10" in done.headers["location"]
    assert (await shop.client.get_count(1)).lines[0].expected == 0
    await shop.client.remove_from_count(1, ["MUG"])
    await shop.post(done.headers["location"], at="", has_time_field=1, code="MUG", total=3)
    assert (await shop.client.get_count(1)).lines[0].expected == 5


@pytest.mark.slow
async def test_time_field_must_be_confirmed_after_a_pause_without_javascript(shop):
    await shop.client.open_count()
    time = {"at": "2020-01-31T10:00", "has_time_field": 1}
    name = re.search(r'data-cookie="(.+?)"', (await shop.get(COUNT)).body.decode())[1]
    shop.headers["cookie"] = f"{name}={time['at']}"
    refused = await shop.post(COUNT, code="MUG", **time)
    assert (refused.status, (await shop.client.get_count(1)).lines) == (400, ())
    assert "in-use" not in refused.headers.get("set-cookie", "")
    confirmed = await shop.post(COUNT, action="time", **time)
    shop.headers["cookie"] += "; " + confirmed.headers["set-cookie"].partition(";")[0]
    assert (await shop.post(COUNT, code="MUG", **time)).status == 303


async def test_history_uses_both_of_its_dates(shop):
    today = datetime.now(UTC).date()
    earlier = today - timedelta(days=2)
    later = today + timedelta(days=2)
    assert "Blue mug" in await shop.text(f"/ui/history?from={earlier}&to={later}")
    assert "Blue mug" not in await shop.text(f"/ui/history?from={later}")
    assert "Blue mug" not in await shop.text(f"/ui/history?to={earlier}")


@pytest.mark.slow
async def test_return_form_shows_what_came_back_from_this_sale(shop):
    async def form():
        return (await visit(shop, f"/ui/booking?seq={sale.seq}")).text

    client = shop.client
    sale = await client.purchase({"MUG": 4})
    await client.reverse((await client.purchase({"MUG": 1})).seq)
    assert "taken back" not in await form()
    await client.reverse(sale.seq, {"MUG": 1}, restock=False, reference="refund")
    assert "1 taken back, 3 left" in await form()
    rest = await client.reverse(sale.seq)
    assert "4 taken back, 0 left" in await form()
    await client.reverse(rest.seq)
    assert "1 taken back, 3 left" in await form()


@pytest.mark.slow
async def test_return_form_shows_what_came_back_by_its_order(shop):
    sale = await shop.client.purchase({"MUG": 4}, reference="1001")
    await shop.client.take_back("1001", {"MUG": 1}, restock=False)
    assert "1 taken back, 3 left" in (await visit(shop, f"/ui/booking?seq={sale.seq}")).text


@pytest.mark.slow
async def test_sale_is_undone_only_while_no_unit_is_left(shop):
    sale = await shop.client.purchase({"MUG": 4}, reference="1001")
    booking, undo = f"/ui/booking?seq={sale.seq}", f"/ui/undo?seq={sale.seq}"
    returned = await shop.client.take_back("1001", {"MUG": 1})
    await submit(shop, undo)
    assert "Undone" in (await visit(shop, booking)).text
    await shop.client.reverse(returned.seq)
    form = await visit(shop, booking)
    assert "Undone" not in form.text
    assert "3 taken back, 1 left" in form.text
    assert "Book the return" in form.text
    for _ in range(2):
        assert "+1 → 5 on hand" in (await submit(shop, undo)).text
        assert await shop.client.available("MUG") == 5
    assert "Undone" in (await visit(shop, booking)).text
