"""The history as the server translates it for clients before protocol 8."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from distinv import InventoryStore
from distinv.api import query_builders
from distinv.inventory.compat.without_shortfalls import without_shortfalls
from distinv.inventory.protocol.history import Kind, decode_effects
from distinv.inventory.protocol.queries import decode_query_result, row_checksum


def history_of(store, protocol):
    query = query_builders.history((0, 0), 100).encode()
    return decode_query_result(store.machine.query(query, client_protocol=protocol))


@pytest.mark.parametrize(
    "sku", ["A", "A" * 31, "A" * 32, pytest.param("\U0001f375" * 64, id="long")]
)
def test_translated_rows_lack_everything_new_and_keep_their_checksums(sku):
    with InventoryStore() as store:
        store.put_item(sku)
        delivery = store.receive({sku: 2}, note="\u26a1")  # These bytes resemble a new line.
        store.ship({sku: 1}, happened=True, occurred_at=delivery.at)
        store.ship({sku: 5}, happened=True, idempotency_key="sale")
        store.backorder({sku: 1})
        store.receive({sku: 9})
        stored = history_of(store, 8).rows
        translated = history_of(store, 7).rows
    assert translated[:2] == stored[:2]
    assert decode_effects(4, translated[3].body)[-1].subject.key == "sale"
    for old, new in zip(translated, stored, strict=True):
        assert row_checksum(old.time_us, old.body) == row_checksum(new.time_us, new.body)
        for effect in decode_effects(old.seq, old.body):
            assert effect.kind != Kind.SHORTFALL
            assert not effect.is_exact
            assert not any(line.shortfall for line in effect.lines)


def test_damaged_row_is_left_for_the_client_to_report():
    with InventoryStore() as store:
        store.put_item("A")
        store.ship({"A": 1}, happened=True)
        history = history_of(store, 8)
    sale = history.rows[-1]
    damaged = replace(history, rows=(replace(sale, body=sale.body[:-1]),))
    assert without_shortfalls(damaged, 7) == damaged
