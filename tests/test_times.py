"""The time parser and its users, around clock changes."""

import re
import struct
import time
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import pytest
from support.files.exports import without_time

from distinv import ConfigError, InvalidRequest, InventoryStore
from distinv._util.times import (
    DAY_END,
    DAY_START,
    UnclearTime,
    format_short_time,
    format_time,
    parse_time,
)
from distinv.cli.main import main
from distinv.credentials import make_claims
from distinv.inventory.ledger.moments import check_not_a_date
from distinv.inventory.state.numbering import SkippedRange

BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
SANTIAGO = "<-04>4<-03>,M9.1.6/24,M4.1.6/24"
HAVANA = "CST5CDT,M3.2.0/0,M11.1.0/1"


@pytest.fixture(autouse=True)
def use_zone() -> Iterator[Callable[[str], None]]:
    with pytest.MonkeyPatch.context() as patch:

        def use(zone: str) -> None:
            patch.setenv("TZ", zone)
            time.tzset()

        use(BERLIN)
        yield use
    time.tzset()


@pytest.mark.parametrize(
    "text",
    [
        "2026-01-31T08",
        "2026-01-31_08:00",
        "2026-01-31 08:00:00,000",
        "20260131T0800",
        "2026-W05-6T08:00",
        "2026-01-31T07:00Z",
        "2026-01-31 07:00 UTC",
        "2026-01-31 02:00:00 -0500",
    ],
)
def test_parse_time_accepts_the_iso_forms(text: str) -> None:
    assert parse_time(text) == datetime(2026, 1, 31, 7, tzinfo=UTC)


@pytest.mark.parametrize("end", ["+01:00", "-05:00", "Z", " 08.30", "T08:30.5", "T08:00+01:75"])
def test_parse_time_rejects_forms_that_could_be_misread(end: str) -> None:
    with pytest.raises(ValueError, match="invalid time"):
        parse_time(f"2999-10-25{end}", DAY_START)
    with pytest.raises(ConfigError, match="invalid expiry"):
        make_claims("till", "read", expires=f"2999-10-25{end}")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "problem"), [("2025-10-26 02:40", "twice"), ("2025-03-30 02:40", "does not exist")]
)
def test_repeated_or_skipped_time_is_rejected_with_both_readings(
    text: str, problem: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(UnclearTime, match=problem) as raised:
        parse_time(text)
    *_, first, _, second = str(raised.value).split()
    assert abs(parse_time(first) - parse_time(second)) == timedelta(hours=1)
    with pytest.raises(SystemExit):
        main(["restore", "backup", "--until", text])
    assert problem in capsys.readouterr().err


@pytest.mark.parametrize("zone", [BERLIN, SANTIAGO, HAVANA])
def test_days_have_no_gap_or_overlap(zone: str, use_zone: Callable[[str], None]) -> None:
    use_zone(zone)
    end = parse_time("2025-12-31", DAY_END)
    while end.year < 2027:
        day = end.date() + timedelta(days=1)
        assert parse_time(str(day), DAY_START) - end == timedelta(microseconds=1)
        end = parse_time(str(day), DAY_END)
        assert end.date() == day
    assert parse_time("0001-01-01", DAY_START) < end < parse_time("9999-12-31", DAY_END)


@pytest.mark.parametrize("show", [format_time, format_short_time])
def test_printed_times_are_parsed_back(show: Callable[[datetime], str]) -> None:
    for minutes in range(0, 240, 20):
        at = datetime(2025, 10, 25, 23, tzinfo=UTC) + timedelta(minutes=minutes)
        assert parse_time(show(at)) == at


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The file `shop`, with three deliveries within a second of the repeated hour."""
    monkeypatch.chdir(tmp_path)
    now = int(datetime(2025, 10, 26, 1, 40, tzinfo=UTC).timestamp()) * 10**6
    with InventoryStore("shop", clock=lambda: now) as store:
        store.put_item("MUG")
        for _ in range(3):
            now += 100_001
            store.receive({"MUG": 1})


@pytest.mark.slow
@pytest.mark.usefixtures("shop")
def test_time_in_the_ledger_selects_exactly_its_entry(capsys: pytest.CaptureFixture[str]) -> None:
    def times(*options: str) -> list[str]:
        assert main(["ledger", "--file", "shop", *options]) == 0
        return re.findall(r"2025-\S+ \S+", capsys.readouterr().out)

    first, second, _ = times()
    assert times("--since", second, "--until", second) == [second]
    assert main(["restore", "shop", "--data", "new", "--cluster", "shop", "--until", second]) == 0
    assert f"up to seq 2 ({first})" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    "command", ["ledger --file shop --since", "archive --store shop --to old --before"]
)
def test_date_without_hyphens_is_not_taken_for_a_future_seq(
    command: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*command.split(), "seq:20251025"]) == 2
    assert "Write a date as 2025-10-25" in capsys.readouterr().err


def test_seq_that_looks_like_a_date_is_valid_if_the_history_has_it() -> None:
    check_not_a_date(20251025, 20251024, ())
    with pytest.raises(InvalidRequest, match="no seq"):
        check_not_a_date(20251025, 10**9, [SkippedRange(5, 10**9, 0, 0)])


def test_import_rejects_a_line_in_the_repeated_hour(tmp_path: Path) -> None:
    file = tmp_path / "deliveries.csv"
    file.write_text("sku,quantity,occurred_at\nMUG,1,2025-10-26 02:40\nMUG,2,2025-10-26 02:40+01\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        assert "occurs twice" in repr(store.import_file(file, kind="receive", on_error="skip"))
        assert store.level("MUG").on_hand == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    "zone", ["Europe/Berln", "Europe", "CEST", ":Berlin", "/no/zone", "+01:00"]
)
@pytest.mark.usefixtures("shop")
def test_unknown_zone_is_rejected_only_for_local_times(zone, use_zone, capsys) -> None:
    use_zone(zone)
    for since in ("2025-10-26", "2025-10-26T08:00"):
        with pytest.raises(SystemExit):
            main(["ledger", "--file", "shop", "--since", since])
        assert f"unknown time zone {zone!r}" in capsys.readouterr().err
    assert main(["ledger", "--file", "shop", "--since", "2025-10-26T00:00Z"]) == 0
    with InventoryStore("shop") as store:
        assert store.export("all.csv", what="report").period.time_zone == "UTC"
        with pytest.raises(InvalidRequest, match="unknown time zone"):
            store.export("day.csv", at=date(2025, 10, 26))


@pytest.mark.parametrize(
    "zone", ["", ":", ":UTC", "utc", "<+00>0", "GMT0BST,M3.5.0/1,M10.5.0", "Isle", ":{}/Isle"]
)
def test_valid_zone_without_an_offset_is_accepted(zone, use_zone, tmp_path, monkeypatch) -> None:
    counts = struct.pack(">6I", 0, 0, 0, 0, 1, 4)
    (tmp_path / "Isle").write_bytes(b"TZif" + bytes(16) + counts + bytes(6) + b"GMT\0")
    monkeypatch.setenv("TZDIR", str(tmp_path))
    use_zone(zone.format(tmp_path))
    assert parse_time("2026-01-31", DAY_START) == datetime(2026, 1, 31, tzinfo=UTC)


@pytest.mark.parametrize(
    ("zone", "start", "hours"),
    [
        (BERLIN, "2026-03-29T00:00+01:00", 23),
        (BERLIN, "2026-10-25T00:00+02:00", 25),
        (SANTIAGO, "2026-04-04T00:00-03:00", 25),
        (HAVANA, "2026-03-08T01:00-04:00", 23),
    ],
)
def test_date_argument_includes_its_whole_local_day(zone, start, hours, use_zone, tmp_path) -> None:
    use_zone(zone)
    first = datetime.fromisoformat(start)
    day = first.date()
    start_us = int(first.timestamp()) * 10**6
    end_us = start_us + hours * 3600 * 10**6
    clock = [start_us - 10]
    with InventoryStore(clock=lambda: clock[-1]) as store:
        store.put_item("MUG")
        for quantity, time_us in {1: start_us - 1, 2: start_us, 4: end_us - 1, 8: end_us}.items():
            clock.append(time_us)
            store.receive({"MUG": quantity})
        assert [entry.delta for entry in store.iter_ledger(since=day, until=day)] == [2, 4]
        assert store.level("MUG", at=day).on_hand == 7
        assert [level.on_hand for level in store.iter_levels(at=day)] == [7]
        assert len(store.list_uncounted(store.open_count(), since=day)) == 1
        file = tmp_path / "day.csv"
        period = store.export(file, what="report", since=day, until=day).period
        assert file.read_text().endswith(",1,6,0,0,0,0,0,7\n")
        assert (period.since, period.until.date(), period.time_zone) == (first, day, zone)
        assert store.export(file, at=day).period.until == period.until
        assert without_time(file).endswith(",7\n")
