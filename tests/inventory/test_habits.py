"""Calls that are written by habit work, or get an error that shows the right call."""

import json
import re
import sqlite3
from contextlib import closing

import pytest

from distinv import InvalidRequest, InventoryStore, Line, OrderStatus, calls, to_json
from distinv.sync import Checkout, Till


def sql_rows():
    with closing(sqlite3.connect(":memory:")) as database:
        database.row_factory = sqlite3.Row
        yield from database.execute("VALUES ('MUG', 1), ('MUG', 2)")


THREE_MUGS = {
    "pairs": lambda: [("MUG", 1), ["MUG", 2]],
    "triples": lambda: [("MUG", 1, "main"), ("MUG", 2, None)],
    "items": {"MUG": 3}.items,
    "SQL": sql_rows,
    "JSON": lambda: [to_json(Line("MUG", 1, "main")), {"sku": "MUG", "quantity": 2}],
    "one JSON line": lambda: to_json(Line("MUG", 3)),
}
every_form = pytest.mark.parametrize("lines", THREE_MUGS.values(), ids=THREE_MUGS)


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 10})
        yield store


@every_form
def test_commands_take_every_form_of_lines(store, lines):
    store.fulfill(store.reserve(lines()), lines())
    assert store.level("MUG").on_hand == 7


@every_form
def test_reconciler_takes_every_form_of_lines_more_than_once(store, lines):
    checkout = Checkout(store, "web")
    checkout.reserve("1", lines())
    placed = OrderStatus("placed", lines())
    for _ in range(2):
        checkout.reconcile(lambda _: placed, grace=0)
        assert store.available("MUG") == 7
    checkout.reconcile(lambda _: OrderStatus("shipped", lines()), grace=0)
    assert store.level("MUG").on_hand == 7


def test_till_takes_rows(store, tmp_path):
    with Till(store, "till", journal=tmp_path / "journal") as till:
        till.sell("1", sql_rows())
        till.sync()
    assert store.available("MUG") == 7


def test_item_may_be_named_like_a_field_of_a_line():
    (operation,) = calls.receive({"sku": 1, "quantity": 2}).operations
    assert [line.sku for line in operation.lines] == ["sku", "quantity"]


@pytest.mark.parametrize(
    "lines", ["MUG", ("AB", 1), [{"MUG": 1}], [{"sku": "MUG", "quantity": 1, "place": "york"}]]
)
def test_other_lines_get_an_example(store, lines):
    with pytest.raises(InvalidRequest, match=re.escape('{"MUG": 2}')):
        store.ship(lines)


@pytest.mark.parametrize("method", ["ledger", "list_levels"])
def test_cursor_survives_json(store, method):
    store.put_item("TEA")
    store.receive({"TEA": 1})
    read = getattr(store, method)
    after = json.loads(json.dumps(read(limit=1).next))
    assert [row.sku for row in read(after=after)] == ["TEA"]


def test_sku_and_quantity_as_two_arguments_get_the_right_call(store):
    with pytest.raises(TypeError, match=re.escape('ship({"MUG": 1})')):
        store.ship("MUG", 1)
    with pytest.raises(TypeError, match=re.escape('transfer({"MUG": 1}, source, destination)')):
        store.transfer("MUG", 1, "main", "york")


@pytest.mark.parametrize("name", ["since", "until"])
def test_date_as_text_gets_the_right_call(store, name):
    with pytest.raises(InvalidRequest, match=re.escape(f"{name}=datetime.date(2026, 3, 2)")):
        store.ledger(**{name: "2026-03-02"})


def test_misspelled_keyword_gets_no_partial_list_of_options(store):
    for put_item in store.put_item, calls.put_item:
        with pytest.raises(TypeError, match="unexpected keyword argument 'barcode'"):
            put_item("MUG", barcode="1")
