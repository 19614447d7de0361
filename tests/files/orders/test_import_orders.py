"""Imports of orders: statuses, overlapping exports, cancellations and returns."""

from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

import pytest
from support.checked_store import intercept
from support.files.order_imports import (
    PLAIN,
    STATUS,
    UNDERSTOOD,
    WEEKS_US,
    OrderImportStore,
    counts,
)
from support.files.reports import report_of
from support.inventory.archiving import archive_up_to
from support.sweeps import sweep

from distinv import StatusCount, calls
from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.errors import InvalidRequest
from distinv.files.booking.orders.books import ledger as order_ledger

pytestmark = pytest.mark.usefixtures("paid_at_till")


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        yield store
        assert store.machine.problems() == []


# --- statuses ---------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("case", UNDERSTOOD.values(), ids=UNDERSTOOD)
def test_statuses_decide_what_is_sold(
    shop: OrderImportStore, case: tuple[str, str, list[int]]
) -> None:
    headings, rows, sold = case
    assert (shop.load(headings, rows).errors, shop.sold()) == ((), sold)
    seq = shop.seq
    shop.now.now_us += WEEKS_US
    assert (counts(shop.load(headings, rows))[0], shop.seq) == (0, seq)


ASKED = {
    "unknown": ("1,A,2,zzz", "zzz", [0, 2, 2, 0, None]),
    "negated": ("1,A,2,cancellation_refused", "cancellation refused", [0, 2, 2, 0, None]),
    "open": ("1,A,2,open", "open", [0, 2]),
    "refunded": ("1,A,2,refunded", "refunded", [2, 0]),
    "partly refunded": ("1,A,2,partially_refunded", "partially refunded", [2]),
    "refund line": ("1,A,2,sale 1,A,1,refund", "refund", [2, 1]),
    "sold and returned": ("1,A,3,paid 1,A,1,returned", "returned", [2, 3]),
    "sold and cancelled": ("1,A,2,paid 1,A,2,cancelled", "cancelled", [0, 2]),
    "cancelling line": ("1,A,3,sale 1,A,1,cancellation", "cancellation", [2, 3]),
    "cancelling document": ("1,A,3,Rechnung C1,A,3,Storno", "Storno", [0, 3]),
    "empty cell": ("1,B,1,cancelled 1,A,2,", "status: (empty)", [0, 2, 2, 0, None]),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", ASKED.values(), ids=ASKED)
def test_unclear_status_is_asked_about(tmp_path: Path, case: tuple[str, str, list[Any]]) -> None:
    rows, status, results = case
    with OrderImportStore(tmp_path) as shop:
        (question,) = shop.load(STATUS, f"{rows} 2,C,1,paid").questions
        assert (question.kind, question.subject, shop.sold()) == ("status", status, [0, 0, 0])
    for answer, sold in zip(question.answers, results, strict=True):
        with OrderImportStore(tmp_path) as shop:
            asked = [each.kind for each in shop.load(STATUS, rows, **answer.options).questions]
            assert asked == (["unmatched_return"] if sold is None else [])
            assert shop.sold()[0] + shop.waiting()[0] == (sold or 0)


@pytest.mark.slow
def test_answer_applies_only_to_the_column_in_question(shop: OrderImportStore) -> None:
    headings, rows = f"{PLAIN},Payment,Dispatch", "1,A,1,paid,open 2,B,1,open,open"
    columns = {"Payment": "status", "Dispatch": "status"}
    (question,) = shop.load(headings, rows, columns=columns).questions
    shop.load(headings, rows, columns=columns, **question.answers[0].options)
    assert (question.subject, shop.waiting()) == ("Payment: open", [1, 0, 0])


@pytest.mark.slow
def test_own_word_for_a_returned_order_adds_no_stock(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,2 4,C,3")
    rows = "1,A,2,RTO 2,B,1,RTO 3,B,4,delivered 4-R,C,1,RTO"
    counts(shop.load(STATUS, rows, statuses={"RTO": "return"}, unmatched_returns="receive"))
    assert shop.sold() == [0, 4, 2]


def test_report_counts_the_statuses(shop: OrderImportStore) -> None:
    report = shop.load(STATUS, "1,A,1,paid 1,B,1, 2,A,1,zzz 3,A,1,void", dry_run=True)
    assert report.statuses == (
        StatusCount("paid", 2, "sold"),
        StatusCount("void", 1, "cancel"),
        StatusCount("zzz", 1, None),
    )


@pytest.mark.slow
def test_line_that_may_have_lost_its_sku_is_not_a_total(shop: OrderImportStore) -> None:
    assert shop.load(PLAIN, "1,A,2 ,,3").errors
    assert shop.load(PLAIN, "1,A,2 1,Total_Care,3").errors
    assert shop.load(STATUS, "1,A,2,shipping").questions[0].subject == "shipping"


@pytest.mark.parametrize(
    "options",
    [{"statuses": {"x": "in"}}, {"changed_orders": "yes"}, {"reference_prefix": "x" * 101}],
)
def test_invalid_options_are_rejected(shop: OrderImportStore, options: Any) -> None:
    with pytest.raises(InvalidRequest, match="must"):
        shop.load(PLAIN, "1,A,1", **options)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(15), default=5))
def test_result_does_not_depend_on_the_order_of_rows(tmp_path: Path, seed: int) -> None:
    random = Random(seed)
    words = ["", "", "paid", "paid", "cancelled", "returned", "return", "refunded", "failed", "zz"]
    rows = [
        f"{random.choice(['1', '2', '3', '4', '1-R'])},{random.choice('AABBCCX')},"
        f"{random.choice([1, 2, 3, 3, -1])},{random.choice(words)},"
        f"{random.choice(['', '', '', 'no', 'yes', '2026-01-02'])}"
        for _ in range(8)
    ]
    results = []
    for _ in range(3):
        random.shuffle(rows)
        with OrderImportStore(tmp_path) as shop:
            shop.load(PLAIN, "1,A,3")
            report = shop.load(f"{STATUS},cancelled", " ".join(rows), on_error="skip")
            rejected = sorted([rows[error.line - 2] for error in report.errors])
            asked = {(each.kind, each.subject) for each in report.questions}
            results.append((shop.sold(), report.applied, rejected, asked, report.statuses))
    assert results[0] == results[1] == results[2]


# --- overlapping exports ----------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("lookups_per_page", [1, 1_000], ids=["scan", "lookups"])
def test_overlapping_export_sells_only_the_new_orders(
    shop: OrderImportStore, monkeypatch: pytest.MonkeyPatch, lookups_per_page: int
) -> None:
    monkeypatch.setattr(order_ledger, "LOOKUPS_PER_PAGE", lookups_per_page)
    shop.load(PLAIN, "1,A,60 1,B,1")
    shop.now.now_us += WEEKS_US
    rows = "2,A,3 1,B,1 1,A,20 1,A,40"
    assert counts(shop.load(PLAIN, rows, dry_run=True)) == (0, 3, 0)
    second = shop.load(PLAIN, rows)
    assert (counts(second), shop.sold()) == ((1, 3, 0), [63, 1, 0])
    shop.undo_import(second.import_id)
    assert shop.sold() == [60, 1, 0]


@pytest.mark.slow
def test_many_orders_are_compared_with_few_queries(shop: OrderImportStore) -> None:
    rows = " ".join([f"{number},{'ABC'[number % 3]},1" for number in range(200)])
    shop.load(PLAIN, rows)
    queries = []
    intercept(shop, "query", lambda query, prepared: (queries.append(1), query(prepared))[1])
    assert counts(shop.load(PLAIN, f"{rows} new,A,1")) == (1, 200, 0)
    assert len(queries) < 35  # A sample of levels shows when the previous import was.


@pytest.mark.slow
def test_order_sold_by_another_program_is_replayed(shop: OrderImportStore) -> None:
    shop.put_location("back")
    shop.receive({"A": 5}, location="back", reference="2")
    shop.ship({"A": 2}, location="back", reference="1")
    shop.fulfill(shop.reserve({"B": 1}, reference="2"))
    assert counts(shop.load(PLAIN, "1,A,2 2,B,1")) == (0, 2, 0)
    assert shop.load(f"{PLAIN},location", "1,A,2,main").questions[0].kind == "changed_order"
    shop.reserve({"C": 1}, reference="3")
    assert "open reservation" in shop.load(PLAIN, "3,C,1").errors[0].message


def test_cancellation_takes_back_only_its_part_of_a_shared_command(shop: OrderImportStore) -> None:
    shop.execute([calls.ship({"A": 2}, reference="1"), calls.ship({"A": 3}, reference="2")])
    shop.load(STATUS, "1,A,2,cancelled")
    assert shop.sold() == [3, 0, 0]


@pytest.mark.slow
def test_order_that_an_earlier_release_sold_twice_is_replayed(shop: OrderImportStore) -> None:
    generated_ids = "a" * 16, "b" * 16
    for import_id in generated_ids:
        shop.ship({"A": 2}, reference="1", note="gift", idempotency_key=f"{import_id}:1")
    assert counts(shop.load(PLAIN, "1,A,2")) == (0, 1, 0)
    for import_id in generated_ids:
        shop.undo_import(import_id)
    assert (counts(shop.load(PLAIN, "1,A,2")), shop.sold()) == ((1, 0, 0), [2, 0, 0])


def test_replayed_order_may_name_a_deleted_item(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,100")
    shop.delete_item("A")
    assert counts(shop.load(PLAIN, "1,A,100 2,B,1")) == (1, 1, 0)


@pytest.mark.slow
@pytest.mark.parametrize(("choice", "sold"), [(0, [3, 2, 0]), (1, [1, 0, 4]), (2, [4, 2, 4])])
def test_changed_order_is_asked_about(shop: OrderImportStore, choice: int, sold: list[int]) -> None:
    shop.load(PLAIN, "1,A,3 1,B,2")
    (question,) = shop.load(PLAIN, "1,A,1 1,C,4").questions
    assert "already booked with other lines (3 of 'A', 2 of 'B')" in question.text
    for _ in range(2):
        assert shop.load(PLAIN, "1,A,1 1,C,4", **question.answers[choice].options).errors == ()
        assert shop.sold() == sold


@pytest.mark.slow
def test_updated_order_is_replayed_and_can_change_again(shop: OrderImportStore) -> None:
    for quantity in (3, 1, 4):
        last = shop.load(PLAIN, f"1,A,{quantity}", changed_orders="update")
        assert counts(shop.load(PLAIN, f"1,A,{quantity}")) == (0, 1, 0)
        assert shop.sold()[0] == quantity
    shop.undo_import(last.import_id)
    assert counts(shop.load(PLAIN, "1,A,1")) == (0, 1, 0)
    shop.load(STATUS, "1,A,1,cancelled")
    assert shop.sold() == [0, 0, 0]


@pytest.mark.slow
def test_order_that_is_split_over_two_exports_can_be_completed(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,3")
    add = shop.load(PLAIN, "1,B,2").questions[0].answers[-1]
    for rows in ("1,B,2", "1,A,3", "1,B,2"):
        assert (shop.load(PLAIN, rows, **add.options).errors, shop.sold()) == ((), [3, 2, 0])
    assert counts(shop.load(PLAIN, "1,A,3 1,B,2")) == (0, 2, 0)
    assert shop.load(PLAIN, "1,A,1", **add.options).questions[0].kind == "changed_order"
    shop.load(STATUS, "1,B,2,cancelled", **add.options)
    assert shop.sold() == [3, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize(("old", "new"), [("0017", "17"), ("17", "#17"), ("17.0", "017")])
def test_number_that_is_written_differently_is_asked_about(
    shop: OrderImportStore, old: str, new: str
) -> None:
    shop.load(PLAIN, f"{old},A,3")
    assert f"may be order {old!r}" in shop.load(PLAIN, f"{new},A,3").questions[0].text
    assert counts(shop.load(PLAIN, f"{new},A,3 18,C,1", changed_orders="skip")) == (1, 0, 1)
    assert counts(shop.load(PLAIN, f"{new},B,2")) == (1, 0, 0)


@pytest.mark.slow
def test_report_notes_an_order_that_is_not_sold_again(shop: OrderImportStore) -> None:
    for status in ("paid", "returned", "shipped"):
        notes = shop.load(STATUS, f"1,A,3,{status}").notes
        assert any("not sold again" in note for note in notes) == (status == "shipped")


@pytest.mark.slow
def test_update_can_replace_all_lines(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,3")
    shop.load(PLAIN, "1,B,2", changed_orders="update")
    assert shop.sold() == [0, 2, 0]


@pytest.mark.slow
def test_same_lines_at_another_time_are_asked_about(shop: OrderImportStore) -> None:
    shop.load(f"{PLAIN},occurred_at", "1,A,1,2026-03-01_10:00:00_+0100")
    assert counts(shop.load(f"{PLAIN},occurred_at", "1,A,1,2026-03-01T09:00Z")) == (0, 1, 0)
    report = shop.load(f"{PLAIN},occurred_at", "1,A,1,2026-03-02T09:00Z")
    assert "another time" in report.questions[0].text


@pytest.mark.slow
def test_order_that_may_be_archived_is_asked_about(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,2")
    shop.now.now_us += WEEKS_US
    archive_up_to(shop, shop.seq)
    (question,) = shop.load(PLAIN, "1,A,2").questions
    skip, new = question.answers
    assert counts(shop.load(PLAIN, "1,A,2", **skip.options)) == (0, 0, 1)
    assert counts(shop.load(PLAIN, "2,B,1", **new.options)) == (1, 0, 0)
    later = datetime.fromtimestamp(shop.now.now_us / 1e6 + 60, UTC).isoformat()
    assert counts(shop.load(f"{PLAIN},occurred_at", f"2,B,1, 3,C,1,{later}")) == (1, 1, 0)


@pytest.mark.slow
@pytest.mark.parametrize("moment", range(4))
@pytest.mark.parametrize("crashes", [True, False], ids=["crash", "concurrent import"])
def test_interrupted_import_books_everything_once(
    shop: OrderImportStore, moment: int, crashes: bool
) -> None:
    shop.load(PLAIN, "1,A,5")
    rows, sent = "1,A,5,cancelled 2,B,3, 2,B,-1, 3,C,1,", []

    def begin(original: Any, *arguments: Any) -> Any:
        sent.append(1)
        if len(sent) == moment + 1:
            if crashes:
                raise KeyboardInterrupt
            shop.load(STATUS, f"{rows} 4,C,10,")
        return original(*arguments)

    intercept(shop, "begin_each", begin)
    if crashes:
        with pytest.raises(KeyboardInterrupt):
            shop.load(STATUS, rows)
        rows += " 4,C,10,"
    assert (shop.load(STATUS, rows).errors, shop.sold()) == ((), [0, 2, 11])


@pytest.mark.slow
def test_order_whose_first_line_is_not_its_earliest_is_replayed(shop: OrderImportStore) -> None:
    headings = f"{PLAIN},occurred_at"
    rows = "1,A,2,2020-03-01T11:00Z 1,B,1,2020-03-01T10:00Z"
    assert counts(shop.load(headings, rows)) == (2, 0, 0)
    assert counts(shop.load(headings, rows)) == (0, 2, 0)
    assert shop.load(headings, rows.replace("03-01", "03-02")).questions


def test_file_of_rejected_lines_keeps_the_status_of_an_order(shop: OrderImportStore) -> None:
    rest = shop.folder / "rest.csv"
    shop.load("Order,SKU,Qty,Status", "1,,,zzz 1,A,2,", on_error="skip", refused_to=rest)
    assert report_of(shop.import_file, rest, kind="orders").questions[0].subject == "zzz"


# --- cancellations and returns ----------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "sold", "reason"),
    [
        ("1,A,3,cancelled,", 0, "correction"),
        ("1,A,3,returned,", 0, "returned"),
        ("1,A,3,paid,1", 2, "returned"),
        ("1,A,-1,,", 2, "returned"),
        ("C1,A,-1,,", 2, "returned"),
        ("1,A,3,returned, 1,A,-3,,", 0, "returned"),
    ],
)
def test_goods_come_back_once_and_can_be_undone(
    shop: OrderImportStore, rows: str, sold: int, reason: str
) -> None:
    headings = f"{STATUS},returned_quantity"
    first = shop.load(f"{PLAIN},note", "1,A,3,gift")
    for _ in range(2):
        preview = shop.load(headings, rows, dry_run=True)
        assert [(at.before, at.after) for at in preview.largest_changes] == [(97, 100 - sold)]
        report = shop.load(headings, rows)
        (entry,) = shop.ledger(newest_first=True, limit=1)
        assert (entry.kind, entry.reason, shop.sold()[0]) == ("reverse", reason, sold)
        shop.now.now_us += WEEKS_US
        assert counts(shop.load(headings, f"{rows} 2,B,0,,"))[0] == 0
        older = shop.load(PLAIN, "1,A,3")  # Only a cancelled order can have been reinstated.
        assert (older.applied, bool(older.questions)) == (0, reason == "correction")
        shop.undo_import(report.import_id)
        assert shop.sold()[0] == 3
    shop.undo_import(first.import_id)
    assert shop.sold()[0] == 0
    assert counts(shop.load(PLAIN, "1,A,3")) == (1, 0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("restock", [True, False])
def test_return_that_was_booked_by_hand_is_replayed(shop: OrderImportStore, restock: bool) -> None:
    shop.reverse(shop.load(PLAIN, "1,A,3").seq, {"A": 1}, restock=restock)
    assert counts(shop.load(PLAIN, "1,A,3 1,A,-1")) == (0, 2, 0)
    assert counts(shop.load(PLAIN, "1,A,3 1,A,-1 1,A,-1"))[0] > 0
    assert shop.sold()[0] == (1 if restock else 2)


@pytest.mark.slow
def test_returns_with_their_own_references_never_exceed_the_sale(shop: OrderImportStore) -> None:
    shop.ship({"A": 3}, reference="1")
    shop.load(PLAIN, "1-R1,A,-2")
    assert shop.load(PLAIN, "1-R2,A,-2").questions[0].kind == "unmatched_return"
    for _ in range(2):
        assert (shop.load(STATUS, "1,A,3,cancelled").errors, shop.sold()[0]) == ((), 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "sold"),
    [
        ("1,A,0,cancelled 1,B,0.00,cancelled", [0, 0, 1]),
        ("1,A,,cancelled 1,B,2,shipped", [0, 2, 1]),
        ("1,,,cancelled", [0, 0, 1]),
    ],
)
def test_cancelled_line_needs_no_quantity(
    shop: OrderImportStore, rows: str, sold: list[int]
) -> None:
    shop.load(PLAIN, "1,A,3 1,B,2")
    for _ in range(2):
        counts(shop.load("Order,SKU,Qty,Status", f"{rows} 2,C,1,paid 3,C,0,cancelled"))
        assert shop.sold() == sold


@pytest.mark.slow
def test_order_whose_quantities_became_0_is_asked_about(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,3")
    assert shop.load(PLAIN, "1,A,0").questions[0].kind == "changed_order"
    for _ in range(2):
        counts(shop.load(PLAIN, "1,A,0", changed_orders="update"))
        assert shop.sold() == [0, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("undos", range(3))
@pytest.mark.parametrize(("row", "sold"), [("1,A,5,paid,2", 3), ("1,A,5,cancelled,", 0)])
def test_total_includes_returns_under_other_references(
    shop: OrderImportStore, row: str, sold: int, undos: int
) -> None:
    shop.load(PLAIN, "1,A,5")
    report = shop.load(PLAIN, "1-R,A,-1")
    if undos:
        shop.undo_import(report.import_id)
    if undos == 2:
        shop.load(PLAIN, "1-R,A,-1")
    headings = f"{STATUS},returned_quantity"
    (change,) = shop.load(headings, row, dry_run=True).largest_changes
    for _ in range(2):
        counts(shop.load(headings, row))
        assert shop.sold()[0] == 100 - change.after == sold


@pytest.mark.slow
def test_return_that_may_be_in_an_earlier_total_is_asked_about(shop: OrderImportStore) -> None:
    shop.load(f"{PLAIN},returned_quantity", "1,A,3,1")
    assert "possibly of the same units" in shop.load(PLAIN, "1-R,A,-1").questions[0].text


@pytest.mark.slow
@pytest.mark.parametrize("row", ["1,A,-1,", "1,A,-2,2026-03-05T09:00Z"])
def test_second_return_under_one_reference_is_asked_about(shop: OrderImportStore, row: str) -> None:
    shop.load(PLAIN, "1,A,5")
    for _ in range(2):
        counts(shop.load(f"{PLAIN},occurred_at", "1,A,-2,2026-03-01T09:00Z"))
    assert shop.load(f"{PLAIN},occurred_at", row).questions[0].kind == "changed_order"


@pytest.mark.slow
def test_return_goes_to_the_location_in_its_line(shop: OrderImportStore) -> None:
    shop.put_location("damaged", sellable=False)
    for _ in range(2):
        report = shop.load(f"{PLAIN},location", "1,A,3,main 1,A,-1,damaged")
        assert (shop.sold()[0], shop.level("A", location="damaged").on_hand) == (3, 1)
    shop.undo_import(report.import_id)
    assert (shop.sold()[0], shop.level("A", location="damaged").on_hand) == (0, 0)


@pytest.mark.slow
def test_undo_of_a_sale_with_a_larger_return(shop: OrderImportStore) -> None:
    report = shop.load(PLAIN, "1,A,2 1,A,-3", unmatched_returns="receive")
    assert shop.sold()[0] == -1
    shop.undo_import(report.import_id)
    assert shop.sold()[0] == 0


@pytest.mark.slow
def test_return_without_a_sale_is_asked_about(shop: OrderImportStore) -> None:
    (question,) = shop.load(PLAIN, "1,A,2 C9,B,-3").questions
    skip, receive = question.answers
    assert counts(shop.load(PLAIN, "1,A,2 C9,B,-3", **skip.options)) == (1, 0, 1)
    report = shop.load(PLAIN, "C9,B,-3", **receive.options)
    assert (counts(shop.load(PLAIN, "C9,B,-3")), shop.sold()) == ((0, 1, 0), [2, -3, 0])
    assert shop.load(PLAIN, "C9,B,-4").questions[0].kind == "changed_order"
    shop.undo_import(report.import_id)
    assert shop.sold() == [2, 0, 0]


@pytest.mark.slow
def test_till_may_reverse_a_sale_but_not_receive_a_return(shop: OrderImportStore) -> None:
    backend_of(shop).claims = make_claims("kim", "till")
    assert counts(shop.load(PLAIN, "1,A,2 C1,A,-1")) == (2, 0, 0)
    report = shop.load(PLAIN, "C9,A,-1", unmatched_returns="receive", dry_run=True)
    assert report.errors[0].code == "permission_denied"


@pytest.mark.slow
def test_sold_order_that_has_failed_since_is_asked_about(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,2")
    skip, cancel = shop.load(STATUS, "1,A,2,failed").questions[0].answers
    assert (shop.load(STATUS, "1,A,2,failed", **skip.options).errors, shop.sold()[0]) == ((), 2)
    assert (shop.load(STATUS, "1,A,2,failed", **cancel.options).errors, shop.sold()[0]) == ((), 0)
    assert shop.load(STATUS, "1,A,2,failed").errors == ()


def test_sale_may_need_the_goods_of_a_later_return(shop: OrderImportStore) -> None:
    assert shop.load(PLAIN, "2,A,100 1-R,A,-100 1,A,100").errors == ()
    assert shop.sold()[0] == 100


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(6), default=2))
def test_stock_follows_a_shop_through_exports_and_undos(shop: OrderImportStore, seed: int) -> None:
    random = Random(seed)
    orders: dict[tuple[int, str], list[Any]] = {}
    known: dict[tuple[int, str], int] = {}
    for day in range(8):
        for sku in random.sample("ABC", 2):
            orders[day, sku] = [random.randint(1, 4), "paid", 0]
        for line in random.sample(list(orders.values()), 2):
            if line[2] < line[0] and line[1] == "paid":
                line[1:] = random.choice([["paid", line[2] + 1], ["cancelled", line[2]]])
        since = random.randint(0, day)
        lines = {key: line for key, line in orders.items() if key[0] >= since}
        rows = [f"{n},{sku},{each[0]},{each[1]},{each[2]}" for (n, sku), each in lines.items()]
        random.shuffle(rows)
        before = shop.sold()
        for is_mistake in (True, False)[random.randint(0, 1) :]:
            report = shop.load(f"{STATUS},returned_quantity", " ".join(rows))
            if counts(report)[0] and is_mistake:
                assert shop.undo_import(report.import_id).remaining == ()
                assert shop.sold() == before
        known |= {key: each[0] - each[2] if each[1] == "paid" else 0 for key, each in lines.items()}
        sold = sum([Counter({sku: each}) for (_, sku), each in known.items()], Counter[str]())
        assert shop.sold() == [sold[sku] for sku in "ABC"]
        shop.now.now_us += random.choice([1, WEEKS_US])


# --- items ------------------------------------------------------------------------------------


def test_lines_of_one_item_are_merged_unless_they_contradict(shop: OrderImportStore) -> None:
    path = shop.folder / "items.csv"
    path.write_text("sku,name,unit\nM,Mug,\nM,Mug,\nM,,box\nV,Vase,\nV,Jug,\n")
    report = shop.import_file(path, kind="items", on_error="skip")
    assert (shop.get_item("M").name, shop.get_item("M").unit) == ("Mug", "box")
    assert [(at.line, "another value for name" in at.message) for at in report.errors] == [
        (6, True)
    ]


def test_order_is_reduced_beside_a_return_that_the_file_lists(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,5")
    shop.load(PLAIN, "1,A,5\n1-R,A,-2")
    assert shop.load(PLAIN, "1,A,4\n1-R,A,-2").questions[0].kind == "changed_order"
    counts(shop.load(PLAIN, "1,A,4\n1-R,A,-2", changed_orders="update"))
    assert shop.sold()[0] == 2
