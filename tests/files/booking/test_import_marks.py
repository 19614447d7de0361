"""A note or a reference that a person has written never changes what an import books."""

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from support.files.order_imports import PLAIN, STATUS, OrderImportStore, counts
from support.files.reports import report_of
from support.overwrites import send_overwrite

from distinv import ImportReport, InvalidRequest, NotFound, calls
from distinv.files.booking.history.marks import DocumentMark, ImportMark, read_mark
from distinv.files.booking.orders.books.ledger import order_key

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

AMENDED = ["order changed", "order changed by phone", "order changed; import shop"]


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        yield store


def load(shop: OrderImportStore, kind: Any, *lines: str, **options: Any) -> ImportReport:
    path = shop.folder / "file.csv"
    path.write_text("\n".join(lines))
    return report_of(shop.import_file, path, kind=kind, **options)


@pytest.mark.parametrize("note", AMENDED)
@pytest.mark.parametrize("way", ["returned", "correction", "orders", "receive"])
def test_note_of_a_return_does_not_restock_it_twice(
    shop: OrderImportStore, note: str, way: str
) -> None:
    sale = shop.load(PLAIN, "7,A,5", import_id="shop")
    if way == "orders":
        counts(load(shop, way, f"{PLAIN},note", f"7,A,-2,{note}"))
    elif way == "receive":
        counts(load(shop, way, f"{PLAIN},reason,note", f"7,A,2,returned,{note}"))
    else:
        shop.reverse(sale.seq, {"A": 2}, reason=way, note=note)
    assert (counts(shop.load(PLAIN, "7,A,-2")), shop.sold()) == ((0, 1, 0), [3, 0, 0])


@pytest.mark.parametrize("note", ["order cancelled", "order cancelled; import shop"])
def test_note_of_an_adjustment_does_not_cancel_an_order(shop: OrderImportStore, note: str) -> None:
    shop.adjust({"B": -1}, reason="correction", reference="7", note=note)
    assert counts(shop.load(PLAIN, "7,A,5")) == (1, 0, 0)


def test_note_of_a_delivery_does_not_make_it_a_cancellation(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "7,A,5")
    shop.receive({"A": 2}, reason="correction", reference="7", note="import from China")
    shop.load(STATUS, "7,A,5,cancelled")
    assert shop.sold() == [-2, 0, 0]


@pytest.mark.parametrize("key", [None, "till:5"])
def test_note_of_a_shared_sale_does_not_get_all_of_it_reversed(
    shop: OrderImportStore, key: str | None
) -> None:
    ships = [calls.ship({"A": 2}, reference=order, note="import duty paid") for order in "12"]
    shop.execute(ships, idempotency_key=key)
    shop.load(STATUS, "1,A,2,cancelled")
    assert shop.sold() == [2, 0, 0]


@pytest.mark.parametrize("note", ["voucher (dated 2020-01-01)", "x" * 2_000], ids=["date", "long"])
def test_note_does_not_hide_the_day_of_an_order(shop: OrderImportStore, note: str) -> None:
    counts(load(shop, "orders", f"{PLAIN},date,note", f"7,A,5,2026-03-01,{note}"))
    assert load(shop, "orders", f"{PLAIN},date,note", f"7,A,5,2026-03-02,{note}").questions


def test_note_does_not_give_an_order_a_day(shop: OrderImportStore) -> None:
    shop.ship({"A": 1}, reference="1", note="(dated 2020-01-01); import shop")
    load(shop, "orders", f"{PLAIN},note", "2,A,1,voucher (dated 2020-01-01)")
    assert counts(shop.load(f"{PLAIN},date", "1,A,1,2026-03-01 2,A,1,2026-03-01")) == (0, 2, 0)


def test_reference_of_an_undo_does_not_make_a_delivery_new(shop: OrderImportStore) -> None:
    options = {"import_id": "monday", "after_undo": "all"}
    load(shop, "receive", "sku,quantity", "A,5", **options)
    shop.adjust({"B": -1}, reference="undo import monday")
    assert counts(load(shop, "receive", "sku,quantity", "A,5", **options)) == (0, 1, 0)
    shop.undo_import("monday")
    assert counts(load(shop, "receive", "sku,quantity", "A,5", **options)) == (1, 0, 0)


@pytest.mark.slow
def test_reference_of_an_undo_does_not_make_an_order_new(shop: OrderImportStore) -> None:
    sale = shop.load(PLAIN, "7,A,5", import_id="shop")
    shop.reverse(sale.seq, reason="returned", reference="undo import shop")
    assert (counts(shop.load(PLAIN, "7,A,5")), shop.sold()) == ((0, 1, 0), [0, 0, 0])


def test_note_does_not_add_a_stock_list_to_another_import(shop: OrderImportStore) -> None:
    first = load(shop, "set", "sku,on_hand", "A,90").import_id
    second = load(shop, "set", "sku,on_hand,note", f"B,90,import {first}", "C,90,").import_id
    shop.undo_import(first)
    assert shop.sold() == [0, 10, 10]
    shop.undo_import(second)
    assert shop.sold() == [0, 0, 0]


@pytest.mark.parametrize(("kind", "sku"), [("set", "B"), ("receive", "C")])
def test_undo_keeps_a_correction_that_has_the_imports_note(
    shop: OrderImportStore, kind: str, sku: str
) -> None:
    import_id = load(shop, kind, "sku,quantity", "A,90", "B,90").import_id
    send_overwrite(shop, sku, 70, note=f"import {import_id}")
    shop.undo_import(import_id)
    assert (shop.available("A"), shop.available(sku)) == (100, 70)


def test_import_id_may_look_like_a_mark(shop: OrderImportStore) -> None:
    shop.undo_import(shop.load(PLAIN, "7,A,5", import_id="a; import b").import_id)
    assert shop.sold() == [0, 0, 0]


@pytest.mark.slow
def test_marks_keep_their_released_format(shop: OrderImportStore) -> None:
    options = {"import_id": "x", "changed_orders": "update", "occurred_at": "now"}
    options["times"] = {"date": "ignore"}
    for rows in ("1,A,2,,1.3.26,gift", "1,A,3,paid,1.3.26,", "1,A,1,,, 2,A,1,void,,"):
        shop.load(f"{STATUS},date,note", rows, **options)
    assert list(dict.fromkeys(entry.note for entry in shop.ledger() if entry.note)) == [
        "gift (document file=orders.csv) (dated 1.3.26); import x",
        "order changed (document file=orders.csv) (dated 1.3.26; paid); import x",
        "order changed; import x",
        "order cancelled; import x",
    ]


def test_unquoted_notes_of_a_released_import_are_replayed(shop: OrderImportStore) -> None:
    note = "order changed; import old"
    sale = shop.ship({"A": 5}, reference="7", note=note, idempotency_key=order_key("7"))
    shop.reverse(sale.seq, {"A": 2}, note=note, idempotency_key=order_key("7", [1]))
    report = shop.load(f"{PLAIN},note", "7,A,5,order_changed 7,A,-2,order_changed")
    assert (counts(report), shop.sold()) == ((0, 2, 0), [3, 0, 0])


def test_unquoted_day_in_a_released_imports_note_is_replayed(shop: OrderImportStore) -> None:
    note = "voucher (dated 2020-01-01)"
    shop.ship({"A": 5}, reference="7", note=f"{note}; import old", idempotency_key=order_key("7"))
    report = load(shop, "orders", f"{PLAIN},date,note", f"7,A,5,2026-03-01,{note}")
    assert counts(report) == (0, 1, 0)


def test_undo_finds_an_order_that_a_count_has_partly_absorbed(shop: OrderImportStore) -> None:
    """The command's first effect is then the count's correction, which has no note."""
    shop.now.now_us += 3_600 * 10**6
    sold_at = datetime.fromtimestamp(shop.now.now_us // 10**6 - 1_800, UTC).isoformat()
    shop.set_on_hand("A", 95, force=True, reason="count")
    report = shop.load(f"{PLAIN},occurred_at", f"7,A,5,{sold_at} 7,B,5,{sold_at}")
    assert (counts(report), shop.sold()) == ((2, 0, 0), [5, 5, 0])
    shop.undo_import(report.import_id)
    assert shop.sold() == [5, 0, 0]


@pytest.mark.parametrize("kind", ["receive", "orders"])
def test_undo_keeps_sales_whose_keys_extend_the_imports_id(
    shop: OrderImportStore, kind: str
) -> None:
    shop.ship({"B": 1}, note="gift wrap", idempotency_key="shop:1040")
    load(shop, kind, PLAIN, "7,A,5", import_id="shop")
    shop.ship({"B": 2}, note="gift wrap", idempotency_key="shop:1041")
    shop.undo_import("shop")
    assert shop.sold() == [0, 3, 0]


@pytest.mark.parametrize("kind", ["receive", "adjust", "set", "orders"])
@pytest.mark.parametrize("number", [0, 2, 7, 1041])
def test_undo_keeps_receipts_whose_keys_extend_the_id(
    shop: OrderImportStore, kind: str, number: int
) -> None:
    shop.receive({"B": 1}, note="by van", idempotency_key="shop:40")
    load(shop, kind, PLAIN, "7,A,5", import_id="shop")
    receipt = shop.receive({"B": 2}, note="by van", idempotency_key=f"shop:{number}")
    notes = shop.undo_import("shop").notes
    assert shop.sold() == [0, -3, 0]
    assert any(str(receipt.seq) in note and "not undone" in note for note in notes)


@pytest.mark.slow
@pytest.mark.parametrize("first_note", ["", "pallet"])
def test_undo_takes_a_last_batch_whose_rows_have_notes(
    shop: OrderImportStore, first_note: str
) -> None:
    rows = [f"A,1,{first_note}"] * 500 + ["B,1,by van"]
    load(shop, "receive", "sku,quantity,note", *rows, import_id="shop")
    shop.undo_import("shop")
    assert shop.sold() == [0, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("valid_rows", [0, 1])
def test_undo_takes_a_batch_that_follows_skipped_rows(
    shop: OrderImportStore, valid_rows: int
) -> None:
    rows = ["A,1,pallet"] * valid_rows + ["UNKNOWN,1,pallet"] * 1000 + ["B,1,pallet"]
    load(
        shop,
        "receive",
        "sku,quantity,note",
        *rows,
        import_id="shop",
        on_error="skip",
        occurred_at="now",
    )
    notes = shop.undo_import("shop").notes
    assert (shop.sold(), notes) == ([0, 0, 0], ())


def test_undo_of_orders_keeps_earlier_receipts_that_are_numbered_from_1(
    shop: OrderImportStore,
) -> None:
    for number in 1, 2:
        shop.receive({"B": 1}, note="by van", idempotency_key=f"shop:{number}")
    shop.undo_import(shop.load(PLAIN, "7,A,5", import_id="shop").import_id)
    assert shop.sold() == [0, -2, 0]


def receive_as_release_1_1(shop: OrderImportStore, import_id: str, first_note: str) -> int:
    """Book two batches, and return the seq of the second, whose row has its own note."""
    shop.receive({"A": 1}, note=first_note, idempotency_key=f"{import_id}:1")
    return shop.receive({"B": 1}, note="by van", idempotency_key=f"{import_id}:2").seq


@pytest.mark.parametrize("import_id", ["5d41402abc4b2a76", "5d41402abc4b2a76~2"])
def test_undo_takes_unmarked_batches_of_a_generated_id(
    shop: OrderImportStore, import_id: str
) -> None:
    receive_as_release_1_1(shop, import_id, "pallet")
    assert shop.undo_import(import_id).notes == ()
    assert shop.sold() == [0, 0, 0]


def test_undo_names_and_leaves_an_unmarked_batch_of_a_chosen_id(shop: OrderImportStore) -> None:
    unmarked = receive_as_release_1_1(shop, "shop", "import shop")
    (note,) = shop.undo_import("shop").notes
    assert f"not undone (seq {unmarked})" in note
    assert shop.sold() == [0, -1, 0]


def test_undo_names_the_batches_of_a_chosen_id_if_none_is_marked(shop: OrderImportStore) -> None:
    last = receive_as_release_1_1(shop, "shop", "pallet")
    with pytest.raises(NotFound, match=rf"not undone \(seq {last - 1}, {last}\)"):
        shop.undo_import("shop")


def test_import_with_an_unmarked_batch_is_not_replaced(shop: OrderImportStore) -> None:
    unmarked = receive_as_release_1_1(shop, "shop", "import shop")
    with pytest.raises(InvalidRequest, match=f"cannot be replaced.*seq {unmarked}"):
        load(shop, "receive", "sku,quantity", "A,1", "B,2", replaces="shop")
    assert shop.sold() == [-1, -1, 0]


@pytest.mark.parametrize("text", ["", "gift wrap", "a (document key=1) b"])
@pytest.mark.parametrize("day", ["", "1.3.2026; paid"])
def test_document_mark_is_read_as_it_was_written(text, day):
    document = DocumentMark("till (2)", "2026-03-01", "9f86d081", "a; import b", since_us=0)
    mark = read_mark(ImportMark("march", day, document=document).note(text))
    assert (mark.import_id, mark.day, mark.document, mark.text) == ("march", day, document, text)
