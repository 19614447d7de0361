"""Files name kits, and the ledger their parts."""

import json
import random
from collections import Counter

import pytest
from support.files.reports import report_of

from distinv import AnswerNeeded, InventoryStore

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

KITS = {"CASE": {"CAN": 24}, "A-SET": {"CAN": 2, "CUP": 1}}
PARTS = "CAN", "CUP", "POT"
ORDERS = "reference,sku,quantity,status"


class Shop(InventoryStore):
    def load(self, kind, headings, rows, **options):
        """Import rows that are separated by spaces."""
        self.file.write_text("\n".join([headings, *rows.split()]) + "\n")
        return report_of(self.import_file, self.file, kind=kind, **options)

    def book(self, *arguments, **options):
        report = self.load(*arguments, **options)
        assert report.errors == ()
        return report

    def load_items(self, *items, **options):
        self.file.write_text(json.dumps(items))
        return report_of(self.import_file, self.file, kind="items", **options)

    def stock(self):
        return [self.level(sku).on_hand for sku in PARTS]

    def kits(self):
        return {item.sku: dict(item.components) for item in self.iter_items() if item.components}


@pytest.fixture
def shop(tmp_path):
    with Shop() as store:
        store.file = tmp_path / "file"
        for sku in PARTS:
            store.put_item(sku)
        store.receive(dict.fromkeys(PARTS, 100))
        for sku, parts in KITS.items():
            store.put_item(sku, components=parts)
        yield store


def lines_of(report):
    return [error.line for error in report.errors]


def test_delivery_of_kits_is_previewed_booked_once_and_undone_in_parts(shop):
    shop.put_item("CASE", barcodes=["14006381333938"], discontinued=True)
    file = "receive", "sku,quantity", "14006381333938,2 A-SET,1 CAN,1"
    preview = shop.book(*file, dry_run=True)
    report = shop.book(*file)
    assert (report.applied, report.totals) == (3, preview.totals)
    assert shop.book(*file).replayed == 3
    assert shop.stock() == [151, 101, 100]
    shop.undo_import(report.import_id)
    assert shop.stock() == [100, 100, 100]


@pytest.mark.parametrize("on_error", ["stop", "skip"])
def test_kit_with_one_short_part_is_rejected_whole(shop, on_error):
    report = shop.load("adjust", "sku,quantity", "A-SET,-60 POT,-1", on_error=on_error)
    assert lines_of(report) == [2]
    assert shop.stock() == [100, 100, 99 if on_error == "skip" else 100]


def test_delivery_rejects_a_discontinued_part_a_pack_size_and_too_many_units(shop):
    shop.put_item("CUP", discontinued=True)
    rows = f"A-SET,1, CASE,2,24 CASE,2,1 CASE,{10**12}, CAN,2,24"
    report = shop.load("receive", "sku,quantity,pack_size", rows, on_error="skip")
    assert lines_of(report) == [2, 3, 5]
    assert shop.stock() == [196, 100, 100]


def test_stock_list_takes_a_kit_only_with_0(shop):
    report = shop.load("set", "sku,on_hand", "CASE,2 A-SET,0 CAN,5", on_error="skip")
    assert lines_of(report) == [2]
    assert "stocktake" in report.errors[0].message
    assert shop.stock() == [5, 100, 100]


def test_counts_of_kits_and_parts_add_up(shop):
    count = shop.open_count()
    shop.book("count", "sku,on_hand", "CASE,2 CAN,3 A-SET,1", count=count)
    assert lines_of(shop.load("count", "sku,on_hand", "CASE,1", count=count)) == [2]
    shop.apply_count(count)
    assert shop.stock() == [53, 1, 100]


@pytest.mark.parametrize("wrong", ["x", "-1", "1.5"])
def test_wrong_count_of_a_kit_leaves_out_every_sum_that_it_affects(shop, wrong):
    count = shop.open_count()
    rows = f"CUP,1 A-SET,1 CASE,{wrong} POT,7"
    assert lines_of(shop.load("count", "sku,on_hand", rows, count=count, on_error="skip")) == [
        2,
        3,
        4,
    ]
    shop.apply_count(count)
    assert shop.stock() == [100, 100, 7]


@pytest.mark.parametrize("seed", range(8))
def test_overlapping_exports_of_orders_agree_with_a_tally(shop, seed):
    draw = random.Random(seed)
    shop.receive({"CAN": 10_000})
    lines = []
    for day in range(5):
        for line in lines:
            if line[3] == "paid" and draw.random() < 0.3:
                line[3] = draw.choice(["cancelled", "returned"])
        for sku in draw.sample([*KITS, *PARTS], 3):
            lines.append([day + 1, sku, draw.randint(1, 3), "paid"])
        rows = " ".join(",".join(map(str, line)) for line in lines)
        shop.book("orders", "reference,sku,quantity,line status", rows)
        stock = Counter(CAN=10_100, CUP=100, POT=100)
        for _, sku, quantity, status in lines:
            for part, units in KITS.get(sku, {sku: 1}).items():
                stock[part] -= units * quantity if status == "paid" else 0
        assert shop.stock() == list(stock.values()), rows


def test_return_and_emptied_line_of_a_kit_bring_back_its_parts(shop):
    shop.book("orders", ORDERS, "1,CASE,2,paid 2,A-SET,1,paid")
    shop.book("orders", ORDERS, "1-R,CASE,-1,returned 2,A-SET,0,cancelled")
    assert shop.stock() == [76, 100, 100]


def test_corrected_quantity_of_a_kit_is_asked_about_as_a_changed_order(shop):
    shop.book("orders", ORDERS, "1,CASE,1,paid")
    shop.put_item("CASE", components={"CAN": 30}, reason="correction")
    assert shop.load("orders", ORDERS, "1,CASE,1,paid").questions[0].kind == "changed_order"
    shop.book("orders", ORDERS, "1,CASE,1,paid", changed_orders="update")
    assert shop.stock()[0] == 70


@pytest.mark.parametrize("reference", ["1", "credit-7"])
@pytest.mark.parametrize(("left", "cups"), [(3, 97), (2, 98)])
def test_reduced_order_restocks_only_what_has_not_come_back(shop, reference, left, cups):
    shop.book("orders", ORDERS, "1,CUP,5,paid")
    shop.take_back("1", {"CUP": 2}, reference=reference)
    shop.book("orders", ORDERS, "1,CUP,5,paid")
    assert shop.stock()[1] == 97
    for _ in range(2):
        shop.book("orders", ORDERS, f"1,CUP,{left},paid", changed_orders="update")
        assert shop.stock()[1] == cups


@pytest.mark.parametrize("reference", ["1", "credit-7"])
def test_order_that_is_reduced_by_its_return_raises_no_question(shop, reference):
    shop.book("orders", ORDERS, "1,CASE,2,paid")
    shop.take_back("1", {"CASE": 1}, reference=reference)
    shop.book("orders", ORDERS, "1,CASE,1,paid")
    assert shop.stock()[0] == 76


def test_return_row_is_skipped_if_its_goods_were_taken_back_under_its_reference(shop):
    shop.book("orders", ORDERS, "1,CASE,2,paid")
    shop.take_back("1", {"CASE": 1}, reference="1-R")
    shop.book("orders", ORDERS, "1,CASE,2,paid 1-R,CASE,-1,returned")
    assert shop.stock()[0] == 76


def test_order_from_before_the_kit_stays_as_it_was_booked(shop):
    shop.put_item("BOX")
    shop.receive({"BOX": 2})
    old = "1,BOX,2,paid 1-R,BOX,-1,returned 2,BOX,1,paid"
    first = shop.book("orders", ORDERS, old)
    shop.put_item("BOX", components={"POT": 6})
    shop.book("orders", ORDERS, f"{old} 3,BOX,1,paid")
    assert shop.stock() == [100, 100, 94]
    assert lines_of(shop.load("orders", ORDERS, "2,BOX,1,cancelled")) == [2]
    assert [rest.sku for rest in shop.undo_import(first.import_id).remaining] == ["BOX"]
    assert shop.stock() == [100, 100, 94]


def test_unlisted_item_that_became_a_kit_changes_no_booked_order(shop):
    shop.book("orders", ORDERS, "1,CUP,1,paid 1,BOX,1,paid", unlisted_items=["BOX"])
    shop.put_item("BOX", components={"POT": 6})
    rows = "1,CUP,1,paid 1,BOX,1,paid 2,BOX,1,paid"
    for _ in range(2):
        shop.book("orders", ORDERS, rows, unlisted_items=["BOX"])
        assert shop.stock() == [100, 99, 94]


@pytest.mark.parametrize("date", ["", "2020-03-01"])
def test_unnumbered_sale_of_a_kit_is_recognized_in_another_file(shop, date):
    options = {
        "unnumbered_sales": True,
        "changed_orders": "skip-repeats",
        "times": {"date": "ignore"},
    }
    shop.book("orders", "sku,quantity,date", f"A-SET,1,{date} POT,1,{date}", **options)
    shop.book("orders", "sku,quantity,date", f"POT,1,{date} A-SET,1,{date}", **options)
    assert shop.stock() == [98, 99, 99]


def test_unnumbered_sale_from_before_its_item_became_a_kit_is_recognized(shop):
    options = {
        "unnumbered_sales": True,
        "changed_orders": "skip-repeats",
        "times": {"date": "ignore"},
    }
    shop.put_item("BOX")
    shop.receive({"BOX": 1})
    rows = "BOX,1,2020-03-01"
    shop.book("orders", "sku,quantity,date", rows, **options)
    shop.put_item("BOX", components={"CAN": 6})
    for more, cans in ("BOX,1,2020-03-01", 94), ("BOX,2,2020-03-02", 82):
        rows += f" {more}"
        shop.book("orders", "sku,quantity,date", rows, **options)
        assert shop.stock() == [cans, 100, 100]


DETOURS = {
    "renamed": lambda shop: shop.put_item("CASE", name="Old"),
    "emptied": lambda shop: shop.put_item("CASE", components={}),
    "deleted": lambda shop: shop.delete_item("CASE"),
}


def list_with(parts):
    return {"sku": "CASE", "name": "New", "components": parts}, {
        "sku": "NEW",
        "components": {"POT": 2},
    }


@pytest.mark.parametrize("detour", DETOURS)
@pytest.mark.parametrize("parts", [{"CAN": 20}, {"CUP": 6}])
def test_list_that_changes_a_kit_in_use_asks_before_it_books(shop, detour, parts):
    shop.ship({"CASE": 1})
    DETOURS[detour](shop)
    seq = shop.seq
    for options in {"dry_run": True}, {"on_error": "skip"}, {}:
        with pytest.raises(AnswerNeeded, match="'CASE'") as asked:
            shop.load_items(*list_with(parts), **options)
        (question,) = asked.value.questions
        for answer in question.answers:
            assert shop.load_items(*list_with(parts), dry_run=True, **answer.options).errors == ()
    assert shop.seq == seq


@pytest.mark.parametrize("detour", DETOURS)
@pytest.mark.parametrize("choice", ["correct", "keep"])
def test_either_answer_books_the_other_rows_once_and_can_be_undone(shop, detour, choice):
    shop.ship({"CASE": 1})
    DETOURS[detour](shop)
    before = shop.kits()
    kept = None if detour == "emptied" else KITS["CASE"]
    report = shop.load_items(*list_with({"CUP": 6}), changed_kits=choice)
    assert (report.errors, report.applied) == ((), 2)
    assert shop.kits().get("CASE") == (kept if choice == "keep" else {"CUP": 6})
    assert (shop.get_item("CASE").name, shop.kits()["NEW"]) == ("New", {"POT": 2})
    assert "changed_kits" not in str(report.layout.to_dict())
    assert shop.load_items(*list_with({"CUP": 6}), changed_kits=choice).replayed == 2
    assert shop.undo_import(report.import_id).remaining == ()
    assert shop.kits() == before


def test_kept_kit_is_asked_about_again_and_can_still_be_corrected(shop):
    shop.ship({"CASE": 1})
    items = list_with({"CAN": 20})
    assert shop.load_items(*items, changed_kits="keep").errors == ()
    with pytest.raises(AnswerNeeded):
        shop.load_items(*items)
    assert shop.load_items(*items, changed_kits="correct").errors == ()
    assert shop.load_items(*items).errors == ()
    assert shop.kits()["CASE"] == {"CAN": 20}


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("choice", [None, "keep"])
def test_kit_changes_freely_until_a_part_has_moved(shop, is_deleted, choice):
    if is_deleted:
        shop.delete_item("CASE")
        shop.ship({"CAN": 1})
    assert shop.load_items(*list_with({"CUP": 6}), changed_kits=choice).errors == ()
    assert shop.kits()["CASE"] == {"CUP": 6}


def test_deleted_kit_is_created_again_unchanged_without_a_question(shop):
    shop.ship({"CASE": 1})
    shop.delete_item("CASE")
    assert shop.load_items(*list_with(KITS["CASE"])).errors == ()
    assert shop.kits()["CASE"] == KITS["CASE"]


@pytest.mark.parametrize("name", ["items.csv", "items.jsonl", "items.xlsx"])
def test_exports_restore_kits_and_levels(shop, tmp_path, name):
    shop.export(tmp_path / name, what="items")
    shop.export(tmp_path / "levels.csv")
    with Shop() as copy:
        for store in copy, shop:
            assert store.import_file(tmp_path / name, kind="items").errors == ()
            assert store.import_file(tmp_path / "levels.csv", kind="set").errors == ()
            assert (store.kits(), store.stock()) == (KITS, [100, 100, 100])


@pytest.mark.parametrize(
    ("item", "cause"),
    [
        ({"sku": "NEW", "components": {"LID": 1}}, "not an item"),
        ({"sku": "NEW", "components": {"CASE": 1}}, "both a kit and a part"),
        ({"sku": "CUP", "components": {"POT": 1}}, "both a kit and a part"),
        ({"sku": "POT", "components": {"CUP": 1}}, "has stock"),
        ({"sku": "NEW", "components": {"CUP": 1}, "scale": 3}, "decimals"),
        ({"sku": "NEW", "components": {"CUP": 1}, "reorder_point": 3}, "reorder point"),
        ({"sku": "CASE", "components": {"LID": 24}}, "not an item"),
        ({"sku": "NEW", "components": "24 cans"}, "JSON object"),
        ({"sku": "NEW", "components": {"CUP": 0.5}}, "0.5"),
    ],
)
def test_preview_foresees_an_invalid_kit(shop, item, cause):
    shop.ship({"CASE": 1})
    (error,) = shop.load_items(item, {"sku": "OTHER"}, dry_run=True).errors
    assert cause in error.message


def test_repeated_lines_of_a_kit_are_merged_unless_they_differ(shop):
    lines = {"sku": "NEW", "name": "New"}, {"sku": "NEW", "components": {"CUP": 2}}
    assert lines_of(shop.load_items(*lines, {"sku": "NEW", "components": {"CUP": 3}})) != []
    assert shop.load_items(*lines).errors == ()
    assert shop.kits()["NEW"] == {"CUP": 2}


def test_undo_restores_components_before_their_parts(shop):
    shop.put_item("ZIP")
    shop.put_item("BAG", scale=3)
    shop.put_item("ZIP-2")
    shop.receive({"ZIP-2": 1})  # This is not the stock of ZIP.
    report = shop.load_items(
        {"sku": "ZIP", "components": {"BAG": 2}},
        {"sku": "BAG", "scale": 0},
        {"sku": "CASE", "components": {"CAN": 12}},
        {"sku": "A-SET", "components": {}},
    )
    assert (report.errors, shop.kits()) == ((), {"ZIP": {"BAG": 2}, "CASE": {"CAN": 12}})
    assert shop.undo_import(report.import_id).remaining == ()
    assert (shop.kits(), shop.get_item("BAG").scale) == (KITS, 3)


def test_undo_reports_a_kit_that_cannot_be_restored(shop):
    report = shop.load_items({"sku": "CASE", "components": {}})
    shop.receive({"CASE": 1})
    assert [rest.sku for rest in shop.undo_import(report.import_id).remaining] == ["CASE"]
