"""Uploads that report their movements, stock lists that count, and their Undo."""

import re
from datetime import timedelta
from zoneinfo import ZoneInfo

import anyio
import pytest
from support.overwrites import send_overwrite
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.errors import OutcomeUnknown
from distinv.files.booking.jobs import batches
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.frame.cluster_clock import ClusterClock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

LIST = "sku,on_hand\nMUG,50\n"
DELIVERY = "sku,quantity\nMUG,5\n"
TOO_MANY = {"orders": "order,sku,quantity\nA,MUG,12\n", "adjust": "sku,quantity\nMUG,-12\n"}
ANYWAY = "Take back the rest anyway"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.receive({"MUG": 10})
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def preview(tab, file, kind, **fields):
    await tab.open("/ui/files")
    return await tab.form("upload").submit(tab, file, kind=kind, **fields)


async def answer(tab, label):
    return await tab.form("answer").submit(tab, **tab.choice(label))


async def book(tab, file, kind, **fields):
    await preview(tab, file, kind, **fields)
    if kind == "set":
        await answer(tab, "true now")
    return await tab.form("book").submit(tab)


async def interrupt_booking(tab, monkeypatch):
    async def fail(*_args, **_options):
        raise OutcomeUnknown("No response.")

    with monkeypatch.context() as patch:
        patch.setattr(batches.BatchImport, "send", fail)
        await tab.form("book").submit(tab)


async def mugs(client):
    level = await client.level("MUG")
    return level.on_hand - level.shortfall


async def count(client, quantity):
    await client.set_on_hand("MUG", quantity, reason="count", force=True)


async def minutes_ago(client, minutes):
    (latest,) = await client.ledger(limit=1, newest_first=True)
    return latest.at - timedelta(minutes=minutes)


async def just_now(client):
    return (await minutes_ago(client, 2)).isoformat(timespec="seconds")


async def enter_past_sale(client):
    await client.purchase({"MUG": 3}, occurred_at=await minutes_ago(client, 600))


@pytest.mark.parametrize("kind", TOO_MANY)
async def test_upload_reports_and_names_its_new_shortfalls(client, tab, kind):
    shown = "New shortfalls.* MUG main 2 "
    assert re.search(shown, await preview(tab, TOO_MANY[kind], kind))
    assert re.search(shown, await tab.form("book").submit(tab))
    assert await mugs(client) == -2


@pytest.mark.parametrize("kind", TOO_MANY)
async def test_upload_without_the_field_asks_and_names_the_tick(client, tab, kind):
    assert "tick “These movements" in await tab.upload(TOO_MANY[kind], kind)
    assert not re.search("happened=|--happened|`happened", tab.text)
    assert "happened" not in tab.form("preview").fields
    await tab.form("preview").submit(tab, happened="yes")
    await tab.form("book").submit(tab)
    assert await mugs(client) == -2


async def test_failed_upload_form_keeps_its_tick(tab):
    assert "The file is empty" in await preview(tab, "", "receive", happened="")
    assert "happened" not in tab.form("upload").fields


@pytest.mark.parametrize("is_typed", [True, False])
@pytest.mark.parametrize("kind", ["receive", "orders"])
async def test_unticked_upload_waits_until_a_count_can_absorb_it(client, tab, kind, is_typed):
    await count(client, 15)
    time = await just_now(client)
    file = f"reference,sku,quantity,occurred_at\nA,MUG,5,{'' if is_typed else time}\n"
    refusal = await preview(tab, file, kind, happened="", arrived_at=time if is_typed else "")
    await anyio.sleep(60 * int(re.search(r"again in (\d) min", refusal)[1]))
    await tab.press("Update the preview")
    assert "Booked: 1 line." in await tab.form("book").submit(tab)
    assert await mugs(client) == 15


async def test_continued_upload_is_absorbed_by_a_later_count_at_once(client, tab, monkeypatch):
    await preview(tab, DELIVERY, "receive")
    await interrupt_booking(tab, monkeypatch)
    await anyio.sleep(30)
    await count(client, 15)
    assert "Booked: 1 line." in await tab.press("Continue booking")
    assert await mugs(client) == 15


@pytest.mark.parametrize(("happened", "is_typed"), [("", True), ("1", False), ("1", True)])
async def test_count_during_an_upload_includes_its_goods(
    client, tab, monkeypatch, happened, is_typed
):
    send = batches.BatchImport.send

    async def count_and_send(*args, **options):
        await count(client, 15)
        await send(*args, **options)

    monkeypatch.setattr(batches.BatchImport, "send", count_and_send)
    arrived_at = await just_now(client) if is_typed else ""
    await book(tab, DELIVERY, "receive", happened=happened, arrived_at=arrived_at)
    assert await mugs(client) == 15
    assert "Count them again." not in tab.text


async def test_back_dated_count_during_an_upload_calls_for_a_recount(client, tab, monkeypatch):
    send = batches.BatchImport.send

    async def count_and_send(*args, **options):
        await client.set_on_hand("MUG", 15, force=True, occurred_at=earlier)
        await send(*args, **options)

    earlier = await minutes_ago(client, 2)
    monkeypatch.setattr(batches.BatchImport, "send", count_and_send)
    await book(tab, DELIVERY, "receive")
    assert "Count them again." in tab.text


@pytest.mark.parametrize("listed", [50, 10])
async def test_stock_list_is_a_count_until_it_is_undone(client, tab, listed):
    await preview(tab, f"sku,on_hand\nMUG,{listed}\n", "set")
    text = await answer(tab, "true now")
    assert re.search(f"Total units: main {listed}", text)
    assert ("Largest changes" in text) == (listed != 10)
    assert "occurred_at" not in await tab.form("book").submit(tab)
    await enter_past_sale(client)
    assert await mugs(client) == listed
    assert "Undone." in await tab.press("Undo")
    assert await mugs(client) == 7


async def test_even_a_first_list_asks_for_its_time_and_selects_no_answer(tab):
    text = await preview(tab, "sku,on_hand\nCUP,50\n", "set")
    assert "When were these figures true?" in text
    assert "Book the file" not in text
    assert not tab.form("answer").fields.get("answer-0")


@pytest.mark.parametrize("is_typed", [True, False])
async def test_stock_list_keeps_the_sales_since_the_answered_time(client, tab, is_typed):
    await anyio.sleep(3600)
    await client.purchase({"MUG": 3})
    morning = await minutes_ago(client, 30)
    await preview(tab, LIST, "set", saved_s=str(int(morning.timestamp())), zone="Asia/Tokyo")
    if is_typed:
        typed = f"{morning.astimezone(ZoneInfo('Asia/Tokyo')):%Y-%m-%dT%H:%M}"
        await tab.form("answer").submit(tab, **{"answer-0-time": typed})
    else:
        await answer(tab, "file was saved")
    await tab.form("book").submit(tab)
    assert await mugs(client) == 47


async def test_times_in_a_file_are_read_in_the_zone_of_the_browser(client, tab):
    sold_at = (await minutes_ago(client, 600)).replace(second=0, microsecond=0)
    written = f"{sold_at.astimezone(ZoneInfo('Asia/Tokyo')):%Y-%m-%d %H:%M}"
    file = f"order,sku,quantity,Date\nA,MUG,2,{written}\n"
    assert "time zone Asia/Tokyo" in await preview(tab, file, "orders", zone="Asia/Tokyo")
    await tab.form("book").submit(tab)
    (sale,) = await client.ledger(limit=1, newest_first=True)
    assert sale.occurred_at == sold_at


@pytest.mark.parametrize(("counted", "side"), [(15, "them before"), (10, "them after")])
async def test_undated_delivery_asks_for_its_side_of_a_count(client, tab, counted, side):
    await count(client, counted)
    assert "When did these goods move?" in await preview(tab, DELIVERY, "receive")
    assert "Book the file" not in tab.text
    await answer(tab, side)
    await tab.form("book").submit(tab)
    assert await mugs(client) == 15


async def test_repeated_stock_list_includes_a_sale_just_before_it(client, tab, monkeypatch):
    now_us = ClusterClock.now_us
    monkeypatch.setattr(ClusterClock, "now_us", lambda clock: now_us(clock) - 200_000)
    for _ in range(3):
        await client.purchase({"MUG": 7})
        await book(tab, LIST, "set")
        assert await mugs(client) == 50


async def test_interrupted_stock_list_keeps_the_sales_since_its_upload(client, tab, monkeypatch):
    await preview(tab, LIST, "set")
    await answer(tab, "true now")
    await anyio.sleep(5)
    await client.purchase({"MUG": 1})
    await tab.form("preview").submit(tab, reference="May")
    await interrupt_booking(tab, monkeypatch)
    await client.purchase({"MUG": 2})
    await tab.press("Continue booking")
    assert await mugs(client) == 47


async def test_corrected_line_of_a_counted_stock_list_is_a_count(client, tab):
    await book(tab, "sku,on_hand\nCUP,1\nJUG,2\nMUG,fifty\n", "set")
    await tab.open(tab.links("Download the rejected")[0])
    await preview(tab, tab.html.replace("fifty", "50"), "set")  # The download has the time.
    await tab.form("book").submit(tab)
    await enter_past_sale(client)
    assert await mugs(client) == 50


async def test_undo_of_a_counted_stock_list_restores_a_shortfall(client, tab):
    await client.ship({"MUG": 13}, happened=True)
    await preview(tab, LIST, "set")
    assert "Do customers still wait for the missing goods?" in await answer(tab, "true now")
    await answer(tab, "those goods have left")
    await tab.form("book").submit(tab)
    assert await mugs(client) == 50
    await tab.press("Undo")
    assert await mugs(client) == -3


@pytest.mark.parametrize(("file", "kind"), [(DELIVERY, "receive"), ("sku,on_hand\nMUG,15", "set")])
async def test_undo_asks_and_then_takes_back_the_rest_once(client, tab, file, kind):
    await book(tab, file, kind)
    await anyio.sleep(1)
    await client.purchase({"MUG": 13})
    assert "Undone, except" in await tab.press("Undo")
    assert await mugs(client) == 0
    take_back = tab.button(ANYWAY)
    for _ in range(2):
        assert "Undone." in await take_back()
        assert await mugs(client) == -3
    assert "not in the books" in tab.text


async def test_undo_does_not_offer_units_that_were_overwritten(client, tab):
    await book(tab, DELIVERY, "receive")
    await send_overwrite(client, "MUG", 1)
    assert "Undone, except" in await tab.press("Undo")
    assert ANYWAY not in tab.text


@pytest.mark.parametrize("earlier_undos", [0, 1])
async def test_rest_stays_once_a_new_upload_relies_on_it(client, tab, earlier_undos):
    for _ in range(earlier_undos):
        await book(tab, DELIVERY, "receive")
        await tab.press("Undo")
    await book(tab, DELIVERY, "receive")
    await client.purchase({"MUG": 13})
    await tab.press("Undo")
    take_back = tab.button(ANYWAY)
    await preview(tab, DELIVERY, "receive")
    await tab.form("answer").submit(tab, **tab.choice("[Oo]nly"))
    await tab.form("book").submit(tab)
    assert "booked again since" in await take_back()
    assert await mugs(client) == 2


async def test_each_further_till_can_be_named(client, tab):
    for number, source in enumerate(["", "stall", "café"], 1):
        text = await preview(tab, f"sku,quantity\nMUG,{number}\n", "receive")
        if source:
            assert "From another till or supplier, named" in text
            await tab.form("answer").submit(tab, **{"answer-0-source": source})
        await tab.form("book").submit(tab)
    (last,) = await client.ledger(limit=1, newest_first=True)
    assert "source=caf" in last.note
    assert await mugs(client) == 16
