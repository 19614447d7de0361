"""Read a file by a suggested layout, and ask if its rows cast doubt on the suggestion."""

import re
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

from attrs import define, evolve, field

from distinv._util.messages import Message
from distinv.errors import AnswerNeeded
from distinv.files.formats.cells import COLUMNS_MAX
from distinv.files.formats.date_spellings import is_time, tidied
from distinv.files.formats.export_columns import is_added_by_export, is_exported
from distinv.files.questions import answer
from distinv.files.reading.layouts.columns import find_columns
from distinv.files.reading.layouts.missing_columns import missing_questions
from distinv.files.reading.layouts.places import mentions_place, mentions_stock
from distinv.files.reading.layouts.roles_by_values import (
    are_days,
    are_stock_figures,
    column_with_skus,
    find_date,
)
from distinv.files.reading.layouts.row_checks import sample_rows
from distinv.files.reading.layouts.statuses import MEANINGS, USUAL, meaning_of
from distinv.files.reading.layouts.topics import is_lot_detail, names_lot, names_price
from distinv.files.reading.layouts.watched_table import WatchedTable
from distinv.files.reading.rows.columns import ADDED_HEADINGS, Columns, ignore, positions_of
from distinv.files.reading.rows.corrections import EMPTY
from distinv.files.reading.rows.known_headings import LOTS, direction_of, matches, says_in_stock
from distinv.files.reading.rows.opening import HEADING_ROWS
from distinv.files.reading.rows.row_reader import RowReader
from distinv.files.reading.rows.table import INHERITED, OUTER
from distinv.files.words import heading_of, scope_of, words_for
from distinv.layout import IGNORE, Layout, Meaning
from distinv.model import Question


@define
class GuessedTable(WatchedTable):
    """A file that is imported without a layout. It builds one while it is read."""

    is_draft: bool = False
    """Whether a person will correct the layout, so that ambiguous headings raise no error."""
    reads_in_stock: bool = False
    """Whether a column such as `In stock` stands in for a missing quantity on hand."""
    _harmless_statuses: dict[str, list[str]] = field(factory=dict)
    """The words in each status column of a delivery, if every line is booked."""
    _date_key: str | None = None
    """The JSON key that its values showed to be the day of the sale."""

    # --- suggesting the layout ------------------------------------------------------------------

    def find_columns(self, headings: Sequence[str]) -> Columns:
        """Identify the columns from `headings`. Raises InvalidRequest if they are ambiguous.

        A draft instead takes the first answer to each question, for as long as that helps.
        """
        given = self.options.columns if isinstance(self.options.columns, Mapping) else {}
        while True:
            try:
                chosen = Columns([*headings], self.wanted).choose(given)
                added = [
                    place
                    for place in chosen.unused
                    if is_added_by_export(headings[place], headings)
                ]
                dates = [place for place in chosen.unused if self._has_event_dates(headings, place)]
                chosen.assign(IGNORE, *added, *dates)
                columns = find_columns(chosen, self.locations, create=self.options.create is True)
                columns.unused = sorted([*columns.unused, *dates])
                if self.reads_in_stock:
                    _add_in_stock(columns)
                return columns
            except AnswerNeeded as error:
                answered = {**first_roles(error.questions), **given}
                if not self.is_draft or answered == given:
                    raise
                given = answered

    def _has_event_dates(self, headings: Sequence[str], position: int) -> bool:
        """Return whether a heading such as `Delivered` stands above dates, and not quantities."""
        heading = headings[position]
        if not words_for("time_or_quantity").matches(heading):
            return False
        for row in islice(self.source.all_rows(), HEADING_ROWS):
            with suppress(LookupError):  # A title has fewer cells.
                if is_time(tidied(str(row.cells[heading if self.is_json else position]))):
                    return True
        return False

    def find_date_key(self) -> None:
        """Read the first JSON key with dates as the day of the receipts."""
        objects = [row.cells for row in islice(self.source.all_rows(), HEADING_ROWS)]
        keys = list(max(objects, key=len, default=()))[:COLUMNS_MAX]  # These stand in for headings.
        rows = [[cells.get(key) for key in keys] for cells in objects]
        if found := find_date(self.find_columns(keys), rows):
            self._date_key = keys[found["date"]]

    def find_in_stock_key(self) -> None:
        """Read a JSON key such as `in_stock` if it has quantities, and no object has another."""
        first = next(self.source.all_rows(), None)
        key = next(filter(says_in_stock, first.cells if first else ()), None)
        if key is None:
            return
        key_sets = {tuple(row.cells)[:COLUMNS_MAX] for row in self.source.all_rows()}
        if all("on_hand" in self.find_columns(keys).missing for keys in sorted(key_sets)):
            self.reads_in_stock = are_stock_figures(
                row.cells.get(key) for row in self.source.all_rows()
            )

    def suggest(self, columns: Columns) -> Layout:
        """Return the layout for these columns, and record which of its roles are guesses."""
        system = columns.system
        repeated_lines = self.options.repeated_lines
        if self.kind == "set":
            has_line_per_lot = system.has_lots if system else _find_lots(columns)
            if has_line_per_lot:
                repeated_lines = "add"
        roles = self._roles_by_label(columns)
        self._note_unconfirmed(columns, roles)
        usual_statuses = USUAL.split() if self.kind == "orders" else []
        prices = [label for label in roles if names_price(label)]
        return evolve(
            self.layout,
            columns=roles,
            words={status: MEANINGS[status] for status in usual_statuses},
            prices=tuple(prices),
            needs_location=columns.guesses_locations,
            repeated_lines=repeated_lines,
            grouped=system is not None,
            sku_format=system.code_in if system else "cell",
            skip=columns.skip,
        )

    def _roles_by_label(self, columns: Columns) -> dict[str, str]:
        """Return the roles as a layout lists them, in the order of the file.

        Of several columns with one role, a layout prefers the first. Such columns therefore swap
        places until they are in the order of preference.
        """
        headings = columns.headings
        positions_by_role = dict(columns.cells)
        for location, positions in columns.by_location.items():
            positions_by_role[f"{self.wanted.amount}@{location}"] = positions
        roles = {position: IGNORE for position, heading in enumerate(headings) if heading.strip()}
        if isinstance(self.options.columns, Mapping):  # An answer can ignore a nameless column.
            roles |= dict.fromkeys(positions_of(self.options.columns, headings).values(), IGNORE)
        order = list(range(len(headings)))
        for role, positions in positions_by_role.items():
            for place, position in zip(sorted(positions), positions, strict=True):
                roles[position] = role
                order[place] = position
        labels = self.labels(headings)
        return {labels[position]: roles[position] for position in order if position in roles}

    def _note_unconfirmed(self, columns: Columns, roles: Mapping[str, str]) -> None:
        """Record the roles that neither the user, a known format nor the heading itself gives.

        These are the guesses that a person is shown, or is asked about if guessing is turned off.
        """
        headings = columns.headings
        if not self.layout.heading_row:
            return
        if self._is_own_export(headings):
            return
        if columns.system and columns.system.source:  # A source confirms the system's format.
            return
        labels = self.labels(headings)
        mapped = positions_of(self.options.columns or (), headings)
        certain = {labels[position] for position in mapped.values()}
        certain.update(ADDED_HEADINGS)
        certain.update(label for label in labels if is_added_by_export(label, headings))
        for label, role in roles.items():
            if label not in certain and heading_of(label) != heading_of(role):
                self.unconfirmed.setdefault(label, role)

    def _is_own_export(self, headings: Sequence[str]) -> bool:
        return self.is_export or is_exported(headings, is_workbook=not self.is_literal)

    def _completed_layout(self, in_units: bool | None) -> Layout:
        """Return the layout to save, with the keys around a JSON list and harmless statuses."""
        layout = super()._completed_layout(in_units)
        roles = dict(layout.columns)
        for key, role in self._outer.items():
            roles.setdefault(key, role)
        statuses = dict(layout.statuses)
        # This file's statuses change nothing, but a later one such as "not received" must ask.
        for label, words in self._harmless_statuses.items():
            if "direction" in roles.values():  # The words of a further column carry its label.
                roles[label] = "status"
                inward = [f"{label}: {word}" for word in words]
            else:
                roles[label] = "direction"
                inward = [*words, EMPTY]
            statuses = dict.fromkeys(inward, "in") | statuses
        if self.options.decimal:  # Prices that were never compared with it must not contradict it.
            compared = [label for label in layout.prices if self._evidence.summary(label)]
            layout = evolve(layout, prices=tuple(compared))
        return evolve(layout, columns=roles, statuses=statuses)

    def meaning_of(self, key: str) -> Meaning | None:
        """Return the built-in meaning of an order status, and keep it in the layout for later."""
        if key in MEANINGS and key not in self.layout.words:
            self.layout = evolve(self.layout, words={**self.layout.words, key: MEANINGS[key]})
        return MEANINGS.get(key)

    def _direction_of(self, word: str) -> str | None:
        """Look a direction up among the built-in words, since no layout lists them yet."""
        return direction_of(word)

    # --- JSON -----------------------------------------------------------------------------------

    def role_of(self, key: str) -> str | None:
        """Return the role that a JSON key would have as the only heading, if any."""
        return next(iter(self.find_columns([key]).cells), None)

    def inherit(self, outer: dict[str, Any]) -> dict[str, Any]:
        """Note the keys around a JSON list, and return the values that apply to every row.

        In `{"store": "north", "lines": [...]}`, every line belongs to north.
        """
        mapped = self.options.columns or ()
        roles = {key: self._outer_role(key, value) for key, value in outer.items()}
        # The date around several receipts is that of the export.
        is_one_receipt = self.kind == "orders" and any(
            role == "reference" and scope_of(key) != "order" for key, role in roles.items()
        )
        common = {}
        for key, value in outer.items():
            role = roles[key]
            if role in (None, "date") and key not in mapped:
                role = "date" if is_one_receipt and are_days(key, [value]) else IGNORE
            if role in INHERITED:
                common[key] = value
                self._outer[key] = role
            else:
                label = f"{key} {OUTER}".strip()
                self._outer[label] = IGNORE
                if type(value) in (str, int) and key not in mapped:
                    self.outer_texts[label] = str(value)
        return common

    def _outer_role(self, key: str, value: Any) -> str | None:
        """Return the role of a key around a JSON list, or `ignore` if it cannot describe a row."""
        if type(value) is list:
            return IGNORE
        # A key such as `store.name` belongs to an object beside the list.
        if re.search(r"\w\.\w", key) and key not in (self.options.columns or ()):
            return IGNORE
        return self.role_of(key)

    def is_nested(self, key: str) -> bool:
        """Return whether the object under `key` holds columns, as `"stock": {"north": 1}` does."""
        if matches("location", key):  # This object describes one location.
            return False
        is_mapped = any(key == label.rpartition(".")[0] for label in self.options.columns or ())
        return is_mapped or mentions_stock(key) or mentions_place(key)

    def _json_reader(self, keys: Sequence[str]) -> RowReader:
        """Guess the roles for objects with these keys, and merge them into the file's layout."""
        columns = self.find_columns(keys)
        if "date" not in columns.cells:
            dates = [position for position in columns.unused if keys[position] == self._date_key]
            columns.assign("date", *dates)
        suggested = self.suggest(columns)
        # Once an object has shown a shop system's format, the layout keeps that format's settings.
        settings = self.layout if self.layout.grouped else suggested
        self.layout = evolve(settings, columns=self._merged_roles(suggested.columns))
        if isinstance(self.options.columns, Mapping):  # An object may omit its empty packs.
            packs = {key: role for key, role in self.options.columns.items() if role == "packs"}
            suggested = evolve(suggested, columns={**suggested.columns, **packs})
        return RowReader(columns, suggested)

    def _merged_roles(self, new_roles: Mapping[str, str]) -> dict[str, str]:
        """Return the layout's roles together with those of a JSON object with other keys.

        A key has two roles if it stands in for a key that some objects lack, as `barcode` does for
        `sku`. It then moves to the end, so that the layout prefers the other key.
        """
        roles = dict(self.layout.columns)
        for key, role in new_roles.items():
            roles.setdefault(key, role)
        for key, role in new_roles.items():
            if roles[key] == role:
                continue
            earlier_role = roles.pop(key)
            matters_more = earlier_role == IGNORE or role in self.wanted.needed
            roles[key] = role if matters_more else earlier_role
        return roles

    # --- checking the suggestion against the rows -----------------------------------------------

    def _finish(self, questions: Sequence[Question]) -> None:
        """Raise AnswerNeeded for the questions left after the last row, the most basic first."""
        if self._lacks_json_keys():
            columns = self._columns_of_file()
            super()._finish(missing_questions(0, columns, sample_rows(self), self.locations))
        self._usable_rows.check(self._columns_of_file)
        questions = [*self._evidence.questions(), *questions]
        asked = {question.subject for question in questions}
        for label, role in self.unconfirmed.items():
            if label in asked:
                continue
            may_be_status = role == IGNORE and self.wanted.subject == "changes"
            if may_be_status and (question := self._check_statuses(label)):
                questions.append(question)
            elif not self.options.guess:
                questions.append(self._confirmation(label, role))
        super()._finish(questions)
        if self._usable_rows.has_rows:
            self._default_location.check()

    def _lacks_json_keys(self) -> bool:
        """Return whether no JSON object had a required key, which only the last one can show."""
        if not self.is_json or not self.headings:
            return False
        return bool(Columns(self.headings, self.wanted).choose(self.layout.columns).missing)

    def _columns_of_file(self) -> Columns:
        """Return the roles of the headings, or of the keys of all JSON objects together."""
        return self.find_columns(self.headings) if self.is_json else self.columns

    def _check_statuses(self, label: str) -> Question | None:
        """Keep the words of an ignored status column for the layout, or ask about an unknown one.

        Today's lines may all be "received", but a new word in a later file must raise a question.
        """
        words = self._evidence.status_words(label)
        if words is None:
            return None
        unknown = [word for word in words if not meaning_of(word) and not direction_of(word)]
        if not unknown:
            self._harmless_statuses[label] = words
            return None
        text = Message(
            "the status {status!r:.60} in column {label!r:.60} may exclude its lines",
            status=unknown[0],
            label=label,
        )
        read = answer(Message("read it as a status"), columns={label: "status"})
        return Question("column", label, text, (read, ignore(label)))

    def column_with(self, skus: Container[str], least: int, *, short_ids: bool) -> str | None:
        """Read the whole file for a likelier column of SKUs. Return its heading, if any.

        If another column holds the existing SKUs, the guessed one would create duplicate items.
        """
        rows = ((reader.columns, cells) for _, reader, cells, _ in self._lines())
        return column_with_skus(rows, skus, least, short_ids=short_ids) or None


def _add_in_stock(columns: Columns) -> None:
    """Read the only column such as `In stock`, if no other one has the stock."""
    found = [position for position in columns.unused if says_in_stock(columns.headings[position])]
    if len(found) == 1 and "on_hand" in columns.missing:
        columns.assign("on_hand", *found)


def _find_lots(columns: Columns) -> bool:
    """Give the columns of lots and bins their role. Return whether all lines can be added up.

    Lines of different lots always add up. Two lines of the same lot do so only if every other
    column is a detail such as the cost. Otherwise they may be the same stock, listed twice.
    """
    headings = columns.headings
    unread = set(range(len(headings))).difference(*columns.cells.values())
    if LOTS.isdisjoint([heading_of(headings[position]) for position in unread]):
        return False
    guessed = [position for position in columns.unused if names_lot(headings[position])]
    lots = (*columns.cells.get("lot", ()), *guessed)
    if not lots:  # The user ignores the lots, but they still explain the repeated lines.
        return True
    # The columns stay unused, because they may also turn out to hold locations.
    columns.cells["lot"] = lots
    others = unread.difference(lots)
    return bool(others) and all(is_lot_detail(headings[position]) for position in others)


def first_roles(questions: Sequence[Question]) -> dict[str, str]:
    """Return the roles for a draft: from each question's first answer that only maps columns."""
    roles: dict[str, str] = {}
    for question in questions:
        if question.kind == "status":  # One unknown word is no reason to drop its column.
            continue
        for offered in question.answers:
            if list(offered.options) == ["columns"]:
                roles |= offered.options["columns"]
                break
    return roles
