"""Decide from its statuses what each line of an order means.

A line can have a status in several columns, and an empty cell can stand for the status of the
order. Lines are judged after the whole file has been read, so their sequence does not matter.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cached_property, lru_cache
from typing import Any, Literal, NamedTuple, TypeAlias

from distinv.errors import InvalidRequest
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_blank
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.files.words import NO, YES, flag_key, is_cancellation, scope_of, status_key
from distinv.layout import Meaning
from distinv.model import Question, StatusCount, StatusMeaning

STATUSES_MAX = 1_000
"""Maximum number of different statuses in a file."""

Role: TypeAlias = Literal["sold", "skip", "cancelled", "returned", "return", "void", "charge"]
"""A `cancelled` or `returned` line is no longer sold. A `return` line reports goods coming back,
and a `void` line is a return that did not take place.
"""
Place: TypeAlias = Literal["line", "continuation", "header"]
"""A continuation has no reference of its own, and a header has neither a SKU nor a quantity."""

_DATE = re.compile(
    r"(?=.*[1-9])(\d{1,4}[-./]\d\d?[-./]\d{1,4}([ T,].*)?|\d{5,}(\.\d+)?"
    r"|(\d\d?\W+[^\W\d]+|[^\W\d]{3,9}\W+\d\d?)\W+20\d\d\b.*)"
)
"""Matches a date in digits, as a spreadsheet's serial number, or with the name of a month."""
_NO_DATE = re.compile(r"0[-0:. ]*")
_YES, _NO = YES | {"y", "j", "x", "t", "1.0"}, NO | {"n", "f", "0.0", "nee", "não", "nie", "nej"}
_ANSWERS: dict[str, Meaning] = {
    "sold": "sold",
    "skip": "skip",
    "cancel": "cancelled",
    "return": "return",
}
_REPORTED: dict[str | None, Any] = {meaning: word for word, meaning in _ANSWERS.items()}
_REPORTED |= {"returned": "return", "void": "skip", "charge": "skip"}


class _Cell(NamedTuple):
    heading: str
    text: str
    """The status. Every date is replaced by "date", so that there are few different cells."""
    is_cancellation: bool


class _Line(NamedTuple):
    """Everything about a line that bears on its role."""

    cells: tuple[_Cell, ...]
    place: Place
    is_negative: bool
    counts_returns: bool
    """Whether the line states how many of its units came back."""


class Status(NamedTuple):
    name: str
    """The key that selects this status in the `statuses` option."""
    meaning: Meaning | None
    is_answered: bool = False
    is_state: bool = False
    """Whether an unknown word stands among the states of orders, and not among types of lines."""
    column: str = ""
    is_total: bool = False
    """Whether the status takes back the whole line, whatever its returned quantity says."""


class Verdict(NamedTuple):
    role: Role | None
    """The role of the line, or None if the user must explain `cause`."""
    cause: Status
    statuses: tuple[Status, ...]
    line: _Line

    @property
    def is_returned_sale(self) -> bool:
        """Whether a line that the user calls a return is the sale itself."""
        has_units = self.line.is_negative or self.line.counts_returns
        return self.role == "return" and not has_units and any(at.is_state for at in self.statuses)


class OrderStatuses:
    """Collects the statuses of all lines, and then judges each line."""

    def __init__(self, table: Table) -> None:
        """Raise InvalidRequest if the `statuses` option is invalid."""
        self._answers: dict[str, Meaning] = {}
        for name, word in (table.options.statuses or {}).items():
            if word not in _ANSWERS:
                raise InvalidRequest(
                    f"the order status {name!r:.60} must mean one of {', '.join(_ANSWERS)}, not "
                    f"{word!r:.60}"
                )
            self._answers[name.strip().casefold()] = _ANSWERS[word]
        self._is_system, self._meaning_of = table.layout.grouped, table.meaning_of
        self._numbers: dict[_Line, int] = {}
        self._lines: list[_Line] = []
        self._headings: dict[str, set[str]] = {}
        """The columns in which each status occurs."""
        self._orders: dict[str, tuple[int, ...]] = {}
        """For each order, the sorted numbers that `add` gave its lines, each at most twice."""
        self._verdicts: dict[tuple[tuple[int, ...], int], Verdict] = {}
        self.uses: Counter[Verdict] = Counter()
        """The number of lines with each verdict, for the report."""

    def add(self, reference: str, values: Mapping[str, Any], place: Place, negative: bool) -> int:
        """Record a line, and return a number that it shares with all lines of the same statuses."""
        counts_returns = "returned_quantity" in values and not is_blank(values["returned_quantity"])
        cells = [
            _cell(heading, str(value).strip()[:100], role)
            for role in ("status", "cancelled")
            for heading, value in values.get(role, {}).items()
        ]
        line = _Line(tuple(filter(None, cells)), place, negative, counts_returns)
        if line not in self._numbers:
            self._numbers[line] = len(self._lines)
            self._lines.append(line)
            for cell in line.cells:
                self._headings.setdefault(cell.text.casefold(), set()).add(cell.heading)
                if len(self._headings) > STATUSES_MAX:
                    raise InvalidRequest(
                        f"the file has more than {STATUSES_MAX:,} different statuses; check "
                        f"whether column {cell.heading!r:.60} really holds statuses"
                    )
        number, known = self._numbers[line], self._orders.get(reference, ())
        if known.count(number) < 2 and len(known) < STATUSES_MAX:
            self._orders[reference] = tuple(sorted([*known, number]))
        return number

    def judge(self, row: ImportRow) -> Verdict:
        key = self._orders[row.about.reference], row.status
        if (verdict := self._verdicts.get(key)) is None:
            line, order = self._lines[row.status], [self._lines[each] for each in key[0]]
            statuses = [*map(self._status_of, line.cells), *self._inherited(line, order)]
            is_typed = any(each.meaning in ("return", "refund") for each in statuses)
            if is_typed or line.is_negative:
                statuses = [self._on_return(each, line, is_typed=is_typed) for each in statuses]
            verdict = self._verdicts[key] = _verdict(tuple(dict.fromkeys(statuses)), line)
        return verdict

    def stage_of(self, verdict: Verdict) -> tuple[str, ...]:
        """Return the statuses that would tell a line from its repetition in a log of changes."""
        # The exports of known systems are not logs, but several of them may have been joined.
        found = [
            at for at in verdict.statuses if not self._is_system or scope_of(at.column) != "line"
        ]
        return tuple(sorted([each.name for each in found]))

    def counts(self) -> tuple[StatusCount, ...]:
        """Return the statuses of the judged lines, the most frequent first."""
        lines: Counter[tuple[str, StatusMeaning | None]] = Counter()
        for verdict, count in self.uses.items():
            for each in verdict.statuses:
                # A status that decides nothing by itself is listed with the line's treatment.
                own = _REPORTED.get(each.meaning)
                lines[each.name, own or _REPORTED.get(verdict.role)] += count
        ranked = sorted(lines.items(), key=lambda each: (-each[1], each[0][0], each[0][1] or ""))
        return tuple([StatusCount(name, count, meaning) for (name, meaning), count in ranked])

    def _status_of(self, cell: _Cell) -> Status:
        word, meaning = cell.text.casefold(), self._meaning_of(status_key(cell.text))
        is_flag = word in _YES or word in _NO or word == "date"
        if is_flag:
            meaning = (
                "cancelled" if cell.is_cancellation else self._meaning_of(flag_key(cell.heading))
            )
            if word in _NO and meaning is not None:
                meaning = "open" if meaning in ("sold", "neutral") else "neutral"
        full_name = f"{cell.heading}: {cell.text}"
        name = full_name if is_flag or len(self._headings.get(word, "..")) > 1 else cell.text
        given = self._answers.get(full_name.casefold()) or self._answers.get(word)
        is_unsold = meaning == "cancelled" and not is_cancellation(cell.text)
        if given == "return" and (is_unsold or meaning in ("returned", "refunded")):
            given = "returned"
        is_state = given == "return" and meaning is None and self._holds_states(cell.heading)
        return Status(name, given or meaning, given is not None, is_state, cell.heading, is_unsold)

    def _on_return(self, status: Status, line: _Line, *, is_typed: bool) -> Status:
        """Return what a status means on a line that is negative or has the type of a return.

        "Cancelled" can mean that the line cancels a sale, or that the return itself is cancelled.
        Such a status gets a name of its own, so that an answer does not affect the sales.
        """
        if status.meaning != "cancelled" and (status.meaning != "skip" or status.is_answered):
            return status
        name = f"{status.name} ({'negative' if line.is_negative else 'return'})"
        meaning: Meaning = "cancelled"
        if given := self._answers.get(name.casefold()):
            meaning = "skip" if given == "cancelled" else given
        elif status.meaning == "skip" or (is_typed and scope_of(status.column) != "order"):
            meaning = "skip"
        elif is_cancellation(status.name) and not is_typed:
            name, meaning = status.name, "return"
        return Status(name, meaning, given == "skip", column=status.column)

    def _holds_states(self, heading: str) -> bool:
        words = [word for word, where in self._headings.items() if heading in where]
        found = {self._meaning_of(status_key(word)) for word in words}
        return "sold" in found and found.isdisjoint(("neutral", "return", "refund"))

    def _inherited(self, line: _Line, order: list[_Line]) -> Iterable[Status]:
        """Yield the statuses for which the empty cells of a line stand."""
        filled = {cell.heading for cell in line.cells}
        columns: dict[str, dict[Status, bool]] = {}
        for other in order:
            for cell in other.cells:
                if cell.heading in filled or scope_of(cell.heading) == "line":
                    continue
                if (status := self._status_of(cell)).meaning != "charge":
                    found = columns.setdefault(cell.heading, {})
                    is_of_order = other.place == "header" or cell.text == "date"
                    found[status] = found.get(status, False) or is_of_order
        for heading, found in sorted(columns.items()):
            meanings = {status.meaning for status in found}
            is_of_order = (
                self._is_system
                or line.place == "continuation"
                or any(found.values())
                or scope_of(heading) == "order"
                or heading in self._columns_filled_once
            )
            is_harmless = meanings <= {"sold", "neutral", "open", None} or (
                line.is_negative and "skip" not in meanings
            )
            if is_harmless or (is_of_order and len(meanings) == 1):
                yield from sorted(found, key=lambda status: status.name)
            else:
                yield self._status_of(_Cell(heading, "(empty)", False))

    @cached_property
    def _columns_filled_once(self) -> set[str]:
        """The columns that are filled in one line per order, even for sold orders."""
        once, twice = set(), set()
        for order in set(self._orders.values()):
            cells = [cell for number in order for cell in self._lines[number].cells]
            filled = Counter([cell.heading for cell in cells])
            for cell in cells if len(order) > 1 else ():
                if filled[cell.heading] > 1:
                    twice.add(cell.heading)
                elif self._status_of(cell).meaning in ("sold", "neutral"):
                    once.add(cell.heading)
        return once - twice


@lru_cache(STATUSES_MAX)
def _cell(heading: str, text: str, role: str) -> _Cell | None:
    # JSON can contain lone surrogates, which no report could print.
    text = text.encode(errors="backslashreplace").decode()
    text = "date" if _DATE.fullmatch(text) else "0" if _NO_DATE.fullmatch(text) else text
    return None if is_blank(text) else _Cell(heading, text, role == "cancelled")


def _verdict(statuses: tuple[Status, ...], line: _Line) -> Verdict:
    first = {each.meaning: each for each in reversed(statuses)}
    is_return = line.is_negative or "return" in first or "refund" in first
    roles: dict[Meaning | None, Role | None]
    """The role that each meaning gives this line. The first meaning that occurs decides."""
    if is_return:
        # A negative quantity or a returned one shows that a refund was for goods that came back.
        came_back = line.is_negative or line.counts_returns or {"return", "returned"} & first.keys()
        roles = {"charge": "charge", "skip": "void", "cancelled": None, None: None}
        roles |= {} if came_back else {"refund": None}
        roles |= {} if "sold" in first else {"open": None}
    else:
        roles = {"charge": "charge", "cancelled": "cancelled", "skip": "skip", None: None}
        if not line.counts_returns or any(
            at.meaning == "returned" and at.is_total for at in statuses
        ):
            roles |= {"returned": "returned", "refunded": None}
        roles |= {"sold": "sold"}
        roles |= {} if {"returned", "refunded"} & first.keys() else {"open": None}
    for meaning, role in roles.items():
        if meaning in first:
            return Verdict(role, first[meaning], statuses, line)
    return Verdict("return" if is_return else "sold", Status("", "neutral"), statuses, line)


def status_question(status: Status, text: str, **labels: str) -> Question:
    """Return a question about a status. `labels` has the label of each possible meaning."""
    answers = [answer(label, statuses={status.name: meaning}) for meaning, label in labels.items()]
    return Question("status", status.name, text, tuple(answers))


def doubt_about(status: Status) -> Question:
    name = status.name
    if status.meaning == "refund":
        text = f"the line type {name!r} does not say whether the goods came back"
        labels = {"skip": "leave the stock as it is", "return": "put the goods back into stock"}
    elif status.meaning == "cancelled":
        text = (
            f"cannot tell from the status {name!r} whether the line cancels a sale, or is a return "
            "that was cancelled"
        )
        labels = {"cancel": "ignore such returns", "return": "put the goods back into stock"}
    elif status.meaning == "refunded" and re.match("partial|teil", name.casefold()):
        text = (
            f"the status {name!r} does not say which goods came back, if any; a column with the "
            "returned quantity would"
        )
        labels = {"sold": "treat all the goods as sold"}
    elif status.meaning == "refunded":
        text = (
            f"cannot tell from the status {name!r} whether this order was a sale, or whether the "
            "goods came back"
        )
        labels = {"sold": "treat the goods as sold", "return": "treat the goods as returned"}
    else:
        text = f"cannot tell from the status {name!r} whether this order was a sale"
        labels = {"skip": "leave such lines out", "sold": "treat them as sold"}
        if status.meaning is None:
            labels |= {"cancel": "treat them as cancelled", "return": "treat them as returns"}
    return status_question(status, text, **labels)
