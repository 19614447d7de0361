"""On a quiet inventory, the preview of a file equals its booking."""

from contextlib import suppress
from random import Random

import pytest
from attrs import astuple
from support.dated_shop import DatedShop, hour
from support.files.text_imports import TextImporter
from support.overwrites import send_overwrite
from support.sweeps import sweep

from distinv import AnswerNeeded, InvalidRequest, Line, Rejected

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

SKUS = ("MUG", "CUP", "JUG")
LOCATIONS = ("main", "shed")
MINUTE = 1 / 64
"""Roughly a minute in hours, which floats add exactly."""


class Story:
    """Random events and files, at times on both sides of the counts and of their grace period."""

    def __init__(self, shop, seed):
        self.shop = shop
        self.random = Random(seed)
        self.hours = [0]
        self.orders = {}
        self.stocktake = None
        self.counts = []
        self.bookings = []
        shop.put_location("shed")
        for sku in SKUS:
            shop.put_item(sku)
            shop.receive({sku: 6}, location=self.random.choice(LOCATIONS))

    def wait(self):
        self.hours.append(self.hours[-1] + self.random.choice([0, MINUTE, MINUTE, 1]))
        self.shop.at(self.hours[-1])

    def time(self):
        if self.random.random() < 0.25:
            return ""
        return hour(self.random.choice(self.hours[-8:])).replace(microsecond=0).isoformat()

    def event(self):
        shop = self.shop
        sku, location, units, _ = self.line()
        match self.random.randrange(11):
            case 0:
                shop.receive({sku: units}, location=location)
            case 1:
                shop.purchase({sku: units}, location=location, happened=True)
            case 2:
                shop.reserve({sku: units}, location=location, commit=True)
            case 8:
                shop.backorder({sku: units}, location=location)
            case 3:
                send_overwrite(shop, sku, units, location=location)
            case 4 | 5:
                self.stocktake = self.stocktake or shop.open_count()
                shop.record_count(self.stocktake, {sku: units})
            case 6 if self.stocktake:
                shop.apply_count(self.stocktake)
                self.stocktake = None
            case 7 if self.counts:
                shop.reverse(self.counts.pop().seq)
            case _:
                count = shop.set_on_hand(sku, units, location=location, force=True, reason="count")
                self.counts.append(count)

    def dated_event(self):
        """Book a late movement or count, or take back all or a part of one."""
        shop = self.shop
        sku, location, units, _ = self.line()
        late = {"location": location, "occurred_at": hour(self.random.choice(self.hours[-8:]))}
        match self.random.randrange(6):
            case 0 | 1 if self.bookings:
                sku, location, seq = self.random.choice(self.bookings[-4:])
                lines = self.random.choice([None, [Line(sku, 1, location)]])
                reason = self.random.choice([None, "correction", "returned", "other"])
                receipt = shop.reverse(seq, lines, reason=reason)
            case 2:
                receipt = shop.set_on_hand(sku, units, force=True, reason="count", **late)
            case 3:
                receipt = shop.receive({sku: units}, **late)
            case _:
                receipt = shop.ship({sku: units}, happened=True, **late)
        self.bookings.append((sku, location, receipt.seq))

    def stock_list(self):
        yield "sku,location,on_hand,reason,occurred_at"
        for sku in SKUS:
            for location in LOCATIONS:
                yield f"{sku},{location},{self.random.randrange(9)},count,{self.time()}"

    def line(self):
        choice = self.random.choice
        return choice(SKUS), choice(LOCATIONS), self.random.randint(1, 7), self.time()

    def movements(self, signs):
        yield "reference,sku,location,quantity,occurred_at"
        for _ in range(self.random.randint(1, 8)):
            sku, location, units, time = self.line()
            units *= self.random.choice(signs)
            yield f"{self.random.choice('ab')},{sku},{location},{units},{time}"

    def sales(self):
        """Yield new orders, and earlier ones that are repeated, changed or taken back."""
        yield "reference,sku,location,quantity,occurred_at,status"
        for number in self.random.sample(range(1, 8), 4):
            status = self.random.choice(["paid", "paid", "cancelled", "returned"])
            if number not in self.orders or self.random.random() < 0.1:
                status = "paid"
                self.orders[number] = [self.line() for _ in range(self.random.randint(1, 3))]
            for sku, location, units, time in self.orders[number]:
                yield f"{number},{sku},{location},{units},{time},{status}"
            if self.random.random() < 0.3:
                yield f"{number}-R,{sku},{self.random.choice(LOCATIONS)},-1,{self.time()},"

    def file(self, kind):
        if kind == "orders":
            return list(self.sales())
        return list(self.movements([1] if kind == "receive" else [1, -1, -1]))


def levels_of(shop):
    return [shop.level(sku, location) for sku in SKUS for location in LOCATIONS]


def check_figures(report, before, after):
    changes = set()
    shortfalls = set()
    for old, new in zip(before, after, strict=True):
        old_net = old.on_hand - old.shortfall
        new_net = new.on_hand - new.shortfall
        if old_net != new_net:
            changes.add((old.sku, old.location, old_net, new_net))
        if new.shortfall > old.shortfall:
            shortfalls.add(Line(old.sku, new.shortfall - old.shortfall, old.location))
    assert set(map(astuple, report.largest_changes)) == changes
    assert report.level_change_count == len(changes)
    assert set(report.new_shortfalls) == shortfalls


@pytest.mark.parametrize("kind", ["orders", "receive", "adjust"])
@pytest.mark.parametrize("seed", sweep(range(25), default=1))
def test_preview_equals_the_booking(tmp_path, kind, seed):
    with DatedShop() as shop:
        story = Story(shop, seed)
        # With "skip", the servers find the shortages, and not the preview that is under test.
        importer = TextImporter(shop, tmp_path / "file.csv", on_error="skip")
        for number in range(5):
            for _ in range(5):
                story.wait()
                with suppress(Rejected, InvalidRequest):
                    story.event()
            rows = story.file(kind)
            options = {"import_id": f"file-{number}", "happened": story.random.random() < 0.5}
            if kind == "orders":
                options["changed_orders"] = "update"
                options["unmatched_returns"] = story.random.choice([None, "receive", "skip"])
            before = levels_of(shop)
            try:
                preview = importer.load(kind, *rows, dry_run=True, **options)
            except AnswerNeeded as error:  # A count has followed a row of the last minutes.
                options |= error.questions[0].answers[0].options
                preview = importer.load(kind, *rows, dry_run=True, **options)
            booked = importer.load(kind, *rows, **options)
            rejected = [error.line for error in booked.errors]
            assert [error.line for error in preview.errors] == rejected, (rows, booked.errors)
            after = levels_of(shop)
            check_figures(booked, before, after)
            check_figures(preview, before, after)
            assert preview.totals == booked.totals


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100))
def test_preview_of_a_dated_stock_list_equals_the_booking(tmp_path, seed):
    with DatedShop() as shop:
        story = Story(shop, seed)
        importer = TextImporter(shop, tmp_path / "file.csv", on_error="skip", shortfalls="clear")
        for _ in range(5):
            for event in [story.event, story.dated_event] * 6:
                story.wait()
                with suppress(Rejected, InvalidRequest):
                    event()
            rows = list(story.stock_list())
            before = levels_of(shop)
            preview = importer.load("set", *rows, dry_run=True)
            booked = importer.load("set", *rows)
            assert preview.errors == booked.errors
            check_figures(preview, before, levels_of(shop))
            check_figures(booked, before, levels_of(shop))
            assert preview.totals == booked.totals


def test_preview_knows_from_which_location_a_returned_unit_was_sold(tmp_path):
    with DatedShop() as shop:
        Story(shop, seed=0)
        importer = TextImporter(shop, tmp_path / "file.csv", happened=True)
        headings = "reference,sku,location,quantity,status"
        sale = importer.load("orders", headings, "1,MUG,main,3,paid", "1,MUG,shed,3,paid")
        lines = [Line("MUG", 1, "shed")]
        shop.reverse(sale.seq, lines, location="main", reason="returned")
        before = levels_of(shop)
        rows = headings, "1,MUG,main,3,returned", "1,MUG,shed,3,returned"
        preview = importer.load("orders", *rows, dry_run=True)
        assert not importer.load("orders", *rows).errors
        check_figures(preview, before, levels_of(shop))


def test_undated_line_of_a_dated_order_is_previewed_before_a_count(tmp_path):
    with DatedShop() as shop:
        shop.put_item("CUP")
        shop.receive({"CUP": 5})
        shop.at(12).count_mugs(4)
        importer = TextImporter(shop.at(20), tmp_path / "file.csv")
        rows = "reference,sku,quantity,occurred_at", "1,MUG,6,", f"1,CUP,1,{hour(8).isoformat()}"
        before = [shop.level("MUG"), shop.level("CUP")]
        preview = importer.load("orders", *rows, dry_run=True)
        assert not preview.errors
        assert not importer.load("orders", *rows).errors
        check_figures(preview, before, [shop.level("MUG"), shop.level("CUP")])
