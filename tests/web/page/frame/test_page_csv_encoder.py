"""The caches of `CsvEncoder` save work, and never give a cell the encoding of another value."""

from datetime import UTC, datetime
from decimal import Decimal
from unittest.mock import Mock
from zoneinfo import ZoneInfo

from distinv.web.page.frame import spreadsheets
from distinv.web.page.frame.language import Language
from distinv.web.page.frame.spreadsheets import CsvEncoder

ENGLISH = Language("en", ".", ",", {}, {})
GERMAN = Language("de", ",", ".", {}, {})


def test_csv_encoder_formats_a_repeated_text_or_time_once(monkeypatch):
    as_text = Mock(wraps=spreadsheets.as_text)
    format_time = Mock(wraps=spreadsheets.format_short_time)
    monkeypatch.setattr(spreadsheets, "as_text", as_text)
    monkeypatch.setattr(spreadsheets, "format_short_time", format_time)
    encoder = CsvEncoder(ENGLISH)
    row = ["MUG", datetime(2027, 1, 4, tzinfo=UTC)]
    assert encoder.line(row) == encoder.line(row)
    assert as_text.call_count == 1
    assert format_time.call_count == 1


def test_csv_encoder_protects_a_formula_on_every_line_and_in_each_language():
    row = ["=1+1", "1.5", Decimal("1.5"), None, ""]
    english = CsvEncoder(ENGLISH)
    german = CsvEncoder(GERMAN)
    for _ in range(2):
        assert english.line(row) == b'"=""=1+1""","=""1.5""",1.5,,\r\n'
        assert german.line(row) == b'"=""=1+1""";"=""1.5""";1,5;;\r\n'


def test_csv_encoder_tells_apart_the_two_readings_of_a_repeated_hour():
    first = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
    second = first.replace(fold=1)
    encoder = CsvEncoder(ENGLISH)
    assert encoder.line([first]) != encoder.line([second])
