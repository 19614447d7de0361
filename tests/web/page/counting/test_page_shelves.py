"""Several people in one stocktake, with browsers that have no JavaScript."""

import re
from datetime import UTC, datetime, timedelta

import anyio
import pytest
from support.web.asgi_shop import COUNT, on_hand, running_page
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv.api.history.stocktake_copies import StocktakeCopy
from distinv.api.stock_copy import RECENT_ROWS
from distinv.config import SECOND
from distinv.testing import jumping_clock
from distinv.web.page.counting import joining

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

QUESTION = "Was anything counted twice?"
REVIEW = f"{COUNT}&show=review"
ELSEWHERE = "Add to the open stocktake"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def tabs(shop):
    await shop.client.put_item("SET", components={"MUG": 2, "FLOUR": 750})
    await shop.stock.wait((await shop.client.open_count()).version)
    opened = Tab(shop.app), Tab(shop.app)
    for tab in opened:
        await tab.open(COUNT)
    return opened


async def send(tab, form_name, **fields):
    form = tab.form(form_name)
    return await tab.post(form.address, **form.fields | fields)


async def counted(shop, number=1):
    return {line.sku: line.counted for line in (await shop.client.get_count(number)).lines}


def hours_ago(hours):
    return datetime.now(UTC) - timedelta(hours=hours)


def queued_at(time):
    return {"made_at": int(time.timestamp() * 1000)}


async def remove_part(tab, index):
    await tab.open(COUNT)
    buttons = [form for form in forms_in(tab.html) if form.called("remove-part")]
    return await buttons[index].submit(tab)


async def quantities_of_parts(tab):
    await tab.open(COUNT)
    return [int(quantity) for quantity in re.findall(r"<li [^>]*><b>(\d+)</b>", tab.html)]


async def test_totals_add_up_once_and_show_their_sum(shop, tabs):
    first, second = tabs
    await send(first, "scan", code="MUG", total="4+8")
    assert 'class="notice good' in first.html
    form = second.form("scan")
    for _ in range(2):
        assert "12 + 7 = 19" in await form.submit(second, code="MUG", total="7")
    assert 'class="notice warn' in second.html
    assert "Someone else" in second.text
    assert await counted(shop) == {"MUG": 19}


@pytest.mark.parametrize(
    ("code", "total", "units"),
    [
        ("MUG", "3x24", 72),
        ("MUG", "3 × 24 + 2X6 + 5", 89),
        ("MUG", "3*24", 72),
        ("FLOUR", "3x0.5", 1500),
        ("FLOUR", "0,5 x 3", 1500),
        *[("MUG", total, None) for total in ("3x", "x3", "3x-2", "3x0.5", "2x3x4", "6x12")],
        ("FLOUR", "0.5x0.5", None),
    ],
)
async def test_total_can_have_products_that_are_not_codes(shop, tabs, code, total, units):
    await shop.client.put_item("6x12")
    await shop.stock.wait((await shop.client.get_item("6x12")).version)
    await send(tabs[0], "scan", code=code, total=total)
    assert (await counted(shop)).get(code) == units
    assert tabs[0].status == (200 if units else 400)


async def test_scans_are_one_part_per_device_until_a_pause(tabs):
    first, second = tabs
    start = hours_ago(1)
    for tab, minute in (first, 0), (second, 1), (first, 4), (first, 8), (first, 13), (first, 2):
        await send(tab, "scan", code="MUG", **queued_at(start + timedelta(minutes=minute)))
    assert await quantities_of_parts(first) == [3, 1, 1, 1]


async def test_another_process_reads_the_same_parts_from_the_history(shop, tabs, monkeypatch):
    first, second = tabs
    await send(first, "scan", code="MUG", total="9")
    await shop.client.record_count(1, {"MUG": 4})  # This replaces the line.
    await send(first, "scan", code="MUG", total="3")
    await send(second, "scan", code="MUG", total="2")
    await first.open(COUNT)
    await send(first, "take-back")
    await shop.client.record_count(1, {"MUG": 5}, add=True)
    await shop.client.record_count(1, {"MUG": 6}, add=True)
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    assert await quantities_of_parts(first) == [4, 2, 2, 5, 6]
    async with running_page(shop.client, hosts=["localhost"], direct=True) as (app, _):
        assert await quantities_of_parts(Tab(app)) == [4, 2, 2, 5, 6]


@pytest.mark.parametrize(("second_total", "asks"), [(4, True), (1, True), (2, False)])
async def test_review_asks_before_a_sum_changes_the_stock(shop, tabs, second_total, asks):
    tab, _ = tabs
    for total in 3, second_total:
        await send(tab, "scan", code="MUG", total=total)
    assert (QUESTION in await tab.open(REVIEW)) == asks
    assert ("Nothing was booked" in await send(tab, "apply")) == asks
    if asks:
        await send(tab, "apply", sums="yes")
    assert await on_hand(shop) == 3 + second_total


async def test_review_lists_the_largest_surplus_first(tabs):
    tab, _ = tabs
    await send(tab, "scan", code="SET")
    await send(tab, "scan", code="SET", total="1")
    sums = (await tab.open(REVIEW)).partition(QUESTION)[2]
    assert sums.index("Flour") < sums.index("Blue mug")


async def test_review_asks_about_an_entry_from_before_count_again(tabs):
    first, second = tabs
    await send(first, "scan", code="MUG", total="9")
    assert "Line removed: 9" in await send(first, "again")
    await send(second, "scan", code="MUG", total="2", **queued_at(hours_ago(1)))
    assert QUESTION in await first.open(REVIEW)


async def test_count_again_ends_the_typed_time_only_for_its_item(shop, tabs):
    tab, colleague = tabs
    await shop.client.receive({"FLOUR": 1000})
    await send(tab, "scan", code="MUG", total="9", at="2020-01-31T10:00")
    await send(tab, "again")
    await tab.press("Count the shelf now")
    await send(colleague, "scan", code="MUG")
    await send(colleague, "again")
    await send(tab, "scan", code="SET")
    lines = (await shop.client.get_count(1)).lines
    assert {line.sku: line.expected for line in lines} == {"MUG": 5, "FLOUR": 0}


async def test_removed_part_takes_its_time_with_it(shop, tabs):
    tab, _ = tabs
    await send(tab, "scan", code="MUG", total="55")
    await shop.client.purchase({"MUG": 2})
    await anyio.sleep(1)  # This is virtual time.
    await send(tab, "scan", code="MUG", total="3")
    await remove_part(tab, 0)
    (line,) = (await shop.client.get_count(1)).lines
    assert (line.counted, line.expected, line.uncertain) == (3, 3, False)
    assert "Line removed: 3" in await remove_part(tab, 0)


async def test_line_stays_uncertain_if_goods_moved_during_a_remaining_part(shop, tabs):
    tab, _ = tabs
    await send(tab, "scan", code="MUG")
    await anyio.sleep(1)  # This is virtual time.
    await shop.client.purchase({"MUG": 1})
    await anyio.sleep(1)
    await send(tab, "scan", code="MUG")
    await send(tab, "scan", code="MUG", total="55")
    await remove_part(tab, 1)
    assert await quantities_of_parts(tab) == [2]
    assert "On shelves that were already counted" in await tab.open(REVIEW)


async def test_part_that_is_too_costly_to_remove_points_to_count_again(shop, tabs, monkeypatch):
    tab, _ = tabs
    for total in 1, 2:
        await send(tab, "scan", code="MUG", total=total)
    monkeypatch.setattr("distinv.inventory.apply.execution.WEIGHT_FACTOR", 0)
    assert "Press “Count again”" in await remove_part(tab, 0)
    assert await counted(shop) == {"MUG": 3}


async def test_scans_do_not_displace_the_latest_movements(shop, tabs):
    for _ in range(RECENT_ROWS):
        await shop.client.record_count(1, {"MUG": 1}, add=True)
    await shop.stock.wait((await shop.client.get_count(1)).version)
    assert "No movements." not in await shop.text("/")


async def test_start_continues_the_open_stocktake(shop, tabs):
    tab, _ = tabs
    assert "Continue stocktake 1, begun" in await tab.open("/ui/stocktakes")
    assert "Discard and start" not in tab.text
    assert "Stocktake 1" in await send(tab, "begin")
    assert "Not discarded" in await tab.post("/ui/stocktakes?discard=1")
    assert [count.state async for count in shop.client.iter_counts()] == ["open"]


async def test_list_reads_the_history_only_of_the_stocktake_to_continue(shop, tabs, monkeypatch):
    tab, _ = tabs
    for _ in range(3):
        await shop.client.open_count()
    loaded = []
    load_parts = StocktakeCopy.load_parts

    async def watched(copy, backend, row):
        loaded.append(row.id)
        await load_parts(copy, backend, row)

    monkeypatch.setattr(StocktakeCopy, "load_parts", watched)
    assert "Continue stocktake 4, begun" in await tab.open("/ui/stocktakes")
    assert loaded == [4]


async def test_abandoned_stocktake_lists_old_lines_first_or_is_discarded(shop, tabs, monkeypatch):
    tab, _ = tabs
    monkeypatch.setattr(joining, "ABANDONED_AFTER_US", 10 * SECOND)
    await send(tab, "scan", code="MUG")
    await anyio.sleep(11)  # This is virtual time.
    await send(tab, "scan", code="FLOUR", total="1")
    review = (await tab.open(REVIEW)).partition("in the last 24 hours: 1.")[2]
    assert review.index("Blue mug") < review.index("Flour")
    await anyio.sleep(11)
    assert "Discard and start" in await tab.open("/ui/stocktakes")
    for _ in range(2):
        assert "Stocktake 2" in await tab.post("/ui/stocktakes?discard=1")
    assert [count.state async for count in shop.client.iter_counts()] == ["discarded", "open"]


@pytest.mark.parametrize(("discards", "number", "mugs"), [(False, 1, 18), (True, 2, 7)])
async def test_item_of_another_stocktake_can_continue_or_discard_it(
    shop, tabs, discards, number, mugs
):
    first, second = tabs
    await send(first, "scan", code="MUG", total="11")
    await shop.client.open_count()
    await second.open("/ui/stocktake?id=2")
    assert "open stocktake 1" in await send(second, "scan", code="MUG", total="7")
    if discards:
        await first.open(*second.links("Discard stocktake 1"))
        await send(first, "discard")
    assert f"Stocktake {number}" in await second.press(ELSEWHERE)
    assert await counted(shop, number) == {"MUG": mugs}


async def test_entries_for_a_booked_stocktake_continue_its_figure_once(shop, tabs):
    await send(tabs[0], "scan", code="MUG", total="3")
    await shop.client.apply_count(1)
    for tab in tabs:
        assert "stocktake is closed" in await send(tab, "scan", code="MUG", total="2")
        await tab.press(ELSEWHERE)
    assert "Already booked" in tab.text
    await shop.client.apply_count(2)
    assert await on_hand(shop) == 7


@pytest.mark.parametrize("is_applied", [False, True])
async def test_entry_for_a_booked_stocktake_does_not_add_to_a_newer_count(shop, tabs, is_applied):
    tab, _ = tabs
    await send(tab, "scan", code="MUG", total="3")
    await shop.client.apply_count(1)
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 5})
    if is_applied:
        await shop.client.apply_count(2)
    await send(tab, "scan", code="MUG", total="2")
    assert "Count all of it again" in await tab.press(ELSEWHERE)


async def test_typed_time_is_remembered_until_its_field_is_emptied(tabs):
    tab, _ = tabs
    for time in "2020-01-31T10:00", "":
        await send(tab, "scan", action="time", at=time)
        await tab.open(COUNT)
        assert tab.form("scan").fields.get("at", "") == time


@pytest.mark.parametrize(
    ("code", "left"), [("MUG", {"MUG": 20}), ("SET", {"MUG": 40, "FLOUR": 15_000})]
)
async def test_one_less_keeps_the_one_less_of_another_process(shop, tabs, monkeypatch, code, left):
    tab, _ = tabs
    await send(tab, "scan", code=code, total="22")
    execute = type(shop.client).execute

    async def after_a_colleague(client, steps, **options):
        await execute(client, steps)
        return await execute(client, steps, **options)

    monkeypatch.setattr(type(shop.client), "execute", after_a_colleague)
    await send(tab, "take-back")
    assert await counted(shop) == left


@pytest.mark.parametrize("counts", [{"MUG": 4}, {"MUG": 5, "FLOUR": 250}])
async def test_stocktake_that_a_program_has_reversed_reads_undone(shop, tabs, counts):
    tab, _ = tabs

    async def states():
        texts = [await tab.open(COUNT), await tab.open("/ui/stocktakes")]
        return [state for text in texts for state in ("Applied", "Undone") if state in text]

    await shop.client.record_count(1, counts)
    applied = await shop.client.apply_count(1)
    assert await states() == ["Applied", "Applied"]
    undo = await shop.client.reverse(applied.seq)
    assert await states() == ["Undone", "Undone"]
    await shop.client.reverse(undo.seq)
    assert await states() == ["Applied", "Applied"]
