"""Levels, past stock and reports equal a model whose stock is a signed number.

To run other histories: `DISTINV_SHORTFALL_SEEDS=1000:3000 pytest --all` with this file.
"""

import csv
import os
from collections import Counter, defaultdict
from typing import NamedTuple

import pytest
from support.shortfall_histories import KEYS, History, Key
from support.signed_stock import Quantities, SignedLevel
from support.sweeps import sweep

from distinv.api.history import stock
from distinv.model import datetime_of

SEEDS = range(*map(int, os.environ.get("DISTINV_SHORTFALL_SEEDS", "0:60").split(":")))
STEPS = 70


class Moment(NamedTuple):
    seq: int
    time: int
    levels: dict[Key, SignedLevel]


def quantities_of(level) -> Quantities:
    return Quantities(level.on_hand, level.shortfall, level.available)


def exported(history, **options) -> dict[Key, Counter[str]]:
    """Return each level's figures in an export, with sales as negative changes."""
    history.store.export(history.file, **options)
    figures = defaultdict(Counter)
    for row in csv.DictReader(history.file.read_text().splitlines()):
        for column in row.keys() - {"sku", "name", "location", "unit", "exported_at"}:
            sign = -1 if column == "sold" else 1
            figures[row["sku"], row["location"]][column] = sign * int(row[column])
    return figures


def reported(history, before: Moment, last: Moment, dated_by: str) -> dict[Key, Counter[str]]:
    period = {"since": datetime_of(before.time + 1), "until": datetime_of(last.time)}
    return exported(history, what="report", by_location=True, dated_by=dated_by, **period)


def check_levels(history):
    for key, level in zip(KEYS, history.store.levels(KEYS), strict=True):
        assert quantities_of(level) == history.levels[key].quantities(), key
        assert level.reserved + level.committed == history.levels[key].held, key


def check_open_stocktakes(history):
    for number, counts in history.stocktakes.items():
        lines = history.store.get_count(number).lines
        for line, (key, count) in zip(lines, counts.items(), strict=True):
            level = history.levels[key]
            assert line.superseded == bool(level.figures_after(count.time)), key
            if not line.superseded:
                assert line.variance == level.changed([count]).stock - level.stock, key


def check_ledger(history):
    on_hand = Counter()
    shortfalls = Counter()
    for entry in history.store.iter_ledger():
        key = entry.sku, entry.location
        on_hand[key] += entry.delta
        shortfalls[key] += entry.breakdown.get("shortfall", 0)
        assert entry.on_hand_after == on_hand[key] >= 0
    for key, level in history.levels.items():
        assert on_hand[key] == level.quantities().on_hand
        assert shortfalls[key] == level.shortfall


def check_past_stock(history, moment: Moment):
    rows = exported(history, at=moment.seq)
    for key, level in moment.levels.items():
        expected = level.quantities()
        assert quantities_of(history.store.level(*key, at=datetime_of(moment.time))) == expected
        assert rows[key] == Counter(on_hand=expected.on_hand, shortfall=expected.shortfall), key


def check_report_by_booking(history, before: Moment, last: Moment):
    rows = reported(history, before, last, "booking")
    for key in KEYS:
        opening = before.levels[key]
        closing = last.levels[key]
        expected = closing.columns()
        expected.subtract(opening.columns())
        expected["opening"] = opening.quantities().on_hand
        expected["closing"] = closing.quantities().on_hand
        expected["shortfall"] = closing.shortfall - opening.shortfall
        expected["closing_shortfall"] = closing.shortfall
        # The order of entry decides how a difference is divided between these two columns.
        for figures in rows[key], expected:
            figures["adjusted"] += figures.pop("count_difference", 0)
        assert rows[key] == expected, key


def check_report_by_event(history, before: Moment, last: Moment):
    rows = reported(history, before, last, "event")
    for key, level in history.levels.items():
        opening = level.columns(before.time)
        closing = level.columns(last.time)
        expected = Counter(opening=opening.total(), closing=closing.total(), **closing)
        expected.subtract(opening)
        assert rows[key] == expected, key


@pytest.mark.parametrize("seed", sweep(SEEDS, default=3, always=[7, 38]))
def test_random_history_equals_the_signed_model(seed, tmp_path, monkeypatch):
    if seed % 2:  # An export of past stock either searches for each level, or reads the history.
        monkeypatch.setattr(stock, "SEARCH_COST", 0)
    history = History(seed, tmp_path)
    moments = []
    with history.store:
        for _ in range(STEPS):
            history.wait()
            check_levels(history)
            history.act()
            check_levels(history)
            check_open_stocktakes(history)
            copies = {key: level.changed() for key, level in history.levels.items()}
            moments.append(Moment(history.store.seq, history.now, copies))
        check_ledger(history)
        first, second = sorted(history.random.sample(moments[:-1], 2))
        for before, last in (first, second), (second, moments[-1]):
            check_past_stock(history, before)
            check_report_by_booking(history, before, last)
            check_report_by_event(history, before, last)
