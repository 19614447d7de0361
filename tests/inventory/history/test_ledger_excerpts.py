"""History queries read one SKU's lines of a command, at a cost that ignores its other lines."""

from random import Random
from unittest.mock import patch

import pytest

from distinv import InventoryStore, Limits, calls
from distinv.inventory.ledger import ledger_blocks, ledger_lines, ledger_table
from distinv.inventory.ledger.ledger_cache import SizedCache


def catalog(store, size):
    skus = [f"S{number}" for number in range(size)]
    Random(1).shuffle(skus)
    store.execute([calls.put_location("S1"), *map(calls.put_item, skus)])
    return skus


def pages(store, **filters):
    page = store.ledger(**filters)
    yield page
    while page.next is not None:
        page = store.ledger(after=page.next, **filters)
        yield page


def watching_blocks():
    return patch.object(ledger_blocks, "inflate", side_effect=ledger_blocks.inflate)


@pytest.mark.slow
@pytest.mark.parametrize("newest_first", [False, True])
def test_entries_and_cursors_of_a_sku_are_those_of_the_whole_ledger(newest_first):
    with InventoryStore() as store:
        skus = catalog(store, 20)
        units = dict.fromkeys(skus, 1)
        store.execute(
            [
                # The UTF-8 of this note contains the encoded SKU S1, which is also a location.
                calls.receive(dict.fromkeys(skus, 50), note="\xa2S1\xa4main"),
                calls.reserve(units, commit=True),
                calls.transfer(units, "main", "S1", reference="S1"),
                *[calls.ship({"S1": 1}, note=str(number)) for number in range(35)],
            ]
        )
        store.ship({"S2": 1, "S1": 1}, note="\xa2S3")
        whole = list(pages(store, limit=1, newest_first=newest_first))
        for sku in skus:
            expected = [page for page in whole if page.items[0].sku == sku]
            found = list(pages(store, sku=sku, limit=1, newest_first=newest_first))
            assert [page.items for page in found] == [page.items for page in expected]
            assert [page.next for page in found[:-1]] == [page.next for page in expected[:-1]]


@pytest.mark.slow
def test_listing_reads_a_booking_once_per_section_even_if_it_exceeds_the_cache(monkeypatch):
    monkeypatch.setattr(ledger_lines, "_SECTIONS_CACHED_BYTES", 50_000)
    with InventoryStore(limits=Limits(page_scan_rows=2_000, ledger_block_rows=1)) as store:
        quantities = {sku: units for units, sku in enumerate(catalog(store, 1_500), 1)}
        seq = store.receive(quantities).seq
        store.receive(quantities)
        with watching_blocks() as inflate:
            assert {level.sku: level.on_hand for level in store.iter_levels(at=seq)} == quantities
        assert inflate.call_count <= 2 * 3


@pytest.mark.slow
def test_mass_expiry_does_not_use_up_the_budget_of_every_page():
    now_us = 10**15
    with InventoryStore(limits=Limits(page_scan_rows=1_000), clock=lambda: now_us) as store:
        units = dict.fromkeys(catalog(store, 1_000), 1)
        store.receive(units)
        store.reserve(units, ttl=1)
        seq = store.seq
        now_us += 10**7
        page = store.list_levels(at=seq)
        assert len(store.list_levels(at=seq, after=page.next)) > 5
        assert {level.reserved for level in store.iter_levels(at=seq)} == {1}


@pytest.mark.slow
def test_histories_share_the_bookings_that_they_read():
    with InventoryStore(limits=Limits(ledger_block_rows=1)) as store:
        skus = catalog(store, 600)
        for _ in range(3):
            store.receive(dict.fromkeys(skus, 1))
        with watching_blocks() as inflate:
            assert {len(store.ledger(sku=sku)) for sku in skus} == {3}
        assert inflate.call_count == 3


def test_histories_share_the_blocks_of_small_bookings():
    with InventoryStore(limits=Limits(ledger_block_rows=4)) as store:
        skus = catalog(store, 2)
        for sku in skus * 20:
            store.receive({sku: 1})
        assert len(store.ledger(sku=skus[0], newest_first=True)) == 20
        with watching_blocks() as inflate:
            assert len(store.ledger(sku=skus[1], newest_first=True)) == 20
        assert inflate.call_count <= 1


@pytest.mark.slow
@pytest.mark.parametrize("cached_bytes", [0, 100_000])
@pytest.mark.parametrize("newest_first", [False, True])
def test_long_history_is_whole_with_or_without_a_kept_walk(monkeypatch, cached_bytes, newest_first):
    monkeypatch.setattr(ledger_table, "_WALKS_CACHED_BYTES", cached_bytes)
    with InventoryStore(limits=Limits(page_scan_rows=100)) as store:
        skus = catalog(store, 2)
        random = Random(2)
        for _ in range(150):
            store.receive({random.choice(skus): 1}, location=random.choice(["main", "S1"]))
        expected = [entry.seq for entry in store.iter_ledger() if entry.sku == "S0"]
        found = []
        for page in pages(store, sku="S0", limit=1_000, newest_first=newest_first):
            found += [entry.seq for entry in page]
            if len(found) < 30:
                seq = store.receive({"S0": 1}).seq
                if not newest_first:
                    expected.append(seq)
        assert found == sorted(expected, reverse=newest_first)


@pytest.mark.slow
def test_history_that_exceeds_a_page_does_not_scan_the_whole_ledger():
    with InventoryStore(limits=Limits(page_scan_rows=100, ledger_block_rows=4)) as store:
        catalog(store, 2)
        for sku in ["S1"] * 800 + ["S0"] * 60:
            store.receive({sku: 1})
        with watching_blocks() as inflate:
            assert len(list(store.iter_ledger(sku="S0"))) == 60
        assert inflate.call_count < 100


@pytest.mark.slow
def test_single_page_starts_a_history_of_many_scattered_entries():
    with InventoryStore(limits=Limits(page_scan_rows=400, ledger_block_rows=1)) as store:
        catalog(store, 2)
        for sku in ["S1"] * 400 + ["S0"] * 45:
            store.receive({sku: 1})
        assert len(store.ledger(sku="S0")) == 45


def test_cache_evicts_the_least_recently_used_values_to_stay_within_its_size():
    cache = SizedCache(25_000)
    for key in "aab":
        cache.put(key, key, 10_000)
    cache.get("a")
    cache.put("c", "c", 10_000)
    assert list(map(cache.get, "abc")) == ["a", None, "c"]


def test_first_page_of_past_levels_is_as_full_as_in_0_4_0():
    with InventoryStore(limits=Limits(page_scan_rows=4_000)) as store:
        units = dict.fromkeys(catalog(store, 140), 1)
        seq = store.receive(units).seq
        store.receive(units)
        assert len(store.list_levels(at=seq, limit=1_000)) == 140


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"after": 1}, {"newest_first": True}])
@pytest.mark.parametrize(("sales", "expected"), [(60, 60), (150, 80)])
def test_page_of_an_item_is_as_full_as_in_0_4_0(options, sales, expected):
    with InventoryStore(limits=Limits(page_scan_rows=200)) as store:
        catalog(store, 2)
        for _ in range(sales):
            store.receive({"S0": 1})
        assert len(store.ledger(sku="S0", limit=1_000, **options)) >= expected


def test_later_page_of_a_chosen_size_is_as_full_as_in_0_4_0():
    with InventoryStore(limits=Limits(page_scan_rows=2_000)) as store:
        units = dict.fromkeys(catalog(store, 140), 1)
        seq = store.receive(units).seq
        store.receive(units)
        first = store.list_levels(at=seq, limit=60)
        assert len(store.list_levels(at=seq, limit=60, after=first.next)) == 60


def test_neighboring_levels_share_their_decoded_lines():
    with InventoryStore() as store:
        seq = store.receive(dict.fromkeys(catalog(store, 80), 1)).seq
        with patch.object(
            ledger_lines, "_decode_group", wraps=ledger_lines._decode_group
        ) as decode:
            assert len(store.list_levels(at=seq)) == 80
        assert decode.call_count == 10


def test_history_decodes_each_small_command_once():
    with InventoryStore() as store:
        catalog(store, 1)
        for _ in range(20):
            store.receive({"S0": 1})
        with patch.object(
            ledger_lines, "_decode_small", wraps=ledger_lines._decode_small
        ) as decode:
            assert len(store.ledger(sku="S0")) == 20
        assert decode.call_count == 20
