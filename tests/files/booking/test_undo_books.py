"""After `undo_import`, the ledger adds up as if the import had not happened."""

from collections import Counter
from random import Random

import pytest
from support.checked_store import intercept
from support.counting_shop import CountingShop, at
from support.files.order_imports import UNDERSTOOD
from support.sweeps import sweep

from distinv import AnswerNeeded, PermissionDenied

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

RETURNS = "reference,sku,quantity,returned_quantity"
PLAIN = "reference,sku,quantity"


@pytest.fixture
def shop(tmp_path):
    with CountingShop(tmp_path) as store:
        yield store
        assert store.machine.problems() == []


def books(shop, **filters):
    """Return the sum of each cause at each level."""
    sums = Counter()
    for entry in shop.iter_ledger(**filters):
        assert sum(entry.breakdown.values()) == entry.delta
        for cause, units in entry.breakdown.items():
            sums[entry.sku, entry.location, cause] += units
    return {key: units for key, units in sums.items() if units}


def books_by_reference(shop, references):
    return [books(shop, reference=reference) for reference in references]


def undo(shop, imported):
    """Undo an import, and check that a dry run predicts the result."""
    assert imported.errors == ()
    preview = shop.undo_import(imported.import_id, dry_run=True)
    report = shop.undo_import(imported.import_id)
    assert (preview.changes, preview.remaining) == (report.changes, report.remaining)
    assert preview.notes == report.notes
    return report


def random_orders(random):
    rows = [f"{RETURNS},cancelled_quantity"]
    for reference in random.sample("1234", 3):
        for sku in random.sample("ABC", random.randint(1, 2)):
            quantity = random.randint(1, 4)
            returned = random.randint(0, quantity)
            cancelled = random.choice([0, 0, quantity - returned])
            rows.append(f"{reference},{sku},{quantity},{returned},{cancelled}")
    return rows


@pytest.mark.slow
@pytest.mark.parametrize("case", [name for name in UNDERSTOOD if "errors" not in name])
def test_undo_import_of_orders_restores_every_cause(shop, case):
    headings, rows, _ = UNDERSTOOD[case]
    rows = [headings, *[row.replace("_", " ") for row in rows.split()]]
    before = books(shop)
    imported = shop.load("orders", *rows)
    once = books(shop)
    for _ in range(2):
        assert undo(shop, imported).remaining == ()
        assert books(shop) == before
        imported = shop.load("orders", *rows)
        assert books(shop) == once


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(30), default=3))
def test_undo_import_of_changed_orders_restores_every_cause(shop, seed):
    random = Random(seed)
    shop.load("orders", *random_orders(random))
    before = books(shop)
    orders_before = books_by_reference(shop, "1234")
    rows = random_orders(random)
    imported = shop.load("orders", *rows, changed_orders="update")
    once = books(shop)
    assert undo(shop, imported).remaining == ()
    assert books(shop) == before
    assert books_by_reference(shop, "1234") == orders_before
    shop.load("orders", *rows, changed_orders="update")
    assert books(shop) == once


@pytest.mark.slow
def test_undo_import_reverses_returns_with_little_stock(shop):
    imported = shop.load("orders", RETURNS, "1,A,3,3", "2,A,2,2")
    shop.ship({"A": 30})
    report = undo(shop, imported)
    assert (report.changes, report.remaining) == ((), ())
    assert "still count as sold and returned" in report.notes[0]
    shop.receive({"A": 2})
    assert undo(shop, imported).changes == ()
    assert books(shop, sku="A") == {("A", "main", "received"): 32, ("A", "main", "sold"): -30}


@pytest.mark.slow
@pytest.mark.parametrize("error", [KeyboardInterrupt, PermissionDenied])
@pytest.mark.parametrize("sent_before", [1, 2])
def test_undo_import_resumes_between_a_sale_and_its_return(shop, error, sent_before):
    before = books(shop)
    imported = shop.load("orders", RETURNS, "1,A,5,2")
    stop_at = [shop.seq + sent_before]

    def send(original, *arguments):
        if shop.seq in stop_at:
            raise error("stopped")
        return original(*arguments)

    intercept(shop, "send", send)
    if (error, sent_before) == (PermissionDenied, 1):
        assert shop.undo_import(imported.import_id).remaining == ()
        assert shop.stock() == [30]
    else:
        with pytest.raises(error):
            shop.undo_import(imported.import_id)
    stop_at.clear()
    undo(shop, imported)
    assert books(shop) == before


@pytest.mark.slow
@pytest.mark.parametrize("counted_first", [False, True])
@pytest.mark.parametrize("hour", [8, 10, 12])
def test_undo_import_of_a_sale_and_its_return_leaves_the_counted_stock(shop, hour, counted_first):
    if counted_first:
        shop.count(20, occurred_at=at(hour))
    rows = f"1,A,5,{at(9).isoformat()}", f"1-R,A,-2,{at(11).isoformat()}"
    imported = shop.load("orders", f"{PLAIN},occurred_at", *rows)
    if not counted_first:
        shop.count(20, occurred_at=at(hour))
    undo(shop, imported)
    assert shop.stock() == [20]


@pytest.mark.slow
@pytest.mark.parametrize(("hour", "left"), [(9, []), (11, [3])])
def test_undo_import_reports_opposite_rows_that_a_count_separates(shop, hour, left):
    shop.count(30, occurred_at=at(10))
    rows = f"X,A,3,{at(9).isoformat()}", f"Y,A,-3,{at(hour).isoformat()}", "Z,B,1,"
    report = undo(shop, shop.load("adjust", f"{PLAIN},occurred_at", *rows))
    assert [remainder.quantity for remainder in report.remaining] == left
    assert sum(books(shop, reference="X").values()) == 0


def test_undo_import_takes_adjustments_that_cancel_out_off_their_references(shop):
    imported = shop.load("adjust", PLAIN, "X,A,5", "Y,A,-3", "Z,A,-2")
    shop.ship({"A": 30})
    for _ in range(2):
        assert undo(shop, imported).changes == ()
        assert [books(shop, reference=reference) for reference in "XYZ"] == [{}, {}, {}]


@pytest.mark.slow
def test_undo_import_of_returns_keeps_the_stock_right_under_protocol_3(tmp_path, monkeypatch):
    monkeypatch.setattr("distinv.store.inventory_store.NEWEST_PROTOCOL", 3)
    with CountingShop(tmp_path) as shop:
        assert shop.machine.cluster_settings.protocol == 3
        for _ in range(3):
            imported = shop.load("orders", RETURNS, "1,A,5,2", "2,B,2,2")
            assert shop.stock("AB") == [27, 30]
            assert undo(shop, imported).remaining == ()
            assert shop.stock("AB") == [30, 30]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["receive", "adjust", "set"])
@pytest.mark.parametrize("seed", sweep(range(30), default=3))
def test_undo_import_restores_every_reference(shop, kind, seed):
    random = Random(seed)
    shop.count(30, occurred_at=at(10))
    before = books(shop)
    if kind == "set":
        rows = ["reference,sku,on_hand"]
        rows += [f"{random.choice('XYZ')},{sku},{random.randint(27, 33)}" for sku in "ABCD"]
    else:
        rows = [f"{PLAIN},occurred_at"]
        quantities = [1, 2, 3] if kind == "receive" else [-2, -1, 1, 2]
        for _ in range(8):
            time = at(random.choice([9, 11]) if seed % 2 else 11).isoformat()
            reference = random.choice("UVWXYZ")
            rows.append(f"{reference},{random.choice('AB')},{random.choice(quantities)},{time}")
    imported = shop.load(kind, *rows)
    for remainder in undo(shop, imported).remaining:
        assert "both sides of a count" in remainder.reason
        assert shop.stock(remainder.sku) == [30 - remainder.quantity]
        return
    assert books(shop) == before
    for sku in "ABCD":
        for reference in "UVWXYZ":
            assert sum(books(shop, sku=sku, reference=reference).values()) == 0


@pytest.mark.slow
def test_undo_import_in_parts_and_its_reversal_count_for_the_references(shop):
    def deltas(reference):
        entries = shop.ledger(reference=reference)
        assert {entry.reference for entry in entries} == {reference}
        return [entry.delta for entry in entries]

    imported = shop.load("receive", PLAIN, "X,A,4", "Y,A,5", "Z,A,1")
    shop.ship({"A": 34})
    undo(shop, imported)
    shop.receive({"A": 10})
    undo(shop, imported)
    assert list(map(deltas, "XYZ")) == [[4, -4], [5, -2, -3], [1, -1]]
    own = f"undo import {imported.import_id}"
    assert deltas(own) == [-6, -4]
    assert [entry.delta for entry in shop.iter_ledger() if entry.reference == own] == [-6, -4]
    shop.reverse(shop.seq)
    assert list(map(deltas, "XYZ")) == [[4, -4], [5, -2, -3, 3], [1, -1, 1]]


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "stock"), [("rest", 20), ("all", 420)])
def test_undo_import_after_a_count_corrects_only_the_books(shop, answer, stock):
    rows = PLAIN, "X,A,300", "Y,A,100", "X,B,1"
    imported = shop.load("receive", *rows)
    once = books_by_reference(shop, "XY")
    shop.count(20)
    assert undo(shop, imported).remaining == ()
    assert shop.stock("AB") == [20, 30]
    assert books_by_reference(shop, "XY") == [{}, {}]
    with pytest.raises(AnswerNeeded, match="later count"):
        shop.load("receive", *rows)
    for _ in range(2):
        assert shop.load("receive", *rows, after_undo=answer).errors == ()
        assert shop.stock("AB") == [stock, 31]
        assert books_by_reference(shop, "XY") == once


@pytest.mark.slow
@pytest.mark.parametrize("time", ["", at(9).isoformat()])
def test_order_that_was_undone_after_a_count_is_not_sold_twice(shop, time):
    rows = f"{PLAIN},occurred_at", f"1,A,5,{time}"
    imported = shop.load("orders", *rows)
    shop.count(20)
    assert bool(undo(shop, imported).remaining) == (not time)
    assert shop.load("orders", *rows).errors == ()
    assert shop.stock() == [20]
    assert books(shop)["A", "main", "sold"] == -5


@pytest.mark.slow
def test_undated_return_that_was_counted_is_not_restocked_twice(shop):
    rows = f"{PLAIN},occurred_at", f"1,A,3,{at(9).isoformat()}", "1-R,A,-1,"
    imported = shop.load("orders", *rows)
    shop.count(20)
    undo(shop, imported)
    assert shop.load("orders", *rows).errors == ()
    assert shop.stock() == [20]


def test_undo_import_after_a_count_of_protocol_3_leaves_the_level(tmp_path, monkeypatch):
    monkeypatch.setattr("distinv.store.inventory_store.NEWEST_PROTOCOL", 3)
    with CountingShop(tmp_path) as shop:
        imported = shop.load("receive", PLAIN, "X,A,5")
        shop.count(20)
        assert [remainder.quantity for remainder in undo(shop, imported).remaining] == [-5]


@pytest.mark.parametrize(
    ("cells", "is_noted"), [("found,", False), ("returned,", True), (f",{at(9).isoformat()}", True)]
)
def test_undo_import_names_opposite_rows_that_stay_in_reports(shop, cells, is_noted):
    imported = shop.load("adjust", f"{PLAIN},reason,occurred_at", f"X,A,-5,{cells}", "Y,A,5,,")
    assert any("(items A)" in note for note in undo(shop, imported).notes) == is_noted


@pytest.mark.slow
def test_undo_import_reports_opposite_rows_that_a_later_count_separates(shop):
    imported = shop.load("adjust", f"{PLAIN},occurred_at", f"X,A,3,{at(9).isoformat()}", "Y,A,-3,")
    with pytest.raises(AnswerNeeded) as asked:
        shop.count(30, occurred_at=at(10))
    after_count = asked.value.questions[0].answers[1]
    shop.count(30, occurred_at=at(10), **after_count.options)
    assert [remainder.quantity for remainder in undo(shop, imported).remaining] == [3]
