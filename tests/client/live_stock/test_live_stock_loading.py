"""Where a `LiveStock` gets its pages, and how long its callers wait for them."""

from collections import Counter
from contextlib import asynccontextmanager

import anyio
import pytest
from msgspec.structs import replace

from distinv import LiveStock, Unavailable, calls, new_key
from distinv.api.backend import backend_of
from distinv.client.follower_pages import FollowerPages
from distinv.credentials import make_claims
from distinv.inventory.protocol import queries, query_results
from distinv.server.clients.reads import ClientReads
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

SKUS = [f"sku-{number:02}" for number in range(20)]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Answers:
    """Counts the queries that servers answer, and lets a test replace the results of followers."""

    def __init__(self):
        self.of_leader = Counter()
        self.of_followers = Counter()
        self.change = lambda result: result


@pytest.fixture(autouse=True)
def answers(monkeypatch):
    answers = Answers()
    reply = ClientReads._reply

    def counted(reads, client, query, encoded):
        kind = type(queries.decode_query_untrusted(query.query))
        result = query_results.decode_query_result(encoded)
        if reads._context.view.leader == reads._context.node.self_id:
            answers.of_leader[kind] += 1
        else:
            answers.of_followers[kind] += 1
            result = answers.change(result)
        reply(reads, client, query, query_results.encode_query_result(result))

    monkeypatch.setattr(ClientReads, "_reply", counted)
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    return answers


@asynccontextmanager
async def stocked(servers=3, **settings):
    async with MemoryCluster(servers, **settings) as shop, shop.client() as client:
        await client.execute([calls.put_item(sku) for sku in SKUS])
        await client.execute([calls.set_reorder_point(sku, reorder_point=2) for sku in SKUS])
        await client.receive(dict.fromkeys(SKUS, 9))
        for _ in range(30):  # The recent history must not make up for a missing page.
            await client.put_location("back")
        yield shop, client


async def assert_matches(stock, client):
    assert list(stock.iter_levels()) == list(await client.list_levels())
    assert stock.copy.reorder_points == dict.fromkeys(SKUS, 2)
    assert stock.available(SKUS[0]) == await client.available(SKUS[0])


async def test_live_stock_reads_each_level_once_from_a_follower(answers):
    key = new_key()
    credential = make_credential(key, make_claims("page", "read"))
    async with (
        stocked(key=key) as (shop, client),
        shop.client("page", key=credential) as reader,
        LiveStock(reader) as stock,
    ):
        await stock.wait()
        assert answers.of_leader[queries.LevelListQuery] == 0
        assert answers.of_followers[queries.LevelListQuery] == len(SKUS)
        assert queries.ReorderPointsQuery not in answers.of_leader + answers.of_followers
        await assert_matches(stock, client)


@pytest.mark.parametrize("victim", range(3))
@pytest.mark.parametrize("fault", ["crash", "cut"])
async def test_load_includes_the_changes_around_a_server_failure(monkeypatch, victim, fault):
    page = FollowerPages._page

    async def disturbed(pages, query_after, cursor):
        if cursor == (SKUS[5], "main"):
            await client.ship(dict.fromkeys(SKUS, 1))
            if fault == "crash":
                await shop.crash(shop.servers[victim])
            else:
                shop.cut(shop.servers[victim])
            await client.transfer(dict.fromkeys(SKUS, 3), "main", "back")
            await client.put_location("back", sellable=False)
        return await page(pages, query_after, cursor)

    monkeypatch.setattr(FollowerPages, "_page", disturbed)
    async with stocked() as (shop, client), LiveStock(client) as stock:
        await stock.wait()
        assert {stock.available(sku) for sku in SKUS} == {5}
        await assert_matches(stock, client)


async def test_load_avoids_followers_with_another_history(answers):
    answers.change = lambda history: replace(history, start_checksum=history.start_checksum ^ 1)
    async with stocked() as (_, client), LiveStock(client) as stock:
        await stock.wait()
        assert answers.of_followers == {queries.HistoryQuery: 2}


async def test_leader_supplies_the_pages_that_followers_reject(answers):
    def without_thresholds(result):
        if isinstance(result, query_results.Thresholds):
            return query_results.Failure(result.seq, "invalid_request", "unknown query")
        return result

    answers.change = without_thresholds
    async with stocked() as (_, client), LiveStock(client) as stock:
        await stock.wait()
        assert answers.of_followers[queries.ThresholdsQuery] == 2
        await assert_matches(stock, client)


def slow_down(client, *, failing_at=""):
    """Make each page take a quarter of a second, so that a load exceeds the default timeout."""
    backend = backend_of(client)
    query_page = backend.query_page

    async def slow(query_after, cursor, ends=None):
        await anyio.sleep(0.25)
        if cursor == failing_at:
            raise Unavailable("outage")
        return await query_page(query_after, cursor, ends)

    backend.query_page = slow


async def test_load_avoids_followers_that_are_far_away(answers, monkeypatch):
    ask = FollowerPages._ask

    async def from_afar(*arguments):
        await anyio.sleep(0.5)
        return await ask(*arguments)

    monkeypatch.setattr(FollowerPages, "_ask", from_afar)
    async with stocked() as (_, client):
        slow_down(client)
        async with LiveStock(client) as stock:
            await stock.wait()
    assert list(answers.of_followers) == [queries.HistoryQuery]


async def test_only_the_default_wait_continues_while_the_load_advances():
    async with stocked(1) as (_, client):
        slow_down(client)
        async with LiveStock(client) as stock:
            with pytest.raises(Unavailable):
                await stock.wait(timeout=1)
            await stock.wait()


async def test_default_wait_ends_if_the_load_keeps_starting_again():
    async with stocked(1) as (_, client):
        slow_down(client, failing_at=SKUS[3])
        async with LiveStock(client) as stock:
            with anyio.fail_after(60), pytest.raises(Unavailable):
                await stock.wait()


async def test_live_stock_on_a_slow_line_reads_no_page_from_a_follower(monkeypatch, answers):
    monkeypatch.setattr("distinv.client.traffic.Traffic.was_slow_since", lambda *_: True)
    async with stocked() as (_, client), LiveStock(client) as stock:
        await stock.wait()
        assert answers.of_followers[queries.LevelListQuery] == 0
