"""The orders that release 1.1 has subtracted while their goods waited stay right."""

import subprocess
import sys

import pytest
from released import LATER_RELEASES, extract
from support.dated_shop import hour
from support.files.waiting_shop import SHOPIFY, WOO, WaitingShop, shopify, stamp, woo

from distinv import InventoryStore, Layout

pytestmark = pytest.mark.slow

OLD_SHOP = """
import ast, sys
from pathlib import Path
from distinv import InventoryStore

folder, steps = ast.literal_eval(sys.argv[1])
now_us = steps[0][0] - 1
with InventoryStore(Path(folder, "shop.db"), clock=lambda: now_us) as store:
    for sku in "MUG", "CUP":
        store.put_item(sku)
    store.receive({"MUG": 20, "CUP": 20})
    for now_us, action, value in steps:
        if action == "count":
            store.set_on_hand("MUG", value, force=True, reason="count")
            continue
        path = Path(folder, "old.csv")
        path.write_text(value)
        report = store.import_file(path, kind=action)
        assert report.applied and not report.errors, report
        print(report.import_id)
"""
WAITING = 9, "orders", f"{WOO}\n{woo('processing')}"
LEFT_OUT = "counts leave out"
INCLUDED = "counts include"


class UpgradedShop(WaitingShop):
    def __init__(self, folder, import_ids):
        self._folder = folder
        self._hour = 12
        self.import_ids = import_ids
        InventoryStore.__init__(self, folder / "shop.db", clock=lambda: time_us(self._hour))


def time_us(at):
    return int(hour(at).timestamp()) * 10**6


@pytest.fixture
def upgraded(tmp_path, tmp_path_factory):
    """A function that lets release 1.1 take some steps at their hours, and opens its store."""
    release = extract(LATER_RELEASES["1.1"], tmp_path_factory)

    def upgraded(*steps):
        arguments = repr((str(tmp_path), [(time_us(at), *rest) for at, *rest in steps]))
        command = [sys.executable, "-c", OLD_SHOP, arguments]
        done = subprocess.run(command, cwd=release, check=True, stdout=subprocess.PIPE, text=True)
        return UpgradedShop(tmp_path, done.stdout.split())

    return upgraded


@pytest.mark.parametrize("more", [[], [woo("processing", number=2)]], ids=["same file", "later"])
@pytest.mark.parametrize(("status", "left"), [("completed", 17), ("cancelled", 20)])
def test_order_that_still_waits_is_converted_in_one_command(upgraded, more, status, left):
    with upgraded(WAITING) as shop:
        seq = shop.seq
        shop.load(WOO, woo("processing"), *more)
        assert (shop.seq, shop.stock()) == (seq + 1 + len(more), (20, 3 + 3 * len(more)))
        shop.at(13).count(MUG=20)
        answers = ["on the shelf"] if status == "completed" else []
        later = [line.replace("processing", "cancelled") for line in more]
        shop.at(14).load(WOO, woo(status), *later, answers=answers)
        assert shop.stock() == (left, 0)
        shop.load(WOO, woo("processing"), changed_orders="skip")
        assert shop.stock() == (left, 0)


@pytest.mark.parametrize(("counted", "truth"), [(17, LEFT_OUT), (20, INCLUDED)])
@pytest.mark.parametrize("is_list", [False, True], ids=["count", "undated list"])
@pytest.mark.parametrize(
    ("status", "stock"), [("unfulfilled", (20, 3)), ("fulfilled", (17, 0))], ids=["waits", "left"]
)
def test_count_since_the_sale_is_asked_about(upgraded, counted, truth, is_list, status, stock):
    first = "\n".join([SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending")])
    count = (10, "set", f"sku,on_hand\nMUG,{counted}") if is_list else (10, "count", counted)
    lines = shopify(status, "3,MUG,true,pending")
    if status == "fulfilled":
        lines = shopify(status, "3,MUG,true,fulfilled", shipped=11)
    with upgraded((9, "orders", first), count) as shop:
        answers = ["when they were entered"] * is_list + [truth]
        layout = shop.load(SHOPIFY, *lines, answers=answers).layout
        assert shop.stock() == stock
        shop.at(13).load(SHOPIFY, *lines, layout=layout)
        assert shop.stock() == stock


@pytest.mark.parametrize(("counted", "truth"), [(17, "gone before"), (20, "on the shelf")])
def test_order_that_was_completed_at_an_unknown_time_is_asked_about_once(upgraded, counted, truth):
    with upgraded(WAITING, (10, "count", counted)) as shop:
        shop.load(WOO, woo("completed"), answers=[INCLUDED, truth])
        shop.at(13).load(WOO, woo("completed"))
        assert shop.stock() == (17, 0)


@pytest.mark.parametrize(("counted", "truth"), [(17, LEFT_OUT), (20, INCLUDED)])
def test_order_that_is_cancelled_before_its_conversion_asks_too(upgraded, counted, truth):
    with upgraded(WAITING, (10, "count", counted)) as shop:
        shop.load(WOO, woo("cancelled"), answers=[truth])
        assert shop.stock() == (20, 0)


@pytest.mark.parametrize(("counted", "truth"), [(17, LEFT_OUT), (20, INCLUDED)])
@pytest.mark.parametrize(
    ("lines", "stock"),
    [
        (shopify("unfulfilled", "3,MUG,true,pending"), (20, 3)),
        (shopify("fulfilled", "3,MUG,true,fulfilled", shipped=14), (17, 0)),
        (shopify("unfulfilled", "3,MUG,true,pending", cancelled=14), (20, 0)),
    ],
    ids=["waits", "left", "cancelled"],
)
def test_saved_restock_is_not_taken_for_the_rule_of_a_count(upgraded, counted, truth, lines, stock):
    first = "\n".join([SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending")])
    with upgraded((9, "orders", first)) as shop:
        path = shop.write(first)
        preview = shop.import_file(
            path, kind="orders", dry_run=True, counted_cancellations="restock"
        )
        shop.at(13).count(MUG=counted)
        layout = shop.at(15).load(SHOPIFY, *lines, layout=preview.layout, answers=[truth]).layout
        assert shop.stock() == stock
        shop.at(16).load(SHOPIFY, *lines, layout=Layout.from_toml(layout.to_toml()))
        assert shop.stock() == stock


def test_saved_restock_is_asked_about_if_the_file_has_only_cancellations(upgraded):
    with upgraded(WAITING) as shop:
        shop.at(13).count(MUG=20)
        shop.at(14).load(WOO, woo("cancelled"), counted_cancellations="restock", answers=[INCLUDED])
        assert shop.stock() == (20, 0)


def test_order_that_left_before_the_count_needs_no_question(upgraded):
    first = "\n".join([SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending")])
    with upgraded((9, "orders", first), (10, "count", 17)) as shop:
        seq = shop.seq
        shop.load(SHOPIFY, *shopify("fulfilled", "3,MUG,true,fulfilled", shipped=9.5))
        assert (shop.seq, shop.stock()) == (seq, (17, 0))


def test_order_that_was_sold_as_completed_stays_sold(upgraded):
    with upgraded((9, "orders", f"{WOO}\n{woo('completed')}"), (10, "count", 17)) as shop:
        for status, answers in ("completed", []), ("processing", ["is older"]):
            shop.load(WOO, woo(status), answers=answers)
            assert shop.stock() == (17, 0)


def test_only_the_waiting_line_of_an_order_is_converted(upgraded):
    first = shopify("unfulfilled", "3,MUG,true,pending", "2,CUP,true,pending")
    with upgraded((9, "orders", "\n".join([SHOPIFY, *first]))) as shop:
        shop.load(SHOPIFY, *shopify("partial", "3,MUG,true,fulfilled", "2,CUP,true,pending"))
        shop.load(SHOPIFY, *first)
        assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20, 2))
        shop.load(SHOPIFY, *shopify("fulfilled", "3,MUG,true,fulfilled", "2,CUP,true,fulfilled"))
        assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (18, 0))


@pytest.mark.parametrize("cups", [0, 2])
def test_deleted_item_stays_sold_and_the_rest_of_its_order_waits(upgraded, cups):
    def lines(status):
        of_cups = [f"1,{status},{stamp(8)},CUP,{cups}"] if cups else []
        return [WOO, f"1,{status},{stamp(8)},MUG,20", *of_cups]

    with upgraded((9, "orders", "\n".join(lines("processing")))) as shop:
        shop.delete_item("MUG")
        for at in 13, 14:
            shop.at(at).load(*lines("processing"))
            assert shop.stock("CUP") == (20, cups)
        shop.at(15).load(*lines("completed"))
        assert shop.stock("CUP") == (20 - cups, 0)


def test_parcel_that_was_put_back_is_not_asked_about(upgraded):
    steps = [
        (at, "orders", f"{WOO}\n{woo(status)}")
        for at, status in ((9, "completed"), (10, "cancelled"))
    ]
    with upgraded(*steps) as shop:
        shop.load(WOO, woo("cancelled"))
        assert shop.stock() == (20, 0)


def test_converted_order_stays_reserved_until_its_first_import_is_undone(upgraded):
    with upgraded(WAITING) as shop:
        report = shop.load(WOO, woo("processing"), woo("processing", number=2))
        shop.undo_import(report.import_id)
        assert shop.stock() == (20, 3)
        shop.undo_import(shop.import_ids[0])
        assert shop.stock() == (20, 0)


def test_undo_of_a_late_conversion_lets_the_order_wait(upgraded):
    with upgraded(WAITING, (10, "count", 20)) as shop:
        report = shop.load(WOO, woo("completed"), answers=[INCLUDED, "on the shelf"])
        shop.undo_import(report.import_id)
        assert shop.stock() == (20, 3)
