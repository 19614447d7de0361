"""Run the checks of a file's rows, which are the same with and without a saved layout."""

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Any

from attrs import Factory, define, field

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.layouts.evidence import Evidence
from distinv.files.reading.layouts.losses import Losses
from distinv.files.reading.layouts.row_checks import DefaultLocationCheck, UsableRowCheck
from distinv.files.reading.layouts.row_names import RowNames, names_under
from distinv.files.reading.layouts.subheadings import Subheadings
from distinv.files.reading.rows.missing_skus import RowName, identify_by_name
from distinv.files.reading.rows.name_parts import full_name
from distinv.files.reading.rows.row_reader import Row, RowReader
from distinv.files.reading.rows.table import READERS_MAX, Table
from distinv.files.role_names import role_name
from distinv.layout import IGNORE
from distinv.model import Question


@define
class WatchedTable(Table):
    """A table that shows each row to the checks. A subclass concludes them in `_finish`."""

    _evidence: Evidence = field(init=False, default=Factory(Evidence, takes_self=True))
    _subheadings: Subheadings = field(init=False)
    _losses: Losses = field(init=False)
    _usable_rows: UsableRowCheck = field(init=False)
    _default_location: DefaultLocationCheck = field(init=False)
    _row_names: Callable[[RowReader], RowNames] = field(init=False)

    def rows(self) -> Iterator[Row]:
        """Yield the rows. The checks start afresh, because a file is read several times."""
        self.doubts = []
        self._evidence = Evidence(self)
        self._subheadings = Subheadings(self)
        self._losses = Losses(self)
        self._usable_rows = UsableRowCheck(self, self._lack_of)
        self._default_location = DefaultLocationCheck(self)
        needs_names = self.options.missing_skus == "name"
        self._row_names = lru_cache(READERS_MAX)(
            lambda reader: names_under(reader.columns, needs_names=needs_names)
        )
        if self.kind == "adjust":
            return map(self._signed, super().rows())
        return super().rows()

    def _signed(self, row: Row) -> Row:
        """Return an adjustment with the sign that an answer about a text gives it."""
        return self._losses.signed(row, is_outgoing=self._subheadings.is_subtracting)

    def _read_name(self, values: dict[str, Any], reader: RowReader, cells: Sequence[Any]) -> bool:
        names = self._row_names(reader)
        name = names.read(cells)
        has_chosen_parts = "name_part" in values
        if has_chosen_parts:
            self._extend_name(values)
        lacks_title = name is None or (name.stem and not name.bare_title)
        if names.naming.is_guess and values.get("name") and (has_chosen_parts or lacks_title):
            name = RowName(str(values["name"]))
        if name is None:
            return False
        values["row_name"] = name
        if not self._is_known_by_name(values, reader, names):
            return False
        identify_by_name(values)
        return True

    def _is_known_by_name(self, values: dict[str, Any], reader: RowReader, names: RowNames) -> bool:
        """Return whether a row's name replaces its SKU. The SKU column may be that of the names."""
        if self.options.missing_skus != "name":
            return False
        if values.get("sku") and names.heading != reader.columns.heading_for("sku"):
            return False
        if reader.layout.grouped:
            return True
        # In a handmade file, a name without a quantity may be a subheading.
        amount = self.wanted.amount
        return not amount or amount in values or bool(reader.columns.by_location)

    def _extend_name(self, values: dict[str, Any]) -> None:
        """Add its parts to the name. An empty name stays empty, so that the item keeps its own."""
        parts = values.pop("name_part")
        name = values.get("name", "")
        if not name and self.heading_for("name"):
            return
        if type(name) in (str, int, float) and (extended := full_name(str(name), parts)):
            values["name"] = extended

    def _in_context(self, row: Row, cells: Sequence[Any]) -> Row:
        return self._subheadings.read(row, cells)

    def _watch(
        self, row: Row, parts: Sequence[dict[str, Any]], reader: RowReader, cells: Sequence[Any]
    ) -> None:
        self._usable_rows.add(row, parts)
        self._default_location.add(row, parts, cells)
        # A user who lists the columns has decided which ones to ignore.
        if not row.problem and not row.skip and self.layout.heading_row:
            self._evidence.add(self._doubting(reader), cells, row.values)

    def _doubting(self, reader: RowReader) -> RowReader:
        """Return a reader whose unused columns are those that nobody chose to ignore."""
        return reader

    def _confirmation(self, label: str, role: str) -> Question:
        """Ask a user who has turned guessing off for a column's role. The guess comes first."""
        answers = self.new_column(label).answers
        if role != IGNORE:
            text = Message("read it as the {role}", role=role_name(role))
            guess = answer(text, columns={label: role})
            answers = (guess, *[other for other in answers if other != guess])
        text = Message("the role of column {label!r:.60} is a guess", label=label)
        return Question("column", label, text, answers)

    def _finish(self, questions: Sequence[Question]) -> None:
        questions = [*questions, *self._subheadings.questions()]
        # The other answers may reveal the directions.
        super()._finish(questions or self._losses.questions())
