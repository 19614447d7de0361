"""Shortfalls in lists, watches and copies of the stock."""

from __future__ import annotations

import pytest
from inventory_kit import CheckedStore

from distinv import Change, UnknownLocation, calls
from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.stock_copy import StockCopy
from distinv.api.values import UNKNOWN_QUERY
from distinv.inventory.protocol.queries import Failure, encode_query_result


@pytest.fixture
def short(store: CheckedStore) -> CheckedStore:
    """CUP is in stock, JUG is short at one location, and MUG at two."""
    store.execute([calls.put_location("back"), *map(calls.put_item, ["CUP", "JUG", "MUG"])])
    store.receive({"CUP": 5, "MUG": 2})
    store.ship({"JUG": 1, "MUG": 5}, happened=True)
    store.ship({"MUG": 4}, location="back", happened=True)
    return store


def units(levels) -> list[tuple[str, str, int]]:
    return [(level.sku, level.location, level.shortfall) for level in levels]


def test_shortfalls_lists_and_filters_the_short_levels(short: CheckedStore) -> None:
    jug, back, main = short.levels(["JUG", ("MUG", "back"), "MUG"])
    assert list(short.iter_shortfalls()) == [jug, back, main]
    assert list(short.shortfalls("M")) == [back, main]
    assert list(short.shortfalls(location="main")) == [jug, main]
    first = short.shortfalls(limit=2)
    assert list(first) == [jug, back]
    assert list(short.shortfalls(after=first.next)) == [main]
    with pytest.raises(UnknownLocation):
        short.shortfalls(location="attic")


def test_shortfalls_omits_a_level_that_is_paid_off(short: CheckedStore) -> None:
    short.receive({"JUG": 1, "MUG": 1})
    assert units(short.shortfalls()) == [("MUG", "back", 4), ("MUG", "main", 2)]


@pytest.mark.parametrize("message", [UNKNOWN_QUERY, "The request is not a valid query."])
def test_older_server_has_no_shortfalls(message: str) -> None:
    answer = encode_query_result(Failure(7, "invalid_request", message))
    page = query_builders.shortfalls().value(answer)
    assert (page.items, page.next, page.as_of) == ((), None, 7)


def change_at(store: CheckedStore, seq: int, **filters) -> Change:
    change = next(iter(store.watch(after=seq - 1, **filters)))
    assert isinstance(change, Change)
    return change


def test_watch_reports_a_short_sale_as_a_sale(short: CheckedStore) -> None:
    change = change_at(short, short.ship({"CUP": 7}, reference="r-1", happened=True).seq)
    assert (change.kind, change.reference) == ("ship", "r-1")
    assert [(line.delta, line.on_hand, line.shortfall) for line in change.lines] == [(-5, 0, 2)]
    assert [(entry.kind, entry.delta) for entry in change.entries] == [
        ("shortfall", 2),
        ("ship", -7),
    ]


def test_watch_for_shortfalls_reports_the_delivery_that_pays_off(short: CheckedStore) -> None:
    unrelated = short.receive({"CUP": 1})
    short.receive({"MUG": 10})
    change = change_at(short, unrelated.seq, kinds=["shortfall"])
    assert change.kind == "receive"
    assert [(line.delta, line.on_hand, line.shortfall) for line in change.lines] == [(7, 7, 0)]
    assert [entry.delta for entry in change.entries] == [-3]


def test_stock_copy_follows_shortfalls(short: CheckedStore) -> None:
    copy = StockCopy()

    def catch_up() -> None:
        copy.apply(run_now(backend_of(short).query(query_builders.history(copy.position, 100))))
        assert copy.shortfalls() == list(short.shortfalls())

    catch_up()
    assert units(copy.shortfalls("back")) == [("MUG", "back", 4)]
    assert copy.stocked("back") == ["MUG"]
    short.receive({"MUG": 4}, location="back")
    short.ship({"CUP": 1}, location="back", happened=True)
    catch_up()
    assert copy.stocked("back") == ["CUP"]
