"""Several people in one stocktake, with browsers that have no JavaScript."""

import pytest
from support.web.asgi_shop import COUNT
from support.web.tab import Tab

from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

QUESTION = "Is this another shelf, or a recount?"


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


async def counted(shop):
    return {line.sku: line.counted for line in (await shop.client.get_count(1)).lines}


@pytest.mark.parametrize(("answer", "flour"), [("shelf", 1750), ("recount", 250)])
async def test_total_with_decimals_follows_its_answer_once(shop, tabs, answer, flour):
    first, second = tabs
    await send(first, "scan", code="FLOUR", total="1.5")
    assert QUESTION in await send(second, "scan", code="FLOUR", total="0.25")
    form = second.form("scan")
    for _ in range(2):
        await second.post(form.address, **form.fields, overlap=answer)
        assert (second.status, await counted(shop)) == (200, {"FLOUR": flour})


async def test_recount_with_a_kit_replaces_only_the_parts_that_others_counted(shop, tabs):
    first, second = tabs
    await send(first, "scan", code="MUG", total="5")
    await send(second, "scan", code="FLOUR", total="1")
    assert QUESTION in await send(second, "scan", code="SET")
    await send(second, "scan", overlap="recount")
    await send(second, "scan", code="SET")
    assert await counted(shop) == {"MUG": 4, "FLOUR": 2500}


async def test_answer_is_remembered_until_the_visitor_asks_for_the_question(shop, tabs):
    first, second = tabs
    await send(first, "scan", code="SET")
    await send(second, "scan", code="MUG")
    assert "add to those of others" in await send(second, "scan", overlap="shelf")
    await send(second, "ask-again")
    await send(second, "scan", code="MUG")
    assert QUESTION in await send(second, "scan", code="FLOUR", total="1")
    assert await counted(shop) == {"MUG": 4, "FLOUR": 750}


async def test_own_count_and_none_found_need_no_answer(shop, tabs):
    first, second = tabs
    await send(first, "scan", code="MUG", total="0")
    await send(second, "scan", code="MUG")
    await send(second, "scan", code="MUG")
    assert "the earlier count of 2." in await send(second, "scan", code="MUG", total="7")
    assert await counted(shop) == {"MUG": 7}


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
