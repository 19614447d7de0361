"""Shortfalls in lists, watches, copies of the stock, digests and messages."""

import json
from hashlib import sha256

import pytest
from support.inventory.inventory_kit import CheckedStore
from support.overwrites import send_overwrite

from distinv import Change, InsufficientStock, InventoryStore, UnknownLocation, calls
from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.stock_copy import StockCopy
from distinv.api.till_references import reference_of
from distinv.model import EPOCH

CLAIM = reference_of("front", "1")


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


@pytest.mark.slow
def test_stock_copy_follows_shortfalls(short: CheckedStore) -> None:
    copy = StockCopy()

    def catch_up() -> None:
        copy.apply(run_now(backend_of(short).query(query_builders.history(copy.position, 100))))
        assert [copy.level(*key) for key in copy.short_levels] == list(short.shortfalls())

    catch_up()
    assert copy.stocked("back") == ["MUG"]
    short.receive({"MUG": 4}, location="back")
    short.ship({"CUP": 1}, location="back", happened=True)
    catch_up()
    assert copy.stocked("back") == ["CUP"]


def uncounted(store: InventoryStore, count: int) -> list[str]:
    """Return the uncounted SKUs, on which the search of a first page and the scan must agree."""
    searched = list(store.iter_uncounted(count))
    assert list(store.list_uncounted(count, after="A")) == searched
    return [level.sku for level in searched]


@pytest.mark.slow
def test_uncounted_lists_shortfalls_but_no_preorders(short: CheckedStore) -> None:
    short.execute([calls.put_item(sku) for sku in ("BAG", "POT", "TEA")])
    short.backorder({"POT": 1}, reference="web-1")
    count = short.open_count(location="main").id
    assert uncounted(short, count) == ["CUP", "JUG", "MUG"]
    assert list(short.iter_uncounted(count, since=EPOCH)) == list(short.iter_uncounted(count))
    short.record_count(count, {"BAG": 0, "JUG": 3})
    assert uncounted(short, count) == ["CUP", "MUG"]


@pytest.mark.slow
def test_uncounted_since_omits_a_counted_level_that_is_short_again(short: CheckedStore) -> None:
    short.set_on_hand("JUG", 1, reason="count", force=True)
    short.ship({"JUG": 2}, happened=True)
    count = short.open_count(location="main")
    assert [level.sku for level in short.iter_uncounted(count, since=EPOCH)] == ["CUP", "MUG"]


@pytest.mark.slow
@pytest.mark.parametrize("step_rows", [1, 512])
def test_digest_covers_shortfalls(short: CheckedStore, monkeypatch, step_rows: int) -> None:
    monkeypatch.setattr("distinv.inventory.state.digest._STEP_ROWS", step_rows)
    short.receive({"JUG": 6}, location="back")
    rows = [["CUP", 5], ["JUG", 6, 1], ["MUG", 0, 7]]
    assert short.digest().value == sha256(json.dumps(rows).encode()).hexdigest()[:16]


@pytest.mark.slow
def test_open_orders_are_blamed_only_if_ending_them_would_help(short: CheckedStore) -> None:
    short.reserve({"CUP": 5})
    short.ship({"CUP": 3}, happened=True)
    with pytest.raises(InsufficientStock, match="because open orders"):
        short.adjust("CUP", -2)
    with pytest.raises(InsufficientStock, match="because open orders"):
        send_overwrite(short, "CUP", 0)
    with pytest.raises(InsufficientStock) as raised:
        short.adjust("CUP", -3)
    assert "because open orders" not in str(raised.value)
