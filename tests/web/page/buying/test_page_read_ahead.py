"""The page reads the sales before anybody opens Reordering."""

import logging

import anyio
import pytest
from support.web.asgi_caller import Caller
from support.web.asgi_shop import running_page

from distinv.api.history.movements import MovementReader
from distinv.testing import jumping_clock
from distinv.web.page.buying import recent_sales, reordering

pytestmark = pytest.mark.anyio

SALES = 7
INTERVAL_S = 20
ONE_READING_S = 5
"""Enough time for the quiet start and a reading, but not for the next one."""


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    monkeypatch.setattr(reordering, "_READ_AHEAD_EVERY_S", INTERVAL_S)
    monkeypatch.setattr(reordering, "_READ_AHEAD_RETRY_S", INTERVAL_S)
    monkeypatch.setattr(recent_sales, "_STEP_COST", 1)
    monkeypatch.setattr(recent_sales, "_SLOW_PAGE_ROWS", 1)


@pytest.fixture
async def client(distinv_cluster):
    async with distinv_cluster.client(timeout=2) as client:
        await client.put_item("MUG")
        await client.receive({"MUG": 50})
        for _ in range(SALES):
            await client.ship({"MUG": 1})
        yield client


class Readings:
    """The seqs of the commands that any reading has processed."""

    def __init__(self):
        self.seqs = []
        self.has_started = anyio.Event()
        self.error = None


@pytest.fixture
async def readings(monkeypatch):
    readings = Readings()
    read = MovementReader.read

    async def record(reader, command):
        if readings.error is not None:
            raise readings.error
        readings.seqs.append(command.seq)
        readings.has_started.set()
        return await read(reader, command)

    monkeypatch.setattr(MovementReader, "read", record)
    return readings


def page_of(client):
    return running_page(client, hosts=["localhost"], direct=True)


async def visit(app, stock):
    """Return the sold mugs, according to the download of Reordering."""
    await stock.catch_up()
    response = await Caller(app)("GET", "/ui/download?table=reorder")
    headings, row = response.body.decode().replace('"', "").splitlines()
    return int(row.split(",")[headings.split(",").index("Sold")])


def commands_up_to(seq):
    return list(range(1, seq + 1))


def errors_in(caplog):
    return [record.message for record in caplog.records if record.levelno >= logging.ERROR]


async def test_read_ahead_leaves_a_visit_only_the_unread_commands(client, readings):
    async with page_of(client) as (app, stock):
        await anyio.sleep(ONE_READING_S)
        readings.seqs.clear()
        sale = await client.ship({"MUG": 4})
        assert await visit(app, stock) == SALES + 4
    assert readings.seqs == [sale.seq]


async def test_visit_takes_over_a_slow_read_ahead(client, readings, monkeypatch):
    monkeypatch.setattr(recent_sales, "_PAUSE_S", 60)
    async with page_of(client) as (app, stock):
        await readings.has_started.wait()
        await anyio.sleep(1)
        assert readings.seqs == [1]
        with anyio.fail_after(30):  # This virtual time is shorter than one pause.
            assert await visit(app, stock) == SALES
        assert readings.seqs == commands_up_to(stock.seq)


@pytest.mark.slow
@pytest.mark.parametrize("limit", ["_READ_AHEAD_COMMANDS_MAX", "_READ_AHEAD_ITEMS_MAX"])
async def test_read_ahead_in_a_large_shop_needs_a_visit(client, readings, monkeypatch, limit):
    await client.put_item("PLATE")
    monkeypatch.setattr(reordering, limit, 1)
    async with page_of(client) as (app, stock):
        await anyio.sleep(ONE_READING_S)
        assert readings.seqs == []
        assert await visit(app, stock) == SALES
        sale = await client.ship({"MUG": 4})
        await anyio.sleep(INTERVAL_S)
    assert readings.seqs == commands_up_to(sale.seq)


@pytest.mark.slow
async def test_read_ahead_gives_up_at_too_many_lines(client, readings, monkeypatch):
    monkeypatch.setattr(reordering, "_READ_AHEAD_LINES_MAX", 2)
    async with page_of(client) as (app, stock):
        await anyio.sleep(ONE_READING_S + INTERVAL_S)
        assert readings.seqs == commands_up_to(4)  # The first command moves no goods.
        readings.seqs.clear()
        assert await visit(app, stock) == SALES
        sale = await client.ship({"MUG": 4})
        await anyio.sleep(INTERVAL_S)
    assert readings.seqs == commands_up_to(sale.seq)


@pytest.mark.slow
async def test_read_ahead_continues_after_an_outage(distinv_cluster, client, readings, caplog):
    async with page_of(client) as (app, stock):
        await readings.has_started.wait()
        distinv_cluster.cut(*distinv_cluster.servers)
        await anyio.sleep(ONE_READING_S)
        distinv_cluster.heal()
        await anyio.sleep(ONE_READING_S)
        assert readings.seqs == [1]
        await anyio.sleep(INTERVAL_S)
        assert readings.seqs == commands_up_to(stock.seq)
        assert await visit(app, stock) == SALES
    assert errors_in(caplog) == []


@pytest.mark.slow
async def test_read_ahead_logs_an_unexpected_error_and_tries_again(client, readings, caplog):
    readings.error = RuntimeError()
    async with page_of(client) as (_app, stock):
        await anyio.sleep(ONE_READING_S)
        assert errors_in(caplog) == ["reading ahead for Reordering failed"]
        readings.error = None
        await anyio.sleep(INTERVAL_S)
        assert readings.seqs == commands_up_to(stock.seq)
