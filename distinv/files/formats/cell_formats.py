"""Parse numbers and SKUs as people and spreadsheets write them.

An ambiguous value is rejected with a message that shows both readings. For example, `1,250` is
ambiguous unless another quantity or a price in the file reveals the decimal separator.
"""

import re
import unicodedata
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any

import msgspec

from distinv._util.messages import Message
from distinv.errors import InvalidQuantity
from distinv.files.questions import UnclearQuantity, answer
from distinv.files.words import BLANKS, PIECES, TOTALS, words_for
from distinv.model import Question

# --- text -------------------------------------------------------------------------------------

INVISIBLE = "\ufeff\u200b\u200e\u2060"
_FORMULA = re.compile(r'="((?:[^"]++|"")*+)"')
_AS_TEXT = re.compile(r"'[\d=+\-@.]")


def clean(text: str, *, is_code: bool = True) -> str:
    """Strip padding, a `="…"` wrapper, and the apostrophe that marks a spreadsheet cell as text.

    Exports write `="007"` or `'007` to protect leading zeros. Unless `is_code`, the apostrophe
    stays, because a name such as `'90s shirt` may start with one.
    """
    text = text.strip()
    if not text or (text[0] not in "='" and text.isascii()):
        return text  # Most cells need none of the slower steps.
    text = text.strip(INVISIBLE).strip()
    formula = _FORMULA.fullmatch(text)
    if formula is not None:
        return formula[1].replace('""', '"')
    return text[1:] if is_code and _AS_TEXT.match(text) else text


def is_blank(value: Any) -> bool:
    """Return whether a cell is empty, or holds a placeholder such as `N/A`."""
    if isinstance(value, str):
        return clean(value).casefold() in BLANKS
    return value is None or value != value  # NaN also represents a missing number.


# --- codes ------------------------------------------------------------------------------------

_MONTHS = "|".join(f"{name}|{name.title()}" for name in words_for("fixed_sheet_month").spellings)
_DATE = re.compile(
    # Month names in capitals do not match, so that a SKU such as `SET-10` is not taken for a date.
    rf"\d{{1,2}}[. \-/]+({_MONTHS})\.?([. \-/]+\d\d(\d\d)?)?|({_MONTHS})\.?[. \-/]+\d\d(\d\d)?"
    r"|\d{4}-\d\d-\d\d( 00:00:00)?|\d{1,2}\.(0?\d|1[012])\.(\d\d){1,2}"
    r"|(\d{1,2}/(0?\d|1[012])|(0?\d|1[012])/\d{1,2})/(\d\d){1,2}"
)
_DAMAGES = {
    Message("shortened this SKU to scientific notation"): re.compile(r"\d([.,]\d+)?[Ee]\+\d+"),
    Message("converted this SKU to a date"): _DATE,
    Message("converted this SKU to a number"): re.compile(r"\d{5,}\.0"),
    Message("replaced this SKU with an error value"): re.compile(r"#[A-Z/0]+[!?]?"),
}


def describe_damage(code: str) -> str | None:
    """Return advice if a spreadsheet appears to have mangled this SKU."""
    for damage, pattern in _DAMAGES.items():
        if pattern.fullmatch(code):
            return Message(
                "the spreadsheet program {damage}. Format the column as text, enter the SKUs "
                "again, and save the file.",
                damage=damage,
            )
    return None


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
    if number is None:
        return text
    return number[1].lstrip("0") or "0"  # A spreadsheet turns `007` into `7` or `7.0`.


def is_total(code: str) -> bool:
    """Return whether this SKU cell is probably the label of a totals row.

    A report's last line would otherwise become an item that holds the sum of all the others.
    """
    text = code.casefold().strip(" :=")
    if text in TOTALS:
        return True
    return " " in text and text.partition(" ")[0].strip(":") in TOTALS  # As in `Total: north`.


# --- numbers ----------------------------------------------------------------------------------

_NUMBER = re.compile(
    r"(?P<sign>[+\-−(]?)\s*+(?P<body>[.,]?\d(?:\s*+[\d.,'’]){0,100}+)\s*+"
    r"(?:E(?P<exponent>[+-]?\d{1,3}))?\s*+(?P<after>[)\-−]?)\s*+(?P<unit>[^\W\d_][^\d\s]{0,15}\.?)?",
    re.IGNORECASE,
)
"""Matches a number as written in a cell.

The possessive quantifiers prevent slow backtracking on long runs of spaces.
"""
_MISTYPED_DIGITS = re.compile(r"[OoI]+\.?")
"""Matches letters that resemble digits, as in `3O`, and would otherwise pass for a unit."""
_PRICE = re.compile(r"[\s€$£]*+\d{1,6}(?:[.,' ]\d{3}){0,3}([.,])\d\d[\s€$£]*+")
_GROUPED = re.compile(r"\d*|(\d{1,3}\D)+\d{3}")
"""Matches digits with valid thousands separators, as in `1 250`, `1'250` and `1,25,000`."""
_OTHER_MARK = {".": ",", ",": "."}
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
        scaled = self.digits * int(10**power)
        divisor = int(10**self.places)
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
    numbers = [Decimal(part.digits).scaleb(-part.places) for part in parts]
    return f"={sum(numbers, Decimal()):f}"


def decimal_separator_of(body: str) -> str | None:
    """Return the decimal separator: `.` or `,`, empty if there is none, or None if ambiguous."""
    points = body.count(".")
    commas = body.count(",")
    if points and commas:
        return "." if body.rindex(".") > body.rindex(",") else ","
    if points + commas == 0:
        return ""
    mark = "." if points else ","
    if points + commas > 1:  # Only a thousands separator can repeat.
        return _OTHER_MARK[mark]
    before, _, after = body.partition(mark)
    could_be_thousands = len(after) == 3 and len(before) <= 3 and before not in ("", "0")
    return None if could_be_thousands else mark


class NumberFormat:
    """Infers the decimal separator from the numbers in a file."""

    def __init__(self, given: str | None) -> None:
        self.given = given
        self.expected: str | None = None
        """The layout's mark. A file that contradicts it makes `1,250` ambiguous again."""
        self.needs_own_mark = False
        """Whether `expected` is too uncertain to settle `1,250` in a file that shows no mark."""
        self.rests_on_prices = False
        """Whether only the prices have shown how to read a quantity."""
        self._quantity_marks: set[str] = set()
        self._price_marks: set[str] = set()

    def note(self, text: str) -> None:
        """Record the decimal separator used by a cell in the quantity column.

        One `2,5` shows how to read an ambiguous `1,250` elsewhere in the file.
        """
        found = _NUMBER.fullmatch(text.strip())
        mark = None if found is None else decimal_separator_of(found["body"])
        if mark:
            self._quantity_marks.add(mark)

    def note_prices(self, cells: Iterable[Any]) -> None:
        """Record the decimal separators of the prices that have two decimal places.

        A price such as `4,50` shows how to read `1,250` if no quantity does.
        """
        texts = {cell for cell in cells if type(cell) is str}
        self._price_marks.update([found[1] for found in map(_PRICE.fullmatch, texts) if found])

    @property
    def decimal(self) -> str | None:
        """The decimal separator, or None if it is unknown. Quantities outweigh prices."""
        if self.given:
            return self.given
        marks = self._quantity_marks or self._price_marks
        if not marks and self.needs_own_mark:
            return None
        if not self._quantity_marks and self.expected in marks:
            return self.expected  # Prices with both marks do not contradict the layout.
        if self.expected:
            marks = marks | {self.expected}
        return min(marks) if len(marks) == 1 else None

    @property
    def prices_mislead(self) -> bool:
        """Whether the prices have another decimal separator than the quantities.

        The prices in later files from this source are then no evidence for the quantities.
        """
        return bool(self.decimal and self._price_marks - {self.decimal})

    def read(self, text: str) -> ParsedNumber:
        """Parse a number. Raises InvalidQuantity if it is malformed, or asks if it is ambiguous."""
        if text[:1] == "=":  # See `exact`.
            whole, _, fraction = text[1:].partition(".")
            return ParsedNumber(int(whole + fraction), len(fraction))
        number = _NUMBER.fullmatch(text.strip())
        if number is None or _MISTYPED_DIGITS.fullmatch(number["unit"] or ""):
            raise _not_a_number(text)
        sign = _sign_of(number, text)
        whole = number["body"]
        fraction = ""
        if mark := self._mark_in(number, text):
            whole, _, fraction = whole.partition(mark)
        digits = re.sub(r"\D", "", whole) + fraction
        if not digits.isdecimal() or not _GROUPED.fullmatch(whole):
            raise _not_a_number(text)
        places = len(fraction) - int(number["exponent"] or 0)
        if places < 0:  # `1.2E+5` has lost its last digits.
            raise InvalidQuantity(
                Message(
                    "the spreadsheet program shortened the quantity to {text!r:.60}; widen the "
                    "column and save the file again",
                    text=text,
                )
            )
        unit = (number["unit"] or "").strip(".")
        if unit.casefold() in PIECES:
            unit = ""
        return ParsedNumber(sign * int(digits), places, unit)

    def _mark_in(self, number: re.Match[str], text: str) -> str:
        """Return the decimal mark for one number, or "". Asks if the whole file leaves it open."""
        if self.given:
            return self.given
        body = number["body"]
        mark = decimal_separator_of(body)
        if mark is not None:
            return mark
        if number["exponent"]:  # A mantissa has no thousands.
            return "." if "." in body else ","
        if not self.decimal:
            raise _ask_for_decimal(text, body)
        self.rests_on_prices = bool(self._price_marks) and not self._quantity_marks
        return self.decimal


def _sign_of(number: re.Match[str], text: str) -> int:
    """Return 1 or -1. Accounting programs write -2 as `(2)` or `2-`. Raises InvalidQuantity."""
    before = number["sign"]
    after = number["after"]
    if (before == "(") != (after == ")"):
        raise _not_a_number(text)
    return -1 if before in ("-", "−", "(") or after in ("-", "−") else 1


def _not_a_number(text: str) -> InvalidQuantity:
    return InvalidQuantity(Message("the quantity {text!r:.60} is not a number", text=text))


def _ask_for_decimal(text: str, body: str) -> UnclearQuantity:
    """Return the error that offers both readings of a number such as `1,250`."""
    mark = "." if "." in body else ","
    cause = Message(
        "the quantity {text!r:.60} could mean {whole} or a number with three decimal places",
        text=text,
        whole=body.replace(mark, ""),
    )
    answers = (
        answer(
            Message("read {mark!r} as a thousands separator", mark=mark), decimal=_OTHER_MARK[mark]
        ),
        answer(Message("read {mark!r} as the decimal mark", mark=mark), decimal=mark),
    )
    return UnclearQuantity.of(Question("decimal", "", cause, answers))
