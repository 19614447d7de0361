"""Read a file by a suggested layout, and ask if its rows cast doubt on the suggestion."""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any

from attrs import define, evolve, field

from distinv.errors import AnswerNeeded
from distinv.files.export.exporting import is_exported
from distinv.files.orders.days import FIXED_DATE
from distinv.files.parsing.cells import COLUMNS_MAX
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import clean
from distinv.files.reading.columns import Columns, ignore, positions_of
from distinv.files.reading.corrections import EMPTY
from distinv.files.reading.opening import HEADING_ROWS
from distinv.files.reading.table import INHERITED, OUTER, Row, RowReader, Table
from distinv.files.suggesting.columns import find_columns
from distinv.files.suggesting.evidence import Evidence
from distinv.files.suggesting.headings import LOTS, direction_of, matches
from distinv.files.suggesting.missing_columns import DATE, choices, missing_questions
from distinv.files.suggesting.places import mentions_place, mentions_stock, section_place
from distinv.files.suggesting.statuses import MEANINGS, USUAL, meaning_of
from distinv.files.suggesting.topics import PRICE, is_lot_detail, names_lot, topic_of
from distinv.files.words import heading_of, scope_of
from distinv.layout import IGNORE, Layout, Meaning
from distinv.model import MAIN, Question

_SAMPLED_ROWS = 50
"""Number of rows from which the answers to a question about an empty column are drawn."""
_CHANGING = re.compile("export|print|druck|updat|modif|chang|ander|sync|ship|deliver|liefer|due")
"""Matches the heading of a date that can differ between two exports of the same sale."""
_DEFAULT_SHEET = re.compile(r"(Sheet|[^\W\d]+ *1)?")
_SPELLED_DATE = re.compile(r"20\d\d[01]\d[0-3]\d$|(\d\d?\W+\w{3,9}|\w{3,9}\W+\d\d?)\W+20\d\d\b")
_ID = re.compile(r"^n$|^id|(id|no|nr|number|nummer|numero|code)$")


@define
class GuessedTable(Table):
    """A file that is imported without a layout."""

    is_draft: bool = False
    """Whether a person will correct the layout, so that ambiguous headings raise no error."""
    _evidence: Evidence = field(init=False)
    _statuses: dict[str, list[str]] = field(factory=dict)
    """The words in each status column of a delivery, if every line is booked."""
    _reasons: dict[str, int] | None = None
    """The first line for each reason why a row is unusable, or None once a row is usable."""
    _date_key: str | None = None
    _is_placed: bool = False
    _section: tuple[int, str] | None = None

    def find_columns(self, headings: Sequence[str]) -> Columns:
        """Identify the columns from `headings`. Raises InvalidRequest if they are ambiguous."""
        given = self.options.columns if isinstance(self.options.columns, Mapping) else {}
        while True:
            try:
                chosen = Columns([*headings], self.wanted).choose(given)
                return find_columns(chosen, self.locations, create=self.options.create is True)
            except AnswerNeeded as error:
                roles = {**first_roles(error.questions), **given}
                if not self.is_draft or roles == given:
                    raise
                given = roles

    def find_date(self) -> None:
        """Read the first column of dates as the day of the receipts, whose numbers may restart."""
        source = self.source(self.heading_line, len(self.headings))
        columns, rows = self.columns, [row.cells for row in itertools.islice(source, HEADING_ROWS)]
        if self.is_json:
            columns = self.find_columns([*max(rows, key=len, default=())][:COLUMNS_MAX])
            rows = [[row.get(key) for key in columns.headings] for row in rows]
        is_settled = columns.system or columns.cells.keys() & {"date", "occurred_at"}
        is_order = scope_of(columns.heading_for("reference")) == "order"
        for at, name in () if is_settled else columns.rest.items():
            if is_order and not FIXED_DATE.fullmatch(name):  # An order has many other dates.
                continue
            if _are_days(columns.headings[at], [row[at] if row[at:] else "" for row in rows]):
                columns.assign("date", at)
                self._date_key = columns.headings[at]
                return

    def suggest(self, columns: Columns) -> Layout:
        """Return the layout for these columns, and record which of its roles are guesses."""
        headings, system, given = columns.headings, columns.system, self.options.columns
        adds_up = self.kind == "set" and (system.has_lots if system else _find_lots(columns))
        labels = self.labels(headings)
        roles = {at: IGNORE for at, heading in enumerate(headings) if heading.strip()}
        order = [*range(len(headings))]
        located = {f"{self.wanted.amount}@{name}": at for name, at in columns.by_location.items()}
        for role, positions in {**columns.cells, **located}.items():
            for place, at in zip(sorted(positions), positions, strict=True):
                roles[at], order[place] = role, at  # The preferred column of a role comes first.
        named = {labels[at]: roles[at] for at in order if at in roles}
        is_own = self.is_export or is_exported(headings, is_workbook=not self.is_literal)
        if self.layout.heading_row and not is_own and not (system and system.source):
            chosen = {labels[at] for at in positions_of(given or (), headings).values()}
            for label, role in named.items():
                if label not in (*chosen, "problem") and heading_of(label) != heading_of(role):
                    self.unconfirmed.setdefault(label, role)
        repeated: Any = "add" if adds_up else self.options.repeated_lines
        return evolve(
            self.layout,
            columns=named,
            words={key: MEANINGS[key] for key in USUAL.split() if self.kind == "orders"},
            prices=tuple([at for at in named if PRICE.search(at) and topic_of(at) == "money"]),
            needs_location=columns.guesses_locations,
            repeated_lines=repeated,
            grouped=system is not None,
            sku_format=system.code_in if system else "cell",
            skip=columns.skip,
        )

    def used_layout(self, in_units: bool | None) -> Layout:
        layout = super().used_layout(in_units)
        outer = {key: role for key, role in self._outer.items() if key not in layout.columns}
        roles, statuses = {**layout.columns, **outer}, dict(layout.statuses)
        # This file's statuses change nothing, but a later one such as "not received" must ask.
        for label, words in self._statuses.items():
            is_first = "direction" not in roles.values()
            roles[label] = "direction" if is_first else "status"
            names = [*words, EMPTY] if is_first else [f"{label}: {word}" for word in words]
            statuses = dict.fromkeys(names, "in") | statuses
        return evolve(layout, columns=roles, statuses=statuses)

    def role_of(self, key: str) -> str:
        return next(iter(self.find_columns([key]).cells), "")

    def inherit(self, outer: dict[str, Any]) -> dict[str, Any]:
        given, common = self.options.columns or (), {}
        # A key such as `store.name` belongs to an object beside the list.
        keys = [key for key in outer if key in given or not re.search(r"\w\.\w", key)]
        roles = {key: self.role_of(key) for key in keys if type(outer[key]) is not list}
        # The date around several receipts is that of the export.
        scopes = {scope_of(key) for key, role in roles.items() if role == "reference"}
        is_receipt = self.kind == "orders" and scopes - {"order"}
        for key, value in outer.items():
            is_read = (role := roles.get(key, IGNORE)) in INHERITED
            if role in ("", "date") and key not in given:
                is_read = bool(is_receipt) and _are_days(key, [value])
            if is_read:
                common[key], self._outer[key] = value, role or "date"
            else:
                self._outer[f"{key} {OUTER}".strip()] = IGNORE
        return common

    def is_nested(self, key: str) -> bool:
        is_mapped = any(key == label.rpartition(".")[0] for label in self.options.columns or ())
        is_stock = is_mapped or mentions_stock(key) or mentions_place(key)
        return is_stock and not matches("location", key)

    def _json_reader(self, keys: Sequence[str]) -> RowReader:
        columns = self.find_columns(keys)
        if "date" not in columns.cells:
            columns.assign("date", *[at for at in columns.unused if keys[at] == self._date_key])
        reader, roles = RowReader(columns, self.suggest(columns)), dict(self.layout.columns)
        roles |= {key: role for key, role in reader.layout.columns.items() if key not in roles}
        for key, role in reader.layout.columns.items():
            if roles[key] != role:  # The key stands in for another, which therefore comes first.
                earlier = roles.pop(key)
                roles[key] = role if earlier == IGNORE or role in self.wanted.needed else earlier
        self.layout = evolve(self.layout if self.layout.grouped else reader.layout, columns=roles)
        return reader

    def meaning_of(self, key: str) -> Meaning | None:
        if key in MEANINGS and key not in self.layout.words:
            self.layout = evolve(self.layout, words={**self.layout.words, key: MEANINGS[key]})
        return MEANINGS.get(key)

    def _direction_of(self, word: str) -> str | None:
        return direction_of(word)

    def rows(self) -> Iterator[Row]:
        self._evidence = Evidence(self)
        self._reasons = {}
        return super().rows()

    def _watch(
        self, row: Row, parts: Sequence[dict[str, Any]], reader: RowReader, cells: Sequence[Any]
    ) -> None:
        self._is_placed = self._is_placed or "location" in parts[0]
        if self._reasons is not None:
            reasons = [row.skip or self._lack_of(part) for part in parts]
            lines = dict.fromkeys(reasons, row.line) | self._reasons
            self._reasons = lines if all(reasons) and not row.problem else None
        may_be_title = self.wanted.amount not in row.values and not self.is_json
        if may_be_title and not self._is_placed and not self._section:
            name = section_place(cells, self.locations)
            self._section = (row.line, name) if name else None
        if not row.problem and not row.skip and not self.is_listed:
            self._evidence.add(reader, cells, row.values)

    def _finish(self, questions: Sequence[Question]) -> None:
        keys = self.headings if self.is_json else []
        if keys and Columns(keys, self.wanted).choose(self.layout.columns).missing:
            columns = self.find_columns(keys)
            super()._finish(missing_questions(0, columns, self._sample(), self.locations))
        if self._reasons:  # A SKU such as "Total" is judged later, against the existing items.
            self._reasons.pop("total", None)
        if self._reasons and (question := self._unusable(self._reasons)):
            raise asking(question)
        questions = [*self._evidence.questions(), *questions]
        asked = {each.subject for each in questions}
        for label, role in self.unconfirmed.items() if "direction" in self.wanted.all else ():
            words = None if label in asked or role != IGNORE else self._evidence.status_words(label)
            if words is not None:
                self._statuses[label] = words
                for word in [at for at in words if not (meaning_of(at) or direction_of(at))][:1]:
                    self.notes.append(f"the unknown status {word!r:.60} skips no lines")
        for label, role in () if self.options.guess else self.unconfirmed.items():
            if label not in asked:
                questions.append(self._confirmation(label, role))
        super()._finish(questions)
        is_booked = self._reasons != {} and self.wanted.amount and self.kind != "count"
        if is_booked and not self._is_placed:
            self._check_default_location()

    def _confirmation(self, label: str, role: str) -> Question:
        answers = self.new_column(label).answers
        if role != IGNORE:
            guess = answer(f"read it as the {role}", columns={label: role})
            answers = (guess, *[each for each in answers if each != guess])
        return Question("column", label, f"the role of column {label!r:.60} is a guess", answers)

    def _check_default_location(self) -> None:
        """Say that the default location is used, if the user could have meant another.

        Raises AnswerNeeded if a line has only the name of a location.
        """
        if self._section is not None:
            amount, (line, name) = self.wanted.amount, self._section
            text = (
                f"line {line} names the location {name!r:.60}, perhaps for the lines below it; add "
                "a column with the location of each line"
            )
            label = "" if self.is_listed else self.heading_for(amount)
            way = answer(f"book every line at {MAIN!r}", columns={label: f"{amount}@{MAIN}"})
            raise asking(Question("location", name, text, (way,) if label else ()))
        has_title = self.above or not _DEFAULT_SHEET.fullmatch(self.layout.sheet or "")
        if has_title or any(topic_of(each) != "money" for each in self.unused):
            note = f"no location was read from the file, so every line is booked at {MAIN!r}"
            self.notes.append(note)

    def _sample(self) -> list[Any]:
        return [row.cells for row in itertools.islice(self.cell_rows(), _SAMPLED_ROWS)]

    def _unusable(self, reasons: Mapping[str, int]) -> Question | None:
        """Explain why no row is usable. `reasons` holds the first line for each reason."""
        name = self.wanted.amount if self.wanted.amount in reasons else "sku"
        if skips := [reason for reason in reasons if reason not in self.wanted.needed]:
            if "direction" in self.wanted.all:  # The user chose to skip every line.
                return None
            label = self.heading_for("tracked") or self.heading_for("untracked")
            for rule in self.layout.skip:
                ignored = [at for at in (*rule.when, *rule.unless) if at not in self.meanings]
                label = ignored[0] if ignored and rule.reason in skips else label
            text = (
                f"nothing can be imported: the file has only lines {' and '.join(sorted(skips))} "
                f"(see line {reasons[skips[0]]})"
            )
            text += f" and lines without a value for {name}" if name in reasons else ""
            return Question("column", label, text, (ignore(label),) if label else ())
        label = self.heading_for(name)
        where = f" in column {label!r:.60}" if label else ""
        text = f"nothing can be imported: no line has a {'SKU' if name == 'sku' else 'quantity'}"
        text += f"{where}; fill it in, in the file or in the system that exported it"
        if isinstance(self.options.columns, Sequence):
            return Question("missing_column", name, text)
        columns = self.find_columns(self.headings) if self.is_json else self.columns
        return Question("missing_column", name, text, tuple(choices(name, columns, self._sample())))

    def column_with(self, skus: Container[str], least: int, *, short_ids: bool) -> str:
        """Return the heading of an unused column or a column of barcodes that holds at least
        `least` of these SKUs, or an empty string. This reads the whole file.

        A short number may be a row number or a price that happens to equal a SKU. It counts only
        if `short_ids` is true, and only in a column of ids that does not number the rows.
        """
        found: set[tuple[str, str]] = set()
        ids: dict[str, list[int]] = {}
        for _, reader, cells, _ in self._lines():
            columns = reader.columns
            names = columns.cells.get("name", ()) if self.wanted.amount else ()
            for at in (*columns.unused, *columns.cells.get("barcode", ()), *names):
                code = clean(str(cells[at])) if type(cells[at]) in (str, int) else ""
                if len(code) > 3 or not code.isdecimal():
                    if code in skus:
                        found.add((columns.label(at), code))
                elif short_ids and _ID.search(heading_of(columns.headings[at])):
                    ids.setdefault(columns.label(at), []).append(int(code))
        for label, numbers in ids.items():
            if sorted(numbers) != [*range(min(numbers), max(numbers) + 1)]:
                found.update((label, str(each)) for each in numbers if str(each) in skus)
        counts = Counter(label for label, _ in sorted(found)).most_common(1)
        return counts[0][0] if counts and counts[0][1] >= least else ""


def _are_days(heading: str, cells: Sequence[Any]) -> bool:
    """Return whether most filled cells are dates, which every export of a sale would repeat."""
    if topic_of(heading) in ("reversal", "status") or _CHANGING.search(heading_of(heading)):
        return False
    found = [bool(DATE.match(str(at)) or _SPELLED_DATE.match(str(at))) for at in cells if at]
    return 2 * sum(found) >= len(found) and any(cells[:2])


def _find_lots(columns: Columns) -> bool:
    """Find the columns of lots. Return whether any two lines of a level can be added up."""
    headings, rest = columns.headings, columns.unused
    unread = {*range(len(headings))}.difference(*columns.cells.values())
    if LOTS.isdisjoint([heading_of(headings[at]) for at in unread]):
        return False
    # The columns stay unused, because they may also turn out to hold locations.
    if lots := (*columns.cells.get("lot", ()), *[at for at in rest if names_lot(headings[at])]):
        columns.cells["lot"] = lots
    return not lots or {is_lot_detail(headings[at]) for at in unread - {*lots}} == {True}


def first_roles(questions: Sequence[Question]) -> dict[str, str]:
    """Return the roles that the first answer about columns gives, for each question."""
    roles: dict[str, str] = {}
    for question in questions:
        ways = [each.options for each in question.answers if [*each.options] == ["columns"]]
        if ways and question.kind != "status":
            roles |= ways[0]["columns"]
    return roles
