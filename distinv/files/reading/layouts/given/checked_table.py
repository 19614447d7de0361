"""Read a file by a saved layout, with the vocabulary and the checks of an import without one."""

from collections.abc import Callable, Container, Iterator, Sequence, Set
from functools import lru_cache
from itertools import islice
from typing import Any

from attrs import define, evolve, field

from distinv._util.messages import Message
from distinv.errors import AnswerNeeded
from distinv.files.formats.export_columns import is_added_by_export
from distinv.files.questions import asking
from distinv.files.reading.layouts.doubts import new_columns, with_new_columns
from distinv.files.reading.layouts.given.headings import (
    DESCRIPTIVE_ROLES,
    add_column,
    do_without,
    may_add,
)
from distinv.files.reading.layouts.given.ignored_columns import doubting_reader, undecided
from distinv.files.reading.layouts.roles_by_values import column_with_skus
from distinv.files.reading.layouts.row_checks import NOTHING_SOLD
from distinv.files.reading.layouts.statuses import MEANINGS, meaning_of
from distinv.files.reading.layouts.topics import topic_of
from distinv.files.reading.layouts.watched_table import WatchedTable
from distinv.files.reading.rows.columns import Columns, positions_of
from distinv.files.reading.rows.corrections import SIGNED
from distinv.files.reading.rows.known_headings import GROUPS, direction_of, matches
from distinv.files.reading.rows.row_reader import Row, RowReader
from distinv.files.reading.rows.table import READERS_MAX
from distinv.files.words import heading_of
from distinv.layout import IGNORE, Layout, Meaning
from distinv.model import Question


@define
class CheckedTable(WatchedTable):
    """A file that is imported by a layout."""

    _doubting_readers: Callable[..., RowReader] = field(
        factory=lambda: lru_cache(READERS_MAX)(doubting_reader)
    )
    _new_keys: dict[str, None] = field(factory=dict)
    """The keys of JSON objects that have a value, but are not in the layout."""
    _has_added_keys: bool = False
    _has_skipped: bool = False
    _trusts_outgoing_words: bool = False

    def meaning_of(self, key: str) -> Meaning | None:
        """Return the meaning of an order status, even if the layout's first file lacked it."""
        meaning = super().meaning_of(key)
        if meaning is None and self.options.guess:
            return MEANINGS.get(key)
        return meaning

    def _direction_of(self, word: str) -> str | None:
        """Return the direction of a word that the first file lacked, as without a layout."""
        known = direction_of(word) if self.options.guess else None
        if known == "in" or (known and self._trusts_outgoing_words):
            return known
        return super()._direction_of(word)

    def _doubts_signs(self, negated: Set[str]) -> bool:
        """Return whether to ask about outgoing words on positive lines, in a file with signs."""
        if any(map(self._is_guessed_direction, negated)):
            return True
        label = self.heading_for("direction") or ""
        is_guessable = matches("direction", label) or topic_of(label) == "kind"
        is_chosen = self.has_handwritten_layout or self.layout.is_decision(f"columns.{label}")
        if is_chosen or not is_guessable:
            return False
        for word in sorted(negated):
            if direction_of(word) == "out" and not self.layout.is_decision(f"statuses.{word}"):
                return True
        return False

    def _is_guessed_direction(self, word: str) -> bool:
        """Return whether nobody can have decided the word, so that asking repeats no question."""
        layout = self.layout
        label = self.heading_for("direction") or ""
        column = f"columns.{label}"
        if layout.is_decision(column):
            return False
        for saved in layout.statuses:
            if saved.strip().casefold() == word.casefold():
                return layout.is_guess(f"statuses.{saved}")
        # A layout of unknown origin may rely on `out` and `-`, which it never had to list.
        return layout.is_guess(column) or super()._direction_of(word) is None

    def may_be_guessed(self, label: str) -> bool:
        """Include the roles that release 0.4 could have guessed, since it did not record that."""
        if super().may_be_guessed(label):
            return True
        if self.has_handwritten_layout or self.layout.is_decision(f"columns.{label}"):
            return False
        role = self.layout.columns.get(label)
        if role == "sku":
            return matches(role, label) and heading_of(label) != role
        return role == IGNORE

    def rows(self) -> Iterator[Row]:
        # A positive `Sale` among signed lines may be a reversal, and a delivery with the status
        # `Shipped` is on its way in.
        is_signed = any(word.endswith(SIGNED) for word in self.layout.statuses)
        is_status = topic_of(self.heading_for("direction") or "") == "status"
        self._trusts_outgoing_words = not is_signed and not is_status
        return super().rows()

    def _watch(
        self, row: Row, parts: Sequence[dict[str, Any]], reader: RowReader, cells: Sequence[Any]
    ) -> None:
        """Also note the filled columns that the layout lacks. In JSON, any line can bring one."""
        super()._watch(row, parts, reader, cells)
        for position in reader.columns.unused:
            if cells[position] not in ("", [], {}) and position not in reader.nameless:
                self._new_keys[reader.columns.label(position)] = None
        if row.skip:
            self._has_skipped = True

    def _doubting(self, reader: RowReader) -> RowReader:
        return self._doubting_readers(reader, is_handwritten=self.has_handwritten_layout)

    def _json_reader(self, keys: list[str]) -> RowReader:
        """Add the new keys that need no question to the layout, like the columns of a table."""
        for position in super()._json_reader(keys).columns.unused:
            label = keys[position].strip()
            if label and may_add(label, self):
                add_column(label, self)
                self._has_added_keys = True
        return super()._json_reader(keys)

    def _key_questions(self) -> list[Question]:
        """Ask about the JSON keys that do not fit the layout."""
        lost = list(self._lost_keys())
        new = list(self._new_keys)
        for label, role in self._outer.items():
            if role:
                continue
            if not lost and may_add(label, self):
                self.notes.append(Message("ignored the new column {label!r:.60}", label=label))
            else:
                new.append(label)
        # A new key may be the new name of a lost one, so it is asked about first.
        return [self.new_column(label) for label in new] or lost

    def _lost_keys(self) -> Iterator[Question]:
        """Ask if no object has a key that matters, while another key may have taken its place."""
        present = Columns(self.headings, self.wanted).choose(self.layout.columns).cells
        roles = ["location", "direction"] if self._outer else []
        if self._has_added_keys:
            roles = [role for role in self.wanted.all if role not in DESCRIPTIVE_ROLES]
        for role in roles:
            label = self.heading_for(role)
            if present and label and role not in present:
                text = Message("the layout's column {label!r:.60} is not in the file", label=label)
                yield Question("missing_column", role, text, (do_without(label, self),))

    def _finish(self, questions: Sequence[Question]) -> None:
        """Raise AnswerNeeded for the contradictions that are left after the last row."""
        super()._finish([*self._key_questions(), *self._evidence.questions(), *questions])
        if not self.options.guess and (new := self._new_columns_in_file()):
            raise asking(*[self._confirmation(label, self.layout.columns[label]) for label in new])
        # A layout may be meant to skip all the lines of some files.
        if not self._has_skipped and not self._has_only_a_remark():
            self._check_usable_rows()
        if self._usable_rows.has_rows:
            self._default_location.check()
        self._doubt_guessed_unit()

    def _new_columns_in_file(self) -> list[str]:
        """Return the file's columns that only an unattended import has put into the layout."""
        if not self.heading_line and not self.is_json:
            return []  # The headings are those of the layout.
        present = positions_of(new_columns(self.layout), self.headings)
        return [label for label in present if not is_added_by_export(label, self.headings)]

    def used_layout(self, *, in_units: bool | None = None) -> Layout:
        """Keep a new column unconfirmed if this file lacks it, since no preview can show it."""
        present = self._new_columns_in_file()
        absent = [label for label in new_columns(self.layout) if label not in present]
        return with_new_columns(super().used_layout(in_units=in_units), absent)

    def _check_usable_rows(self) -> None:
        """Stop a broken export, but not a day of orders with only fees."""
        try:
            self._usable_rows.check(self._columns_of_file)
        except AnswerNeeded as error:
            lacks_skus = self.kind == "orders" and error.questions[0].subject == "sku"
            if not lacks_skus or not self._has_no_goods():
                raise
            self.notes.append(NOTHING_SOLD)

    def _has_no_goods(self) -> bool:
        """Return whether each line is a charge such as `Tip`, or is void, and so needs no SKU."""
        telling = []
        for position, label in enumerate(self.labels(self.headings)):
            is_name = heading_of(label).endswith(tuple(GROUPS["name"][0])) or matches("name", label)
            if is_name or self.layout.columns.get(label) in ("name", "status"):
                telling.append(position)
        for row in self.cell_rows():
            words = [str(row.cells[position]) for position in telling if position < len(row.cells)]
            if {"charge", "cancelled", "skip"}.isdisjoint(map(meaning_of, words)):
                return False
        return True

    def _has_only_a_remark(self) -> bool:
        """Return whether the only row is like `No records found`, the export of a quiet day."""
        if self.is_json or self.wanted.subject == "stock":  # A stock list has no quiet days.
            return False
        rows = list(islice(self.cell_rows(), 2))
        if len(rows) != 1:
            return False
        first_cell, *other_cells = rows[0].cells
        return len(str(first_cell).split()) > 1 and not any(other_cells)

    def _columns_of_file(self) -> Columns:
        """Return the roles of all headings or JSON keys, with the ignored ones free to offer."""
        columns = Columns(self.headings, self.wanted).choose(self.layout.columns)
        return undecided(columns, self.layout, with_unknown=True)

    def _doubt_guessed_unit(self) -> None:
        """Drop `in_units` if it only comes from an earlier file's fractions, and may not apply.

        Files from any source have distinv's own headings, so this one may be in grams.
        """
        if self.is_plain and self.layout.is_guess("in_units"):
            self.layout = evolve(self.layout, in_units=None)

    def _completed_layout(self, in_units: bool | None) -> Layout:
        """Keep a doubtful unit in the layout until it is settled, so that later files ask too."""
        if in_units is None and self.given_layout is not None:
            in_units = self.given_layout.in_units
        return super()._completed_layout(in_units)

    def column_with(self, skus: Container[str], least: int, *, short_ids: bool) -> str | None:
        """Read the whole file for a likelier column of SKUs. Return its heading, if any.

        This explains a file of unknown items. Columns that a person ignored are not proposed.
        """
        columns_of = lru_cache(READERS_MAX)(lambda reader: undecided(reader.columns, self.layout))
        rows = ((columns_of(reader), cells) for _, reader, cells, _ in self._lines())
        return column_with_skus(rows, skus, least, short_ids=short_ids) or None
