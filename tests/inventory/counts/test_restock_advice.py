"""The SKUs and the advice in the warning for a reversed sale that was not restocked."""

from __future__ import annotations

from typing import Any

import pytest

from distinv import InventoryStore, Unavailable, calls
from distinv.api import query_builders

SKUS = list("ABCDEFG")


def reverse_after_count(operations: list[calls.Call[Any]]) -> None:
    """Apply a command, count every item, and then reverse the command without a reason."""
    with InventoryStore() as store:
        store.execute([calls.put_item(sku) for sku in SKUS])
        store.receive(dict.fromkeys(SKUS, 5))
        receipt = store.execute(operations)
        for sku in SKUS:
            store.set_on_hand(sku, 3, force=True, reason="count")
        store.reverse(receipt)


def test_warning_names_at_most_five_skus(caplog: pytest.LogCaptureFixture) -> None:
    reverse_after_count([calls.purchase(dict.fromkeys(SKUS, 2))])
    assert "did not restock 'A', 'B', 'C', 'D', 'E' and more, because" in caplog.text


def test_warning_advises_receive_if_the_command_was_not_only_a_sale(
    caplog: pytest.LogCaptureFixture,
) -> None:
    reverse_after_count([calls.purchase({"A": 2}), calls.adjust("B", -2)])
    assert "did not restock 'A', because" in caplog.text
    assert 'call receive(lines, reason="returned")' in caplog.text


def test_reverse_succeeds_and_warns_if_the_ledger_cannot_be_read(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(**options: object) -> None:
        raise Unavailable("no server answers")

    monkeypatch.setattr(query_builders, "ledger", fail)
    reverse_after_count([calls.adjust("B", -2)])
    assert "did not restock 'B', because" in caplog.text
