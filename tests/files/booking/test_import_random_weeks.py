"""Import a shop's messy paperwork with default options, and compare the books with the shelf.

An owner answers each question truthfully. On Sunday night, an item is wrong if its books differ
from the shelf by another amount than a week before. Items with paperwork outstanding are judged
later. An item may go wrong only in a way that docs/reference/entry-limits.md names.

Set DISTINV_IMPORT_WEEKS to run that many fresh weeks, and DISTINV_IMPORT_SEED to repeat them.
With `-s`, the output ends with a summary.
"""

import csv
import os
import re
from collections import Counter
from datetime import datetime
from functools import partial
from math import ceil
from pathlib import Path
from random import randrange

import pytest
from support.files.owner import Facts, Owner
from support.files.paperwork import (
    DAY,
    FIRST_STOCK,
    HOUR,
    MINUTE,
    SKUS,
    UNREADABLE,
    WEEKS,
    Paper,
    StockCount,
    Story,
    at,
    table,
)
from support.sweeps import sweep

from distinv import ImportReport, InventoryStore

FRESH_WEEKS = int(os.environ.get("DISTINV_IMPORT_WEEKS", "0"))
WRONG_ITEMS_PER_WEEK_MAX = 5 / 200
QUESTIONS_PER_WEEK_MAX = 3.5
FORGOTTEN = "a late correction without a shared number or date, and without `replaces`"
"""The owner forgets that option half of the time, so this limit is counted apart."""


class Shop:
    def __init__(self, seed: int, folder: Path) -> None:
        self.story = Story(seed)
        self.folder = folder
        self.now = at(-20)
        self.store = InventoryStore(clock=lambda: round(self.now.timestamp() * 10**6))
        self.owner = Owner(self.store, self._recount)
        self.log = self.owner.log
        self.faults: list[str] = []
        self.within_limits: list[str] = []
        """The wrong items that the manual's limits explain."""
        self._limits: dict[str, str] = {}
        """The limit that may since have made each item wrong."""
        self._errors = Counter()
        self._entered: list[Paper] = []
        self._exports: dict[datetime, list[dict[str, str]]] = {}

    def run(self) -> None:
        story = self.story
        steps = [(paper.entered, partial(self._enter, paper)) for paper in story.papers]
        for count in story.counts:
            steps.append((count.entered, partial(self._enter_count, count)))
            if count.form == "export":
                steps.append((count.exported, partial(self._export, count)))
        steps += [(at(7 * week + 6, 23.9), self._judge) for week in range(WEEKS)]
        with self.store:
            for sku in SKUS:
                self.store.put_item(sku)
            self.store.receive(dict.fromkeys(SKUS, FIRST_STOCK))
            for time, step in sorted(steps, key=lambda step: step[0]):
                if time < at(7 * WEEKS):
                    self.now = max(self.now, time)
                    step()

    def _import(self, text: str, saved: datetime, facts: Facts, **options) -> ImportReport:
        path = self.folder / "file.csv"
        path.write_text(text)
        os.utime(path, (saved.timestamp(), saved.timestamp()))
        self.log.append(f"{self.now:%a %F %R} {facts.source}: {text!r:.200}")
        return self.owner.enter(path, facts, **options)

    # --- movements ------------------------------------------------------------------------------

    def _enter(self, paper: Paper) -> None:
        goods = paper.facts.goods
        if paper.kind == "live":
            self.store.ship({each.sku: each.units for each in goods}, happened=True)
            return
        text = paper.text
        options = {"kind": paper.kind}
        rejected = self.folder / f"rejected {paper.note}.csv"
        if paper.kind == "orders" and "Receipt" not in text:
            options["unnumbered_sales"] = True
        if paper.has_typo:
            options |= {"on_error": "skip", "refused_to": rejected}
        if paper.mends_rejected_lines:
            text = rejected.read_text("utf-8-sig").replace(UNREADABLE, str(goods[0].units), 1)
        corrected = self.owner.import_corrected_by(paper.facts)
        if corrected and paper.uses_replaces:
            options["replaces"] = corrected
        may_ask = not paper.has_times or self._repeats_something(paper)
        asked_before = len(self.owner.asked)
        report = self._import(text, paper.saved, paper.facts, **options)
        assert len(report.errors) == text.count(f",{UNREADABLE}\n"), report.errors
        if len(self.owner.asked) > asked_before and not may_ask:
            self._add_fault("a file with times that repeats nothing was asked about")
        is_forgotten = corrected and not paper.uses_replaces
        affected = [*goods, *paper.facts.corrects.goods] if is_forgotten else goods
        if self._has_twin(paper):
            self._limits |= {each.sku: "the very same note within 12 hours" for each in affected}
        if is_forgotten and self._is_late_without_key(paper):
            self._limits |= {each.sku: FORGOTTEN for each in affected}
        self._entered.append(paper)

    def _is_late_without_key(self, correction: Paper) -> bool:
        """Return whether a correction comes after 20 hours, and shares no number or date.

        The number and the date of a purchase order do not count.
        """
        (wrong,) = [each for each in self._entered if each.facts is correction.facts.corrects]
        if correction.entered - wrong.entered < 20 * HOUR:
            return False
        if correction.text.startswith("PO,") or "Order date" in correction.text:
            return True
        keys = r"DN-\d+" if "Best before" in wrong.text else r"DN-\d+|\d{4}-\d\d-\d\d"
        return set(re.findall(keys, wrong.text)).isdisjoint(re.findall(keys, correction.text))

    def _repeats_something(self, paper: Paper) -> bool:
        """Return whether an earlier file, perhaps of another till, has a line that begins alike.

        That is a time and an item, or a receipt's number, with its day if it is known to restart.
        """
        layout = self.owner.layouts.get(paper.facts.source)

        def beginnings(text: str) -> set[tuple[str, str]]:
            rows = csv.DictReader(text.splitlines())
            if "Receipt" not in text:
                return {(row["Date"], row["SKU"]) for row in rows}
            if layout and layout.daily_numbers:
                return {(row["Receipt"], row["Date"].split()[0]) for row in rows}
            return {(row["Receipt"], "") for row in rows}

        own = beginnings(paper.text)
        return any(own & beginnings(each.text) for each in self._entered if each.has_times)

    def _has_twin(self, paper: Paper) -> bool:
        """Return whether the very same note has just been imported for other goods."""
        return any(
            each.text == paper.text and each.facts.goods != paper.facts.goods
            for each in self._entered
            if paper.kind == "receive" and paper.entered - each.entered < 12 * HOUR
        )

    # --- counts ---------------------------------------------------------------------------------

    def _recount(self, skus: list[str]) -> None:
        for sku in skus:  # This supersedes the item's line in an open stocktake.
            self.store.set_on_hand(sku, self.story.on_shelf(sku, self.now), force=True)
        self.now += MINUTE / 60

    def _export(self, count: StockCount) -> None:
        path = self.folder / "export.csv"
        self.store.export(path)
        lines = path.read_text("utf-8-sig").splitlines()
        self._exports[count.exported] = list(csv.DictReader(lines))

    def _enter_count(self, count: StockCount) -> None:
        figures = {sku: self.story.on_shelf(sku, count.counted) for sku in count.skus}
        facts = Facts(source="staff", counted_at=count.counted)
        if count.form == "typed":
            stocktake = self.store.open_count()
            self.store.record_count(stocktake, figures, occurred_at=count.counted)
            self.owner.book_count(partial(self.store.apply_count, stocktake), facts)
            return
        text = self._text_of(count, figures)
        if count.form == "stocktake":
            stocktake = self.store.open_count()
            options = {"kind": "count", "count": stocktake, "occurred_at": count.counted}
            report = self._import(text, count.saved, facts, **options)
            self.store.apply_count(stocktake)
        else:
            report = self._import(text, count.saved, facts, kind="set")
        assert not report.errors

    def _text_of(self, count: StockCount, figures: dict[str, int]) -> str:
        if count.form == "export":
            return self._edited_export(count, figures)
        if count.form == "edited":
            edited = f"{count.counted - 3 * DAY:%F %R}"
            rows = [(sku, units, edited) for sku, units in figures.items()]
            return table(["SKU", "Stock", "Last edited"], rows)
        title = f"Counted {count.counted:%F %R}\n" if count.form == "titled" else ""
        return title + table(["SKU", "Stock"], figures.items())

    def _edited_export(self, count: StockCount, figures: dict[str, int]) -> str:
        rows = self._exports[count.exported]
        for row in rows:
            if row["sku"] not in figures:
                continue
            figure = str(figures[row["sku"]])
            if row["on_hand"] == figure:
                self._limits[row["sku"]] = "a recount equals its exported figure"
            row["on_hand"] = figure
        return table(list(rows[0]), [row.values() for row in rows])

    # --- judging --------------------------------------------------------------------------------

    def _judge(self) -> None:
        outstanding = self._outstanding_items()
        for sku in SKUS:
            if sku in outstanding:
                continue
            level = self.store.level(sku)
            error = level.on_hand - level.shortfall - self.story.on_shelf(sku, self.now)
            limit = self._limits.pop(sku, None)
            is_wrong = error not in (0, self._errors[sku])
            if is_wrong and limit:
                self.within_limits.append(limit)
            elif is_wrong:
                self._add_fault(f"{sku} is wrong by {error:+}")
            self._errors[sku] = error

    def _outstanding_items(self) -> set[str]:
        skus = set()
        for count in self.story.counts:
            if count.counted < self.now < count.entered:
                skus.update(count.skus)
        booked = {(each.key, each.units) for paper in self._entered for each in paper.facts.goods}
        for paper in self.story.papers:
            if paper.entered > self.now and (wrong := paper.facts.corrects):
                skus.update(each.sku for each in [*wrong.goods, *paper.facts.goods])
            elif paper.entered > self.now:
                moved = [each for each in paper.facts.goods if each.earliest < self.now]
                skus.update(each.sku for each in moved if (each.key, each.units) not in booked)
        return skus

    def _add_fault(self, text: str) -> None:
        self.faults.append(f"{self.now:%F %R}: {text}")
        self.log.append(f"FAULT: {text}")


@pytest.mark.parametrize("seed", sweep(range(5, 65), default=1))
def test_truthful_answers_give_the_stock_on_the_shelf(seed, tmp_path):
    shop = Shop(seed, tmp_path)
    try:
        shop.run()
    finally:
        print("\n".join(shop.log))
    assert not shop.faults


@pytest.mark.slow
def test_mistake_of_a_replaced_and_counted_note_can_recur(tmp_path):
    shop = Shop(9500160, tmp_path)
    shop.run()
    assert "after_undo" in [question.kind for question in shop.owner.asked]
    assert not shop.faults


@pytest.mark.slow
@pytest.mark.skipif(not FRESH_WEEKS, reason="DISTINV_IMPORT_WEEKS is not set")
def test_fresh_weeks_have_few_wrong_items_and_few_questions(tmp_path):
    first_seed = int(os.environ.get("DISTINV_IMPORT_SEED") or randrange(10**6, 10**9))
    seeds = range(first_seed, first_seed + ceil(FRESH_WEEKS / WEEKS))
    weeks = len(seeds) * WEEKS
    print(f"\n{weeks} weeks from DISTINV_IMPORT_SEED={first_seed}")
    questions = Counter()
    within_limits = Counter()
    faults = []
    for seed in seeds:
        shop = Shop(seed, tmp_path)
        shop.run()
        questions.update(question.kind for question in shop.owner.asked)
        within_limits.update(shop.within_limits)
        faults += [f"seed {seed}, {fault}" for fault in shop.faults]
    print(f"{questions.total() / weeks:.2f} questions a week: {dict(questions)}")
    print(f"{within_limits.total()} wrong items within the limits: {dict(within_limits)}")
    print(f"{len(faults)} other wrong items, or questions about files with times")
    assert not faults
    assert within_limits.total() - within_limits[FORGOTTEN] <= ceil(
        WRONG_ITEMS_PER_WEEK_MAX * weeks
    )
    assert questions.total() <= QUESTIONS_PER_WEEK_MAX * weeks
