"""`--at` and `--until`: the stock and the ledger at an earlier seq or time."""

from __future__ import annotations

import csv
from datetime import date, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from support.cli.command_line import stocked

from distinv.cli.main import make_parser
from distinv.cli.times import seq_or_closing_time, seq_or_time

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


@pytest.mark.slow
def test_stock_and_ledger_are_read_at_a_seq_or_time(shop: CommandLine, tmp_path: Path) -> None:
    stocked(shop, "past-1")
    stocked(shop, "past-2")
    sale = shop("ship", "past-1=3", "--json").json
    last = shop("ship", "past-1=1", "past-2=1", "--json").json
    day = datetime.fromisoformat(last["at"]).astimezone().date().isoformat()
    file = tmp_path / "stock.csv"
    for at, stock, deltas in (
        (str(sale["seq"]), [7, 10], [10, -3]),
        (sale["at"], [7, 10], [10, -3]),
        (day, [6, 9], [10, -3, -1]),
    ):
        assert shop("level", "past-1", "--at", at, "--json").json["on_hand"] == stock[0]
        for which in (("past-1", "past-2"), ("--prefix", "past-")):
            levels = shop("levels", *which, "--at", at, "--json").json["levels"]
            assert [level["on_hand"] for level in levels] == stock
        ledger = shop("ledger", "--sku", "past-1", "--until", at, "--json").json["ledger"]
        assert [entry["delta"] for entry in ledger] == deltas
        assert shop("export", str(file), "--at", at).status == 0
        # If another test has made a location unsellable, the export has a further column.
        rows = csv.DictReader(file.read_text("utf-8").splitlines())
        exported = [(row["location"], row["on_hand"]) for row in rows if row["sku"] == "past-1"]
        assert exported == [("main", str(stock[0]))]
    before = shop("levels", "past-1", "past-2", "--at", "2001-01-01", "--json").json["levels"]
    assert [level["on_hand"] for level in before] == [0, 0]


def test_date_alone_covers_the_whole_local_day() -> None:
    start, end = seq_or_time("2026-02-01"), seq_or_closing_time("2026-01-31")
    assert isinstance(start, datetime)
    assert isinstance(end, datetime)
    assert (end.date(), start - end) == (date(2026, 1, 31), timedelta(microseconds=1))
    assert seq_or_closing_time("2026-02-01T00:00") == start


def test_levels_of_several_partitions_cannot_be_read_at_a_seq(shop: CommandLine) -> None:
    ran = shop("levels", "a", "b", "--at", "3", "--partitions", "2")
    assert ran.status == 2
    assert "give --at a date or a time" in ran.err


@pytest.mark.parametrize(
    ("at", "text"),
    [("2026-02-30", "neither a seq nor a time"), ("20260131", "20260131")],
)
def test_invalid_moment_is_reported(shop: CommandLine, at: str, text: str) -> None:
    ran = shop("levels", "--at", at)
    assert ran.status == 2
    assert text in ran.err


@pytest.mark.slow
def test_report_of_one_day_includes_that_whole_day(shop: CommandLine, tmp_path: Path) -> None:
    stocked(shop, "report-1")
    sale = shop("ship", "report-1=3", "--json").json
    day = datetime.fromisoformat(sale["at"]).astimezone().date().isoformat()
    file = tmp_path / "report.csv"
    period = "--since", day, "--until", day
    assert shop("export", str(file), "--what", "report", "--by-location", *period).status == 0
    (row,) = [line for line in file.read_text("utf-8").splitlines() if "report-1" in line]
    assert '"main"' in row
    assert row.endswith(",3,0,0,0,0,7")


@pytest.mark.slow
def test_export_states_its_period_and_warnings(shop: CommandLine, tmp_path: Path) -> None:
    stocked(shop, "00417")
    file = str(tmp_path / "report.csv")
    ran = shop("export", file, "--what", "report", "--since", "2001-01-01")
    assert len(ran.out.splitlines()) == 1
    assert "report from 2001-01-01 00:00:00" in ran.err
    assert ran.err.count("--for excel") == 1
    assert "levels at 2001-01-01 23:59:59" in shop("export", file, "--at", "2001-01-01").err
    result = shop("export", file, "--what", "report", "--since", "1", "--json").json
    assert result["period"]["since_seq"] == 1
    assert result["warnings"][0].endswith("--for excel")


@pytest.mark.parametrize(
    ("command", "number", "day"),
    [
        ("ledger --since", "2027", "2027-01-01"),
        ("ledger --until", "2027", "2027-12-31"),
        ("levels --at", "202802", "2028-02-29"),
        ("export a.csv --since", "20270131", "2027-01-31"),
        ("undo --since", "2027", "2027-01-01"),
        ("undo --until", "1999", "1999-12-31"),
        ("archive --to old --before", "2027", "2027-01-01"),
        ("restore a.backup --data new --until", "2027", "2027-01-01"),
    ],
)
def test_number_that_could_be_a_year_is_refused(command, number, day, capsys) -> None:
    *words, option = command.split()
    parse = make_parser().parse_args
    words += ["--cluster", "shop", option]
    with pytest.raises(SystemExit, match="2"):
        parse([*words, number])
    assert f"write {day} for the date, or seq:{number} for the seq" in capsys.readouterr().err
    name = option.removeprefix("--")
    assert getattr(parse([*words, f"seq:{number}"]), name) == int(number)
    assert getattr(parse([*words, day]), name).date().isoformat() == day
    assert getattr(parse([*words, "2100"]), name) == 2100


def test_report_can_be_dated_by_event(shop: CommandLine, tmp_path: Path) -> None:
    command = "export", str(tmp_path / "report.csv"), "--what", "report", "--dated-by", "event"
    assert "by event date" in shop(*command).err
    assert "needs dates or times" in shop(*command, "--since", "1").err
