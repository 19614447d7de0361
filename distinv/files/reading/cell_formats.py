"""Parse numbers and SKUs as people and spreadsheets write them.

An ambiguous value is rejected with a message that shows both readings. For example, `1,250` is
ambiguous unless another quantity or a price in the file reveals the decimal separator.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any

import msgspec

from distinv.errors import InvalidQuantity
from distinv.files.questions import UnclearQuantity, answer
from distinv.files.words import BLANKS, MONTHS, PIECES, TOTALS
from distinv.model import Question

# --- text -------------------------------------------------------------------------------------

_EDGE = "\ufeff\u200b\u200e\u2060"
_FORMULA = re.compile(r'="((?:[^"]++|"")*+)"')
_AS_TEXT = re.compile(r"'[\d=+\-@.]")


def clean(text: str, *, is_code: bool = True) -> str:
    """Strip padding, a `="…"` wrapper, and the apostrophe that marks a spreadsheet cell as text."""
    text = text.strip()
    if not text or (text[0] not in "='" and text.isascii()):
        return text
    text = text.strip(_EDGE).strip()
    formula = _FORMULA.fullmatch(text)
    if formula is not None:
        return formula[1].replace('""', '"')
    return text[1:] if is_code and _AS_TEXT.match(text) else text


def is_blank(value: Any) -> bool:
    if isinstance(value, str):
        return clean(value).casefold() in BLANKS
    return value is None or value != value  # NaN also represents a missing number.


# --- codes ------------------------------------------------------------------------------------

_MONTHS = "|".join(sorted({*MONTHS, *map(str.capitalize, MONTHS)}, key=len, reverse=True))
_DATE = re.compile(
    # Month names in capitals do not match, so that a SKU such as `SET-10` is not taken for a date.
    rf"\d{{1,2}}[. \-/]+({_MONTHS})\.?([. \-/]+\d\d(\d\d)?)?|({_MONTHS})\.?[. \-/]+\d\d(\d\d)?"
    r"|\d{4}-\d\d-\d\d( 00:00:00)?|\d{1,2}\.(0?\d|1[012])\.(\d\d){1,2}"
    r"|(\d{1,2}/(0?\d|1[012])|(0?\d|1[012])/\d{1,2})/(\d\d){1,2}"
)
_DAMAGES = {
    "shortened this SKU to scientific notation": re.compile(r"\d([.,]\d+)?[Ee]\+\d+"),
    "converted this SKU to a date": _DATE,
    "converted this SKU to a number": re.compile(r"\d{5,}\.0"),
    "replaced this SKU with an error value": re.compile(r"#[A-Z/0]+[!?]?"),
}


def describe_damage(code: str) -> str:
    """Return advice if a spreadsheet appears to have mangled this SKU, or else an empty string."""
    for damage, pattern in _DAMAGES.items():
        if pattern.fullmatch(code):
            return (
                f"the spreadsheet program {damage}. Format the column as text, enter the SKUs "
                "again, and save the file."
            )
    return ""


_ZEROS = re.compile(r"(\d+)(\.0+)?")
_DASHES = str.maketrans("‐‑‒–—−", "------")


def folded(code: str) -> str:
    """Normalize a SKU or a name, so that easily confused spellings compare equal."""
    if code.isascii():
        text = code.casefold()
    else:
        text = unicodedata.normalize("NFKC", code).casefold().translate(_DASHES)
    if text[:1] in "'=\"":
        text = text.strip("'=\"")
    if not text.isalnum():
        text = "".join(text.split())
    text = text.rstrip(".,;:") or text
    number = _ZEROS.fullmatch(text)
    return text if number is None else number[1].lstrip("0") or "0"


def is_total(code: str) -> bool:
    """Return whether this SKU cell is probably the label of a totals row."""
    text = code.casefold().strip(" :=")
    return text in TOTALS or (" " in text and text.partition(" ")[0].strip(":") in TOTALS)


# --- numbers ----------------------------------------------------------------------------------

_NUMBER = re.compile(
    r"(?P<sign>[+\-−(]?)\s*+(?P<body>[.,]?\d(?:\s*+[\d.,'’]){0,100}+)\s*+"
    r"(?:E(?P<exponent>[+-]?\d{1,3}))?\s*+(?P<after>[)\-−]?)\s*+(?P<unit>[^\W\d_][^\d\s]{0,15}\.?)?",
    re.IGNORECASE,
)
"""Matches a number as written in a cell.

The possessive quantifiers prevent slow backtracking on long runs of spaces.
"""
_PRICE = re.compile(r"[\s€$£]*+\d{1,6}(?:[.,' ]\d{3}){0,3}([.,])\d\d[\s€$£]*+")
_GROUPED = re.compile(r"\d*|(\d{1,3}\D)+\d{3}")
"""Matches digits with valid thousands separators, as in `1 250`, `1'250` and `1,25,000`."""
_FLOAT_PLACES = 9
"""Number of decimal places from which a number is taken for a floating-point result."""


class ParsedNumber(msgspec.Struct, frozen=True):
    """A parsed number. For `1.25 kg`, `digits` is 125, `places` is 2 and `unit` is `kg`."""

    digits: int
    places: int
    unit: str = ""

    def times(self, power: int) -> int | None:
        """Return the number multiplied by 10**power, or None if the result is not an integer.

        The rounding error of floating-point arithmetic, as in 0.30000000000000004, is dropped if it
        is less than a millionth of the result's unit.
        """
        scaled, divisor = self.digits * int(10**power), int(10**self.places)
        nearest = (2 * scaled + divisor) // (2 * divisor)
        error = abs(scaled - nearest * divisor)
        is_noise = self.places >= _FLOAT_PLACES and error * 1_000_000 < divisor
        return nearest if not error or is_noise else None


_SIMPLE = re.compile(r"\s*'?([+-]?[0-9]{1,9}(?:[.,][0-9]{1,9})?)\s*")


def number_of(text: str) -> float | None:
    """Return the approximate value of a number. It is compared, but never imported."""
    found = _SIMPLE.fullmatch(text)
    return None if found is None else float(found[1].replace(",", "."))


def exact(number: float) -> str:
    """Format a numeric cell as text, such as `=1.25`.

    The leading `=` tells the parser that `.` is the decimal point, not a thousands separator.
    """
    return f"={Decimal(repr(number)):f}"


def total_of(parts: Sequence[ParsedNumber]) -> str:
    """Return the sum of `parts`, without their unit, in the format of `exact`."""
    return f"={sum([Decimal(part.digits).scaleb(-part.places) for part in parts], Decimal()):f}"


def decimal_separator_of(body: str) -> str | None:
    """Return the decimal separator: `.` or `,`, empty if there is none, or None if ambiguous."""
    points, commas = body.count("."), body.count(",")
    if points and commas:
        return "." if body.rindex(".") > body.rindex(",") else ","
    if points + commas == 0:
        return ""
    mark, other = (".", ",") if points else (",", ".")
    if points + commas > 1:
        return other
    before, _, after = body.partition(mark)
    if len(after) != 3 or len(before) > 3 or before in ("", "0"):
        return mark
    return None


class NumberFormat:
    """Infers the decimal separator from the numbers in a file."""

    def __init__(self, given: str | None) -> None:
        self.given = given
        self._seen: set[str] = set()
        self._elsewhere: set[str] = set()

    def note(self, text: str) -> None:
        """Record the decimal separator used by a cell in the quantity column."""
        found = _NUMBER.fullmatch(text.strip())
        mark = None if found is None else decimal_separator_of(found["body"])
        if mark:
            self._seen.add(mark)

    def note_prices(self, cells: Iterable[Any]) -> None:
        """Record the decimal separators of the prices that have two decimal places."""
        texts = {cell for cell in cells if type(cell) is str}
        self._elsewhere.update([found[1] for found in map(_PRICE.fullmatch, texts) if found])

    @property
    def decimal(self) -> str:
        """The decimal separator, or empty if it is unknown."""
        marks = self._seen or self._elsewhere
        return self.given or (min(marks) if len(marks) == 1 else "")

    def read(self, text: str) -> ParsedNumber:
        """Parse a number. Raises InvalidQuantity if it is malformed, or asks if it is ambiguous."""
        if text[:1] == "=":  # See `exact`.
            whole, _, part = text[1:].partition(".")
            return ParsedNumber(int(whole + part), len(part))
        found = _NUMBER.fullmatch(text.strip())
        if found is None or (found["sign"] == "(") != (found["after"] == ")"):
            raise InvalidQuantity(f"the quantity {text!r:.60} is not a number")
        body, unit = found["body"], (found["unit"] or "").strip(".")
        mark = decimal_separator_of(body)
        if mark is None and found["exponent"]:  # A mantissa has no thousands.
            mark = "." if "." in body else ","
        if mark is None or self.given:
            mark = self.decimal
            if not mark:
                raise _ask_for_decimal(text, body)
        whole, _, part = body.partition(mark) if mark else (body, "", "")
        digits = re.sub(r"\D", "", whole) + part
        if not digits.isdecimal() or not _GROUPED.fullmatch(whole):
            raise InvalidQuantity(f"the quantity {text!r:.60} is not a number")
        exponent = int(found["exponent"] or 0)
        if exponent > len(part):
            raise InvalidQuantity(
                f"the spreadsheet program shortened the quantity to {text!r:.60}; widen the "
                "column and save the file again"
            )
        negative = found["sign"] in ("-", "−", "(") or found["after"] in ("-", "−")
        value = -int(digits) if negative else int(digits)
        return ParsedNumber(value, len(part) - exponent, "" if unit.casefold() in PIECES else unit)


def _ask_for_decimal(text: str, body: str) -> UnclearQuantity:
    mark, other = (".", ",") if "." in body else (",", ".")
    cause = (
        f"the quantity {text!r:.60} could mean {body.replace(mark, '')} or a number with three "
        "decimal places"
    )
    answers = (
        answer(f"read {mark!r} as a thousands separator", decimal=other),
        answer(f"read {mark!r} as the decimal mark", decimal=mark),
    )
    return UnclearQuantity.of(Question("decimal", "", cause, answers))
