"""`reverse` warns if a stock list has replaced the stock, and names the way out of a refusal."""

from __future__ import annotations

import pytest

from distinv import InsufficientStock, InventoryStore, calls
from distinv.api import query_builders
from distinv.api.warnings import overwritten

LIST = calls.set_on_hand("MUG", 20, force=True)
COUNT = calls.set_on_hand("MUG", 20, force=True, reason="count")
DELIVERY = calls.receive({"MUG": 5, "JUG": 5})
SALE = calls.ship({"MUG": 5})


@pytest.fixture
def shop():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.put_item("JUG")
        store.receive({"MUG": 20})
        yield store


@pytest.mark.parametrize(
    ("mistake", "later", "options", "warns"),
    [
        (DELIVERY, [LIST], {}, True),
        (DELIVERY, [COUNT, LIST], {"reason": "correction", "lines": {"JUG": 1}}, False),
        (DELIVERY, [LIST], {"reason": "correction", "lines": {"MUG": 1}}, True),
        (DELIVERY, [LIST], {"reason": "returned"}, False),
        (DELIVERY, [LIST, COUNT], {"reason": "correction"}, False),
        (DELIVERY, [LIST, calls.reverse(5)], {}, False),
        (DELIVERY, [SALE], {}, False),
        (SALE, [LIST], {}, True),
        (SALE, [LIST], {"lines": {"MUG": 1}}, False),
        (SALE, [LIST], {"reason": "too small"}, False),
    ],
)
def test_correction_of_a_replaced_figure_warns(shop, caplog, mistake, later, options, warns):
    seq = shop.execute([mistake]).seq
    for call in later:
        shop.execute([call])
    own_seq = shop.reverse(seq, **options).seq
    assert ("has replaced that stock since" in caplog.text) == warns
    if warns:
        assert "'MUG', although" in caplog.text
        assert f"reversing seq {own_seq}" in caplog.text
        shop.reverse(own_seq)
        assert shop.available("MUG") == 20


@pytest.mark.parametrize(("later_deliveries", "is_one_pass"), [(0, True), (5, False)])
def test_large_correction_warns_without_a_query_for_each_level_if_it_is_recent(
    shop, caplog, monkeypatch, later_deliveries, is_one_pass
):
    monkeypatch.setattr(overwritten, "_MANY_LEVELS", 1)
    monkeypatch.setattr(overwritten, "_ENTRIES_MAX", 6)
    shop.put_item("CUP")
    seq = shop.execute([DELIVERY]).seq
    for _ in range(later_deliveries):
        shop.receive({"CUP": 1})
    shop.set_on_hand("CUP", 1, force=True)
    shop.execute([LIST])

    queried_skus = []
    ledger = query_builders.ledger

    def recording_ledger(**arguments):
        queried_skus.append(arguments.get("sku"))
        return ledger(**arguments)

    monkeypatch.setattr(query_builders, "ledger", recording_ledger)
    shop.reverse(seq)
    assert "the stock of 'MUG', although" in caplog.text
    assert (queried_skus == [None]) == is_one_pass


def test_refused_correction_names_the_way_out(shop):
    seq = shop.receive({"JUG": 120}).seq
    shop.ship({"JUG": 1})
    with pytest.raises(InsufficientStock) as refused:
        shop.reverse(seq)
    assert "happened=True, or --happened" in refused.value.__notes__[0]
    assert shop.reverse(seq, happened=True).levels[0].shortfall == 1
