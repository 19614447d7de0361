"""Decide from its statuses what each line of an order means.

A line can have a status in several columns, and an empty cell can stand for the status of the
order. Lines are judged after the whole file has been read, so their sequence does not matter.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cached_property, lru_cache
from typing import Any

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.booking.orders.reading.line_roles import (
    ANY_DATE,
    LineFacts,
    Place,
    Status,
    StatusCell,
    Verdict,
    verdict_of,
)
from distinv.files.booking.orders.reading.removed_lines import RemovedLines
from distinv.files.booking.orders.reading.shipping_statuses import (
    is_about_payment,
    is_about_shipping,
)
from distinv.files.formats.cell_formats import is_blank
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.files.words import YES, flag_key, is_cancellation, scope_of, status_key, words_for
from distinv.layout import Meaning
from distinv.model import StatusCount, StatusMeaning

STATUSES_MAX = 1_000
"""Maximum number of different statuses in a file."""


_DATE = re.compile(
    r"(?=.*[1-9])(\d{1,4}[-./]\d\d?[-./]\d{1,4}([ T,].*)?|\d{5,}(\.\d+)?"
    r"|(\d\d?\W+[^\W\d]+|[^\W\d]{3,9}\W+\d\d?)\W+20\d\d\b.*)"
)
"""Matches a date in digits, as a spreadsheet's serial number, or with the name of a month."""
_NO_DATE = re.compile(r"0[-0:. ]*")
"""Matches a placeholder such as `0000-00-00`."""
_YES = YES | {"y", "j", "x", "t", "1.0"}
_NO = words_for("cell_no").exact | {"f", "0.0"}
_ANSWERS: dict[str, Meaning] = {
    "sold": "sold",
    "waiting": "sold",
    "shipped": "sold",
    "skip": "skip",
    "cancel": "cancelled",
    "return": "return",
}
"""The meaning of each value of the `statuses` option."""
_REPORTED: dict[str | None, StatusMeaning] = {
    "sold": "sold",
    "skip": "skip",
    "void": "skip",
    "charge": "skip",
    "cancelled": "cancel",
    "return": "return",
    "returned": "return",
}
"""The report's word for each meaning or role that decides what is booked."""


class OrderStatuses:
    """Collects the statuses of all lines, and then judges each line."""

    def __init__(self, table: Table) -> None:
        """Raise InvalidRequest if the `statuses` option is invalid."""
        self._answers: dict[str, Meaning] = {}
        self._words: dict[str, str] = {}
        """The same answers as the user has worded them."""
        for name, word in (table.options.statuses or {}).items():
            if word not in _ANSWERS:
                text = Message(
                    "the order status {name!r:.60} must mean one of {choices}, not {word!r:.60}",
                    name=name,
                    choices=", ".join(_ANSWERS),
                    word=word,
                )
                raise InvalidRequest(text)
            self._answers[name.strip().casefold()] = _ANSWERS[word]
            self._words[name.strip().casefold()] = word
        self._may_wait = bool(table.heading_for("reference") or not table.options.unnumbered_sales)
        self._is_system = table.layout.grouped
        """Whether the file is from a known system, which states an order's status only once."""
        self._meaning_of = table.meaning_of
        self._lines: list[LineFacts] = []
        """The distinct lines. A spooled row holds only its index in this list."""
        self._numbers: dict[LineFacts, int] = {}
        """The index of each of them."""
        self._headings: dict[str, set[str]] = {}
        """The columns in which each status occurs."""
        self._orders: dict[str, tuple[int, ...]] = {}
        """For each order, the sorted numbers that `add` gave its lines, each at most twice."""
        self._verdicts: dict[tuple[tuple[int, ...], int], Verdict] = {}
        self.removed = RemovedLines(table)
        self._removals: dict[tuple[tuple[int, ...], int], Verdict] = {}
        """The verdicts that replace those in `_verdicts`, unless a line needs no shipping."""
        self.uses: Counter[Verdict] = Counter()
        """The number of lines with each verdict, for the report."""
        self.waiting: Counter[Verdict] = Counter()
        """The number of those lines whose goods have not left yet."""

    def add(self, reference: str, values: Mapping[str, Any], place: Place, negative: bool) -> int:
        """Record a line, and return a number that it shares with all lines of the same statuses."""
        counts_returns = "returned_quantity" in values and not is_blank(values["returned_quantity"])
        cells = []
        for role in ("status", "cancelled"):
            if role not in values:
                continue
            for heading, value in values[role].items():
                if cell := _cell(heading, str(value).strip()[:100], role):
                    cells.append(cell)
        line = LineFacts(tuple(cells), place, negative, counts_returns)
        number = self._numbers.get(line)
        if number is None:
            number = len(self._lines)
            self._register(line)
        known = self._orders.get(reference, ())
        # Two copies are enough to show that a status is repeated within the order.
        if known.count(number) < 2 and len(known) < STATUSES_MAX:
            self._orders[reference] = tuple(sorted([*known, number]))
        return number

    def add_name(self, reference: str, other_reference: str) -> None:
        """Let `judge` find an order's statuses after its rows have got another reference."""
        self._orders[other_reference] = self._orders[reference]

    def _register(self, line: LineFacts) -> None:
        """Number a new kind of line. Raises InvalidRequest if a column seems to hold free text."""
        self._numbers[line] = len(self._lines)
        self._lines.append(line)
        for cell in line.cells:
            self._headings.setdefault(cell.text.casefold(), set()).add(cell.heading)
            if len(self._headings) > STATUSES_MAX:
                text = Message(
                    "the file has more than {limit:,} different statuses; check whether column "
                    "{heading!r:.60} really holds statuses",
                    limit=STATUSES_MAX,
                    heading=cell.heading,
                )
                raise InvalidRequest(text)

    def judge(self, row: ImportRow) -> Verdict:
        """Return a row's verdict, which is cached because most orders have the same statuses."""
        numbers = self._orders[row.about.reference]
        key = numbers, row.status
        verdict = self._verdicts.get(key)
        if verdict is None:
            order = [self._lines[number] for number in numbers]
            verdict = self._judge_line(self._lines[row.status], order)
            self._verdicts[key] = verdict
            if removal := self._as_removed(verdict, order):
                self._removals[key] = removal
        # Whether a line needs shipping is not among its statuses, so the cache cannot decide it. A
        # line that needs none can stay "pending" although it is sold.
        if key not in self._removals or self.removed.needs_no_shipping(row.line):
            return verdict
        if self.removed.needs_shipping(row.line):
            return self._removals[key]
        return self._as_unclear(self._removals[key])

    def _as_unclear(self, removal: Verdict) -> Verdict:
        """Ask about a line that was removed unless it needs no shipping, which the file omits."""
        if not removal.is_removed:
            return removal  # The user has turned the rule off.
        statuses = []
        for status in removal.statuses:
            if status.is_removal:
                name = f"{status.key} (unclear)"
                status = status._replace(name=name, meaning=self._answers.get(name))
            statuses.append(status)
        return verdict_of(tuple(statuses), removal.line)

    def _as_removed(self, verdict: Verdict, order: list[LineFacts]) -> Verdict | None:
        """Return a verdict that cancels the line, if its statuses show that it was removed."""
        # A line that was never sold, or that is a return, has no sale to cancel.
        if verdict.role == "skip" or verdict.line.is_negative:
            return None
        of_order = [self._status_of(cell) for line in order for cell in line.cells]
        sign = self.removed.sign_among(verdict.statuses, of_order)
        if sign is None:
            return None
        # The status gets a name of its own, since an answer about "pending" means unshipped lines.
        name = f"{sign.key} (removed)"
        meaning = self._answers.get(name, "cancelled")
        removal = sign._replace(name=name, meaning=meaning, is_answered=True, is_removal=True)
        statuses = [removal if status == sign else status for status in verdict.statuses]
        return verdict_of(tuple(statuses), verdict.line)

    def is_cancelled_after_shipping(self, row: ImportRow) -> bool:
        """Return whether a cancelled row still has a status that says that its goods have left."""
        verdict = self.judge(row)
        if verdict.is_voided and not self._is_system:
            return False  # A till also calls a receipt "completed" if it was a typing error.
        return verdict.role == "cancelled" and verdict.is_shipped

    def is_cancelled_line(self, row: ImportRow) -> bool:
        """Return whether a status cancels a row, unlike a void or a column of cancelled units."""
        verdict = self.judge(row)
        if verdict.is_refunded and not row.column:
            return True  # See `refunds`.
        return verdict.role == "cancelled" and not verdict.is_voided

    def _judge_line(self, line: LineFacts, order: list[LineFacts]) -> Verdict:
        """Judge a line by its own statuses, and by those that it inherits from its order."""
        statuses = [self._status_of(cell) for cell in line.cells]
        statuses += self._inherited(line, order)
        if not self._is_system and any(map(_is_live_order, statuses)):
            statuses = list(map(_unknown_if_cancelled_delivery, statuses))
        has_return_type = any(status.meaning in ("return", "refund") for status in statuses)
        if has_return_type or line.is_negative:
            statuses = [self._on_return(status, line, has_return_type) for status in statuses]
        elif self._may_wait:
            statuses = list(map(_sold_if_waiting, statuses))
        return verdict_of(tuple(dict.fromkeys(statuses)), line)

    def stage_of(self, verdict: Verdict) -> tuple[str, ...]:
        """Return the statuses that would tell a line from its repetition in a log of changes."""
        statuses = list(verdict.statuses)
        if self._is_system:
            # Such an export is not a log, so lines with different statuses are different goods.
            # Several exports may have been joined, though, which shows in the order's status.
            statuses = [status for status in statuses if scope_of(status.column) != "line"]
        return tuple(sorted([status.name for status in statuses]))

    def of_file(self) -> list[Status]:
        """Return the different statuses of the file's lines."""
        cells = dict.fromkeys([cell for line in self._lines for cell in line.cells])
        return [self._status_of(cell) for cell in cells]

    def counts(self) -> tuple[StatusCount, ...]:
        """Return the statuses of the judged lines for the report, the most frequent first."""
        lines: Counter[tuple[str, StatusMeaning | None]] = Counter()
        for verdict, count in self.uses.items():
            waiting = min(count, self.waiting[verdict])
            for status in verdict.statuses:
                # A status that decides nothing on its own is listed with the line's treatment.
                meaning = _REPORTED.get(status.meaning) or _REPORTED.get(verdict.role)
                lines[status.name, meaning] += count - waiting
                lines[status.name, "waiting"] += waiting
        lines = +lines  # This drops the counts of 0.
        counts = [StatusCount(name, count, meaning) for (name, meaning), count in lines.items()]
        counts.sort(key=lambda count: (-count.lines, count.status, count.meaning or ""))
        return tuple(counts)

    def _status_of(self, cell: StatusCell) -> Status:
        """Return a cell's status. The user's answer takes precedence over the usual meaning."""
        word = cell.text.casefold()
        key = status_key(cell.text)
        meaning = self._meaning_of(key)
        # A yes, a no or a date means nothing by itself, so its heading decides, as in "Paid: yes".
        is_flag = word in _YES or word in _NO or word == ANY_DATE
        if is_flag:
            key = flag_key(cell.heading)
            if word in _NO:
                key = "unshipped" if key in words_for("status_picked").keys else ""
            meaning = self._meaning_of_flag(cell)
        full_name = f"{cell.heading}: {cell.text}"
        # The word alone is a clear name only if it occurs in exactly one column.
        is_clear = not is_flag and len(self._headings.get(word, ())) == 1
        if meaning == "skip" and is_about_shipping(cell.heading):
            meaning = None  # Unlike a failed payment, a failed delivery may have been a sale.
            is_clear = False  # The answer must not apply to failed payments.
        answered = self._answers.get(full_name.casefold()) or self._answers.get(word)
        # "Cancelled" is the state of a sale, whereas "cancellation" is a type of line.
        is_unsold = meaning == "cancelled" and not is_cancellation(cell.text)
        if answered == "return" and (is_unsold or meaning in ("returned", "refunded")):
            answered = "returned"  # The line is the sale itself, and not a separate return.
        return Status(
            name=cell.text if is_clear else full_name,
            meaning=answered or meaning,
            is_answered=answered is not None,
            is_state=answered == "return" and meaning is None and self._holds_states(cell.heading),
            column=cell.heading,
            is_total=is_unsold,
            key=key,
            answer=self._words.get(full_name.casefold()) or self._words.get(word, ""),
        )

    def _meaning_of_flag(self, cell: StatusCell) -> Meaning | None:
        """Return the meaning of a yes, a no or a date, which comes from a heading like "Paid"."""
        meaning: Meaning | None = "cancelled"
        if not cell.is_cancellation:
            meaning = self._meaning_of(flag_key(cell.heading))
        if meaning is None or cell.text.casefold() not in _NO:
            return meaning
        # "Not paid" leaves the order open, whereas "not cancelled" says nothing.
        return "open" if meaning in ("sold", "neutral") else "neutral"

    def _on_return(self, status: Status, line: LineFacts, has_return_type: bool) -> Status:
        """Return what a status means on a line that is negative or has the type of a return.

        "Cancelled" can mean that the line cancels a sale, or that the return itself is cancelled.
        Such a status gets a name of its own, so that an answer does not affect the sales.
        """
        # Only "cancelled" and words such as "failed" change their meaning on a return. A `skip`
        # that the user has chosen already says what to do.
        has_failed = status.meaning == "skip" and not status.is_answered
        if status.meaning != "cancelled" and not has_failed:
            return status
        column = status.column
        name = f"{status.name} ({'negative' if line.is_negative else 'return'})"
        answered = self._answers.get(name.casefold())
        if answered == "cancelled":
            # This is not marked as answered, so the import still asks if the return was booked.
            return Status(name, "skip", column=column)
        if answered:
            return Status(name, answered, is_answered=answered == "skip", column=column)
        if has_failed or (has_return_type and scope_of(column) != "order"):
            return Status(name, "skip", column=column)  # The return did not take place.
        if is_cancellation(status.name) and not has_return_type:
            return Status(status.name, "return", column=column)  # The line cancels a sale.
        return Status(name, "cancelled", column=column)  # The user will be asked.

    def _holds_states(self, heading: str) -> bool:
        """Return whether a column has states, such as "paid", and no line types, such as "sale".

        Among states, the answer "return" means that this sale came back. Among types, it means a
        separate line that adds stock.
        """
        words = [word for word, where in self._headings.items() if heading in where]
        found = {self._meaning_of(status_key(word)) for word in words}
        return "sold" in found and found.isdisjoint(("neutral", "return", "refund"))

    def _inherited(self, line: LineFacts, order: list[LineFacts]) -> Iterable[Status]:
        """Yield the statuses that a line's empty cells take from the other lines of its order.

        Many shops write "cancelled" only in an order's first line, and its other lines must not be
        sold.
        """
        filled = {cell.heading for cell in line.cells}
        candidates: dict[str, dict[Status, None]] = {}
        stated_for_order = set()
        for other in order:
            for cell in other.cells:
                # Only an empty cell inherits. A column such as "Line status" never does, because it
                # says nothing about the other lines.
                if cell.heading in filled or scope_of(cell.heading) == "line":
                    continue
                status = self._status_of(cell)
                if status.meaning == "charge":
                    continue  # A type such as "shipping" describes only its own line.
                candidates.setdefault(cell.heading, {})[status] = None
                # Two kinds of status count for the whole order: one in a header line, which has no
                # goods of its own, and a date, as under "Cancelled at".
                if other.place == "header" or cell.text == ANY_DATE:
                    stated_for_order.add(cell.heading)
        for heading, statuses in sorted(candidates.items()):
            meanings = {status.meaning for status in statuses}
            is_of_order = heading in stated_for_order or self._describes_order(heading, line)
            # A status such as "paid" is safe to inherit, because a wrong guess at worst causes a
            # question. "Cancelled" would drop a sale without asking, so it must describe the whole
            # order, and the other lines must agree on it.
            if _is_safe_to_inherit(meanings, line) or (is_of_order and len(meanings) == 1):
                yield from sorted(statuses, key=lambda status: status.name)
            else:
                # Perhaps only the other line is cancelled. This unknown word causes a question.
                yield self._status_of(StatusCell(heading, "(empty)", is_cancellation=False))

    def _describes_order(self, heading: str, line: LineFacts) -> bool:
        """Return whether a line's cell is empty only because the order's status is stated once."""
        return (
            self._is_system
            or line.place == "continuation"
            or scope_of(heading) == "order"
            or heading in self._columns_filled_once
        )

    @cached_property
    def _columns_filled_once(self) -> set[str]:
        """The columns that are filled in one line per order, and so describe the whole order.

        Only sold orders are evidence, because a column could also flag single cancelled lines.
        """
        once = set()
        repeated = set()
        for order in set(self._orders.values()):
            # In an order of one line, every column is filled at most once, which proves nothing.
            if len(order) == 1:
                continue
            cells = [cell for number in order for cell in self._lines[number].cells]
            filled = Counter([cell.heading for cell in cells])
            for cell in cells:
                if filled[cell.heading] > 1:
                    repeated.add(cell.heading)
                elif self._status_of(cell).meaning in ("sold", "neutral"):
                    once.add(cell.heading)
        return once - repeated


def _is_live_order(status: Status) -> bool:
    """Return whether the order's own status says that it is sold or waits."""
    is_own = not is_about_shipping(status.column) and not is_about_payment(status.column)
    return is_own and _sold_if_waiting(status).meaning == "sold"


def _unknown_if_cancelled_delivery(status: Status) -> Status:
    """Ask about a live order's cancelled delivery, which may be just a voided parcel label."""
    if status.meaning != "cancelled" or status.is_answered or not is_about_shipping(status.column):
        return status
    # With its heading in the name, the answer does not apply to cancelled orders.
    heading = f"{status.column}: "
    return status._replace(name=heading + status.name.removeprefix(heading), meaning=None)


def _sold_if_waiting(status: Status) -> Status:
    """An order that waits for its payment or its parcel is reserved, and needs no question."""
    waits = status.key in words_for("status_unshipped", "status_unpaid").keys
    return status._replace(meaning="sold") if waits and status.meaning == "open" else status


def _is_safe_to_inherit(meanings: set[Meaning | None], line: LineFacts) -> bool:
    """Return whether these meanings would at worst cause a question if they were not the line's."""
    if line.is_negative:
        return "skip" not in meanings  # Only this meaning drops a return without asking.
    return meanings <= {"sold", "neutral", "open", None}


@lru_cache(STATUSES_MAX)
def _cell(heading: str, text: str, role: str) -> StatusCell | None:
    """Normalize a status cell, or return None if it is blank. A date counts only as present."""
    # JSON can contain lone surrogates, which no report could print.
    text = text.encode(errors="backslashreplace").decode()
    if _DATE.fullmatch(text):
        text = ANY_DATE
    elif _NO_DATE.fullmatch(text):
        text = "0"
    if is_blank(text):
        return None
    return StatusCell(heading, text, is_cancellation=role == "cancelled")
