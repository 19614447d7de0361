"""`negative_stock="zero"` imports the stock lists of systems that allow backorders."""

from __future__ import annotations

import pytest

from distinv import InventoryStore

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 5})
        yield store


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("sku,on_hand\nMUG,-2\n", 0),
        ("sku,on_hand\nMUG,(2.00)\n", 0),
        ("sku,on_hand,lot\nMUG,10,A\nMUG,-2,B\n", 8),
        ("sku,on_hand,lot\nMUG,1,A\nMUG,-2,B\n", 0),
    ],
)
def test_negative_stock_counts_as_zero_once_answered(store, tmp_path, text, expected):
    file = tmp_path / "stock.csv"
    file.write_text(text)
    (question,) = store.import_file(file, kind="set").questions
    preview = store.import_file(file, kind="set", dry_run=True, **question.answers[0].options)
    report = store.import_file(file, kind="set", layout=preview.layout)
    assert store.level("MUG").on_hand == expected
    assert ("negative stock was counted as 0" in report.notes) == (expected == 0)


def test_negative_stock_option_does_not_affect_movements(store, tmp_path):
    file = tmp_path / "changes.csv"
    file.write_text("sku,quantity\nMUG,-2\n")
    store.import_file(file, kind="adjust", negative_stock="zero")
    assert store.level("MUG").on_hand == 3
