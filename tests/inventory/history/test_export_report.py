"""The format that an export chooses, and the period and the warnings that it reports."""

import csv
import json
import zipfile
from datetime import UTC, datetime, timedelta

import pytest

from distinv import InvalidRequest, InventoryStore, Period

NOW = datetime(2026, 3, 2, 12, tzinfo=UTC)


@pytest.fixture
def store():
    with InventoryStore(clock=lambda: int(NOW.timestamp()) * 10**6) as store:
        store.put_item("FLOUR", unit="kg", scale=3)
        store.receive({"FLOUR": 5_000})
        store.adjust({"FLOUR": -1_125})
        yield store


@pytest.mark.parametrize(
    ("name", "start"), [("a.XLSX", b"PK"), ("a.jsonl", b"{"), ("a.ndjson", b"{"), ("a.json", b'"')]
)
def test_suffix_chooses_the_format_unless_one_is_given(store, tmp_path, name, start):
    path = tmp_path / name
    store.export(path)
    assert path.read_bytes().startswith(start)
    store.export(path, format="csv")
    assert path.read_bytes().startswith(b'"sku"')


@pytest.mark.parametrize("sku", ["00417", "4006381333931", "1E5", "3-4", "SEPT2"])
@pytest.mark.parametrize("what", ["levels", "items", "report"])
def test_plain_csv_warns_once_of_cells_that_a_spreadsheet_changes(store, tmp_path, sku, what):
    store.put_item(sku, name=sku)
    store.receive({sku: 1})
    path = tmp_path / "a.csv"
    (warning,) = store.export(path, what=what).warnings
    assert type(warning) is str
    assert sku in warning
    assert warning.endswith("for_excel=True")
    assert f'\n"{sku}",' in path.read_text()
    assert store.export(path, what=what, for_excel=True).warnings == ()
    assert store.export(path, what=what, format="jsonl").warnings == ()


FORMULAS = ["=1+1", "+A", "-A1", "@SUM(A1)", '=HYPERLINK("x")', '="=1"', '="007"', "-1+1"]


@pytest.mark.parametrize("what", ["levels", "items", "report"])
def test_plain_csv_wraps_only_the_text_that_a_spreadsheet_would_run(store, tmp_path, what):
    harmless = ["-5", "-", "'=1", "A=1"]
    for sku in FORMULAS + harmless:
        store.put_item(sku)
        store.receive({sku: 1})
    path = tmp_path / "a.csv"
    assert store.export(path, what=what).warnings == ()
    with path.open(newline="") as file:
        skus = {row["sku"] for row in csv.DictReader(file)}
    wrapped = ['="' + text.replace('"', '""') + '"' for text in FORMULAS]
    assert skus == {"FLOUR", *harmless, *wrapped}


@pytest.mark.parametrize("separator", [",", ";"])
def test_import_restores_the_formulas_of_a_plain_csv_export(store, tmp_path, separator):
    store.put_location("=van")
    for number, sku in enumerate([*FORMULAS, "'=1"]):
        store.put_item(sku, name=f"\t{sku}", barcodes=[f"+H{number}"])
        store.receive({sku: 2}, location="=van")
    items = tmp_path / "items.csv"
    levels = tmp_path / "levels.csv"
    store.export(items, what="items", separator=separator)
    store.export(levels, separator=separator)
    with items.open(newline="") as file:
        cells = [cell.strip() for row in csv.reader(file, delimiter=separator) for cell in row]
    assert all(cell.startswith('="') for cell in cells if cell.startswith(tuple("=+-@")))

    def contents(inventory):
        described = [(item.sku, item.name, item.barcodes) for item in inventory.iter_items()]
        stock = [(level.sku, level.location, level.on_hand) for level in inventory.iter_levels()]
        return described, stock

    with InventoryStore() as copy:
        copy.import_file(items, kind="items")
        copy.import_file(levels, kind="set")
        assert contents(copy) == contents(store)


@pytest.mark.slow
@pytest.mark.parametrize("what", ["levels", "items", "report"])
def test_ordinary_csv_has_no_warning(store, tmp_path, what):
    for sku in ("85123A", "84997E", "22423", "0", "100-200-3", "12 Marbles", "DECK-1", "no", "-"):
        store.put_item(sku, name=sku)
        store.receive({sku: 1})
    assert store.export(tmp_path / "a.csv", what=what).warnings == ()


def test_period_is_in_the_result_the_summary_and_the_workbook(store, tmp_path):
    until = datetime.fromisoformat("2026-03-31T18:00:00+05:30")
    report = store.export(tmp_path / "a.xlsx", what="report", since=2, until=until)
    assert report.period == Period(since=NOW, since_seq=2, until=until, time_zone="UTC+05:30")
    summary = json.loads((tmp_path / "a.xlsx.json").read_text())
    assert summary["period"]["until"] == until.isoformat()
    with zipfile.ZipFile(report.path) as book:
        for part in ("docProps/core.xml", "xl/worksheets/sheet1.xml"):
            assert f"to {until}, time zone UTC+05:30, by booking date" in book.read(part).decode()


@pytest.mark.parametrize(("seq", "time"), [(0, None), (2, NOW)])
def test_export_at_a_seq_states_its_moment(store, tmp_path, seq, time):
    period = store.export(tmp_path / "a.csv", at=seq).period
    assert (period.since, period.until, period.until_seq) == (None, time, seq)


@pytest.mark.slow
@pytest.mark.parametrize("until", [2, 4, 20])
def test_both_seqs_of_a_period_have_their_times(store, tmp_path, until):
    for _ in range(20):
        store.receive({"FLOUR": 1})
    period = store.export(tmp_path / "a.csv", what="report", since=2, until=until).period
    assert (period.since, period.until) == (NOW, NOW)


@pytest.mark.parametrize(("dated_by", "rows"), [("booking", 0), ("event", 1)])
def test_dated_by_chooses_the_day_of_a_late_entry(store, tmp_path, dated_by, rows):
    earlier = NOW - timedelta(days=3)
    store.receive({"FLOUR": 1}, occurred_at=earlier)
    report = store.export(tmp_path / "a.csv", what="report", until=earlier, dated_by=dated_by)
    assert (report.rows, report.period.dated_by) == (rows, dated_by)


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"what": "levels"}, "only a report"),
        ({"since": 0}, "needs dates or times"),
        ({"until": 2}, "needs dates or times"),
        ({"dated_by": "Event"}, "must be booking or event"),
    ],
)
def test_dated_by_is_rejected_where_it_cannot_apply(store, tmp_path, options, problem):
    with pytest.raises(InvalidRequest, match=problem):
        store.export(tmp_path / "a.csv", **{"what": "report", "dated_by": "event", **options})
