"""Numbers and codes as people and spreadsheets write them.

What is certain is read; what may mean two things is refused with both. `1,250` is such a number
until another of its column shows which mark stands before the decimals.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

import msgspec

from distinv.errors import InvalidQuantity
from distinv.files.words import MONTHS, PIECES, TOTALS

# --- text -------------------------------------------------------------------------------------

_EDGE = "\ufeff\u200b\u200e\u2060"
_FORMULA = re.compile(r'="((?:[^"]++|"")*+)"')
_AS_TEXT = re.compile(r"'[\d=+\-@.]")


def clean(text: str, *, is_code: bool = True) -> str:
    """A text without what is around it: spaces, `="…"`, and the ' that keeps a code text."""
    text = text.strip()
    if not text or (text[0] not in "='" and text.isascii()):
        return text
    text = text.strip(_EDGE).strip()
    formula = _FORMULA.fullmatch(text)
    if formula is not None:
        return formula[1].replace('""', '"')
    return text[1:] if is_code and _AS_TEXT.match(text) else text


NOTHING = frozenset(
    (
        *("", "-", "--", "–", "—", "?", "n/a", "#n/a", "n.a.", "na", "nan", "null", "none", r"\n"),
        "not stocked",
    )
)
"""Cells without a value, in small letters."""


def is_nothing(value: Any) -> bool:
    if isinstance(value, str):
        return clean(value).casefold() in NOTHING
    return value is None or value != value  # that is how a missing number is passed on


# --- codes ------------------------------------------------------------------------------------

_MONTHS = "|".join(sorted({*MONTHS, *map(str.capitalize, MONTHS)}, key=len, reverse=True))
_SHORTENED = re.compile(r"\d([.,]\d+)?E\+\d+", re.IGNORECASE)
_DATE = re.compile(
    rf"\d{{1,2}}[. \-/]+({_MONTHS})\.?([. \-/]+\d\d(\d\d)?)?|({_MONTHS})\.?[. \-/]+\d\d(\d\d)?"
    r"|\d{4}-\d\d-\d\d( 00:00:00)?|\d{1,2}\.(0?\d|1[012])\.(\d\d){1,2}"
    r"|(\d{1,2}/(0?\d|1[012])|(0?\d|1[012])/\d{1,2})/(\d\d){1,2}"
)
"""Months as spreadsheets write them: `SET-100` is a code."""


_NUMBERED = re.compile(r"\d{5,}\.0")
_ERROR = re.compile(r"#[A-Z/0]+[!?]?")


def damage_of(code: str) -> str:
    """What a spreadsheet has made of a code, and what to do; empty when it looks like one."""
    if _SHORTENED.fullmatch(code):
        damage = "has shortened this code"
    elif _DATE.fullmatch(code):
        damage = "has made a date of this code"
    elif _NUMBERED.fullmatch(code):
        damage = "has made a number of this code"
    elif _ERROR.fullmatch(code):
        damage = "has written an error in the place of this code"
    else:
        return ""
    return (
        f"a spreadsheet {damage}: format the column as text there, put in the codes anew, and save "
        "it again."
    )


_ZEROS = re.compile(r"(\d+)(\.0+)?")
_DASHES = str.maketrans("‐‑‒–—−", "------")


def folded(code: str) -> str:
    """Equal for codes and names that people take for one another."""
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
    """Whether a row with this for a code is probably what stands under a list."""
    words = code.casefold().strip(" :=").split(" ")
    return " ".join(words) in TOTALS or (len(words) > 1 and words[0].strip(":") in TOTALS)


# --- numbers ----------------------------------------------------------------------------------

_NUMBER = re.compile(
    r"(?P<sign>[+\-−(]?)\s*+(?P<body>[.,]?\d(?:\s*+[\d.,'’]){0,100}+)\s*+"
    r"(?:E(?P<exponent>[+-]?\d{1,3}))?\s*+(?P<after>[)\-−]?)\s*+(?P<unit>[^\W\d_][^\d\s]{0,15}\.?)?",
    re.IGNORECASE,
)
"""The possessive quantifiers keep matching linear: three parts could share one run of blanks."""
_PRICE = re.compile(r"\d{1,6}([.,])\d\d")


class Written(msgspec.Struct, frozen=True):
    """A number as it was written: `1.25 kg` is 125, 2 and `kg`."""

    digits: int
    places: int
    unit: str = ""

    @property
    def is_whole(self) -> bool:
        return not self.digits % int(10**self.places)

    def times(self, power: int) -> int | None:
        """It times 10**power, if that is a whole number."""
        digits, rest = divmod(self.digits * 10**power, 10**self.places)
        return None if rest else digits


def exact(number: float) -> str:
    """A number that was no text, as one: there is no doubt about its marks."""
    return f"={Decimal(repr(number)):f}"


def total_of(parts: Sequence[Written]) -> str:
    """Their sum, as `exact` writes it, in the unit of the first."""
    numbers = [Decimal(part.digits).scaleb(-part.places) for part in parts]
    units = {part.unit for part in parts}
    if len(units) > 1:
        raise InvalidQuantity(f"{' and '.join(sorted(units))!r:.60} cannot be added up.")
    return f"={sum(numbers, Decimal()):f}"


def mark_of(body: str) -> str | None:
    """The mark before the decimals of a number: `.` or `,`; none; or None: it may be either."""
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


class Marks:
    """What the numbers of a file show about the mark before their decimals."""

    def __init__(self, given: str | None) -> None:
        self.given = given
        self._seen: set[str] = set()
        self._elsewhere: set[str] = set()

    def note(self, text: str) -> None:
        """A cell of the column itself."""
        found = _NUMBER.fullmatch(text.strip())
        mark = None if found is None else mark_of(found["body"])
        if mark:
            self._seen.add(mark)

    def note_price(self, text: str) -> None:
        """A cell of another one: what has two decimals is a price, and no size, shelf or date."""
        found = _PRICE.fullmatch(text.strip())
        if found is not None:
            self._elsewhere.add(found[1])

    @property
    def decimal(self) -> str:
        """Empty when it is not known."""
        for marks in (self._seen, self._elsewhere):
            if len(marks) == 1:
                (mark,) = marks
                return self.given or mark
            if marks:
                break
        return self.given or ""

    def read(self, text: str) -> Written:
        """Raises InvalidQuantity, with what to do."""
        if text[:1] == "=":  # see `exact`
            whole, _, part = text[1:].partition(".")
            return Written(int(whole + part), len(part))
        found = _NUMBER.fullmatch(text.strip())
        if found is None:
            raise InvalidQuantity(f"{text!r:.60} is not a number.")
        body, unit = found["body"], (found["unit"] or "").strip(".")
        mark = mark_of(body)
        if mark is None or self.given:
            mark = self.decimal
            if not mark:
                at = max(body.rfind("."), body.rfind(","))
                raise InvalidQuantity(
                    f"{text!r:.60} may be {body[:at]}{body[at + 1 :]}, or {body[:at]} and "
                    f"{body[at + 1 :]} thousandths: say which mark stands before decimals, "
                    "decimal='.' or decimal=',' (--decimal)."
                )
        whole, _, part = body.partition(mark) if mark else (body, "", "")
        digits = _without_groups(whole, text) + part
        if not digits.isdecimal():
            raise InvalidQuantity(f"{text!r:.60} is not a number.")
        exponent = int(found["exponent"] or 0)
        if exponent > len(part):
            raise InvalidQuantity(
                f"{text!r:.60} was shortened by a spreadsheet: make the column wider there, and "
                "save it again."
            )
        negative = found["sign"] in ("-", "−", "(") or found["after"] in ("-", "−")
        if (found["sign"] == "(") != (found["after"] == ")"):
            raise InvalidQuantity(f"{text!r:.60} is not a number.")
        value = -int(digits) if negative else int(digits)
        return Written(value, len(part) - exponent, "" if unit.casefold() in PIECES else unit)


def _without_groups(whole: str, text: str) -> str:
    """`1 250`, `1'250`, `1.250` and `1,25,000` without what is between their groups."""
    groups = re.split(r"[.,'’\s]", whole)
    if len(groups) > 1 and (
        len(groups[-1]) != 3 or not all(1 <= len(each) <= 3 for each in groups)
    ):
        raise InvalidQuantity(f"{text!r:.60} is not a number.")
    return "".join(groups)
