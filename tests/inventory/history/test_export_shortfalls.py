"""Exports and stock reports of levels with a shortfall."""

import csv

import pytest
from support.dated_shop import DatedShop, hour
from support.files.exports import without_time
from support.inventory.archiving import archive_up_to

from distinv import AnswerNeeded, InventoryStore
from distinv.files.reading.layouts.doubts import with_new_columns


@pytest.fixture
def shop():
    """A shop that had 20 mugs, and sold 23 at noon. It is now 13:00."""
    with DatedShop() as shop:
        shop.at(12).purchase({"MUG": 23}, happened=True)
        yield shop.at(13)


@pytest.fixture
def rows(shop, tmp_path):
    def rows(**options):
        """Return the figures of an export that are not 0."""
        path = tmp_path / "export.csv"
        shop.export(path, **options)
        labels = "sku", "name", "location", "unit", "exported_at"
        return [
            {name: float(cell) for name, cell in row.items() if name not in labels and float(cell)}
            for row in csv.DictReader(path.read_text("utf-8-sig").splitlines())
        ]

    return rows


def archive(shop, seq):
    archive_up_to(shop.at(24 * 10), seq)


def test_levels_have_the_column_only_while_one_is_short(shop, tmp_path):
    path = tmp_path / "levels.csv"
    short = shop.export(path)
    assert without_time(path) == '"sku","location","on_hand","shortfall"\n"MUG","main",0,3\n'
    assert short.digest == shop.digest().value
    shop.receive({"MUG": 5})
    shop.export(path)
    assert without_time(path) == '"sku","location","on_hand"\n"MUG","main",2\n'
    assert shop.export(path, at=short.seq).digest == short.digest


@pytest.mark.slow
@pytest.mark.every_case
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize("name", ["plain.csv", "excel.csv", "levels.jsonl", "levels.xlsx"])
def test_import_of_an_export_asks_about_its_shortfalls(shop, tmp_path, name, has_layout):
    path = tmp_path / name
    shop.put_item("TEA")
    shop.receive({"TEA": 4})
    with InventoryStore() as copy:
        layout = None
        if has_layout:  # It was saved on a day without the column.
            shop.export(path, at=hour(0), for_excel=name == "excel.csv")
            layout = copy.import_file(path, kind="set", dry_run=True).layout
        shop.export(path, for_excel=name == "excel.csv")
        with pytest.raises(AnswerNeeded, match="sold, but not in the books: 'MUG'"):
            copy.import_file(path, kind="set", layout=layout, guess=False)
        # The second run uses the layout as `--remember` saves it.
        for choice, shortfall in ("keep", 3), ("clear", 0):
            report = copy.import_file(
                path, kind="set", layout=layout, guess=False, shortfalls=choice
            )
            assert copy.level("MUG").shortfall == shortfall
            assert (report.applied, report.doubts) == (2, ())
            layout = with_new_columns(report.layout, ["shortfall"])
        assert copy.level("TEA").on_hand == 4


@pytest.mark.slow
@pytest.mark.parametrize("is_archived", [False, True])
def test_reports_show_a_shortfall_in_every_period_until_it_is_paid_off(shop, rows, is_archived):
    sale_seq = shop.seq
    shop.at(20).receive({"MUG": 10})
    if is_archived:
        archive(shop, sale_seq)
    idle = {"what": "report", "since": hour(14), "until": hour(15)}
    assert rows(**idle) == [{"closing_shortfall": 3}]
    assert rows(**idle, dated_by="event") == [{"opening": -3, "closing": -3}]
    assert rows(at=hour(15)) == [{"shortfall": 3}]
    paid = {"what": "report", "since": hour(16)}
    assert rows(**paid) == [{"received": 10, "shortfall": -3, "closing": 7}]
    assert rows(**paid, dated_by="event") == [{"opening": -3, "received": 10, "closing": 7}]


def test_report_by_event_has_a_short_level_whose_whole_history_is_archived(shop, rows):
    archive(shop, shop.seq)
    assert rows(what="report", since=hour(14), dated_by="event") == [{"opening": -3, "closing": -3}]


def test_shortfalls_have_the_unit_of_their_time(shop, rows):
    shop.at(15).put_item("MUG", name="Renamed")
    shop.receive({"MUG": 3})
    shop.put_item("MUG", unit="kg", scale=3)
    shop.purchase({"MUG": 1_500}, happened=True)
    assert rows(for_excel=True) == [{"shortfall": 1.5}]
    assert rows(for_excel=True, at=hour(14)) == [{"shortfall": 3}]
    assert rows(what="report", since=hour(14)) == [
        {"received": 3, "shortfall": -3},
        {"sold": 1.5, "shortfall": 1.5, "closing_shortfall": 1.5},
    ]
    assert rows(what="report", since=hour(14), dated_by="event") == [
        {"opening": -3, "received": 3},
        {"sold": 1.5, "closing": -1.5},
    ]
