"""Reports of daily totals whose first day an earlier file has exported in part."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
from support.files.order_imports import OrderImportStore, counts

from distinv.files.orders import booked_lines

pytestmark = pytest.mark.slow


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        store.now.now_us = int(datetime(2040, 3, 14, tzinfo=UTC).timestamp()) * 10**6
        yield store


def load(shop, rows, *, written="2040-03-0{}", use="day-end", **options):
    """Import rows such as `5,A,3`, which begin with a day of March."""
    dated = " ".join(written.format(row[0]) + row[1:] for row in rows.split())
    return shop.load("Date,Code,Qty", dated, unnumbered_sales=True, times={"Date": use}, **options)


def warnings(report):
    return [doubt.text for doubt in report.doubts if "begins on the last day" in doubt.text]


@pytest.mark.parametrize("use", ["day-start", "day-end", "ignore"])
def test_partly_exported_day_is_booked_in_full_with_a_warning(shop, use):
    load(shop, "4,A,2 5,A,3 5,B,1", use=use)
    (warning,) = warnings(load(shop, "6,A,1 5,A,5 5,B,4 5,C,1", use=use))
    assert "('A' in line 3, 'B' in line 4)" in warning
    assert shop.sold() == [11, 5, 1]
    assert not warnings(load(shop, "6,A,1 5,A,5 5,B,4 5,C,1", use=use))


def test_skip_repeats_leaves_out_only_the_equal_lines_of_a_partly_exported_day(shop):
    load(shop, "5,A,3 5,B,1")
    report = load(shop, "5,A,5 5,B,1 6,A,1", changed_orders="skip-repeats")
    assert "('A' in line 2)" in warnings(report)[0]
    assert counts(report) == (2, 0, 1)
    assert shop.sold() == [9, 1, 0]


@pytest.mark.parametrize("written", ["03/0{}/2040", "0{}/03/2040"])
def test_partly_exported_day_is_found_in_either_order_of_day_and_month(shop, written):
    load(shop, "2,A,2 5,A,3", written=written, use="ignore")
    assert warnings(load(shop, "5,A,5 7,A,1", written=written, use="ignore"))


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        pytest.param("3,A,1 4,A,3", "5,A,5 6,A,5", id="next week"),
        pytest.param("5,A,3 6,C,1", "5,A,5 6,A,1", id="second till"),
        pytest.param("4,A,1 5,A,3", "5,A,5", id="one day"),
        pytest.param("4,A,1 5,A,3", "5,A,2 6,A,9", id="smaller quantity"),
        pytest.param("4,A,1 5,A,3", "5,B,5 6,A,9", id="other item"),
        pytest.param("5,A,3", "4,A,1 5,A,5", id="not the first day"),
        pytest.param("5,A,1 5,A,2", "5,A,1 5,A,2 5,A,4 6,A,1", id="repeated receipts"),
        pytest.param("5_10:00,A,1", "5_15:00,A,2 6_10:00,A,1", id="later receipts"),
    ],
)
def test_other_files_get_no_warning_of_a_partly_exported_day(shop, earlier, later):
    load(shop, earlier, use="ignore")
    assert not warnings(load(shop, later, use="ignore", changed_orders="skip-repeats"))


def test_last_day_of_a_long_file_is_found(shop, monkeypatch):
    monkeypatch.setattr(booked_lines, "_BLOCK_LINES", 2)
    load(shop, "4,B,1 4,C,1 5,A,3 5,B,1 5,C,1 6,C,1")
    assert not warnings(load(shop, "5,A,5 6,A,1"))


def test_undone_file_has_no_partly_exported_day(shop):
    shop.undo_import(load(shop, "4,A,1 5,A,3").import_id)
    assert not warnings(load(shop, "5,A,5 6,A,1"))


def test_file_with_another_prefix_has_no_partly_exported_day(shop):
    load(shop, "4,A,1 5,A,3", reference_prefix="till 2/")
    assert not warnings(load(shop, "5,A,5 6,A,1"))
