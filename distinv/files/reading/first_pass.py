"""First pass of an import: parse the rows and run the checks that need no inventory data."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import asdict, replace

from distinv.errors import AnswerNeeded, InvalidQuantity, InvalidRequest
from distinv.files.booking.tally import Tally
from distinv.files.checking.item_details import ItemDetails
from distinv.files.checking.preview import Key, key_of
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import is_total, total_of
from distinv.files.reading.import_rows import FileKind, ImportRow, NothingToDo
from distinv.files.reading.spool import Spool
from distinv.files.reading.table import Row, Table
from distinv.files.words import FRACTIONAL_UNITS, PIECES
from distinv.layout import IGNORE
from distinv.model import Question

PAUSE_ROWS = 5_000
"""Number of lines to read before pausing to report progress and let other tasks run."""


class FirstPass:
    """Stores the valid rows in the spool, and records rejected and ignored lines in the tally."""

    def __init__(self, table: Table, kind: FileKind, tally: Tally, spool: Spool) -> None:
        self.table = table
        self.lines = 0
        self.named: dict[str, dict[str, int]] = {}
        """The first line that mentions each level, by location and SKU."""
        self.notes: dict[str, None] = {}
        self.kind = kind
        self.tally = tally
        self._spool = spool
        self._last_active_line = 0
        """Number of the most recent line that was neither rejected nor ignored."""
        has_parts = table.layout.repeated_lines == "add" or "lot" in table.layout.columns.values()
        self._adds_up = kind.name == "set" and (table.has_scans or has_parts)
        self._lots: dict[tuple[Key, str], tuple[int, str]] = {}
        """The first line of each lot of each level, and the ignored cells of that line."""
        self.last_sku = ""
        self._levels: dict[Key, list[ImportRow]] = {}
        """The rows that are to be added up."""
        self._repeats: dict[str, list[ImportRow]] = {}
        """The further lines of each item that an `items` file lists more than once."""
        self.invalid: list[tuple[Key, int]] = []
        """The level and number of each invalid line that would have been merged with others."""
        self._times: dict[Key, int | None] = {}
        """The `occurred_at` of each level whose lines are added up."""
        self._unreadable: list[Question] = []
        """The error of the first line that cannot be read, if there is one."""
        self.details = ItemDetails(table, tally)
        self.skus: Mapping[str, str] = {}
        """The SKU that stands in for each of some codes in the file."""
        self._skips_no_code = table.layout.grouped
        """Whether to ignore lines without a SKU, such as shipping charges or product images."""

    def run(self) -> Iterator[None]:
        """Read the file, yielding periodically. Raises InvalidRequest if it is not a table."""
        last = 0
        for row in self._rows():
            if row.line != last:
                self.lines += 1
                last = row.line
                if self.lines % PAUSE_ROWS == 0:
                    yield
            if self.skus and (sku := self.skus.get(str(row.values.get("sku", "")))):
                row.values["sku"] = sku
            self._take(row)
        for rows in self._levels.values():
            self._add_up(rows)
        self._levels.clear()
        self._merge_repeated_items()
        self._spool.flush()
        for (sku, location), line in self.invalid if self._adds_up else ():
            if first := self.named.get(location, {}).get(sku):
                self.tally.merge(first, line)  # A sum is not booked without its invalid lines.
        signs = (row.quantity < 0 or row.written for row in self._spool)
        if self.kind.name == "adjust" and not self.table.is_plain and not any(signs):
            self.notes["all quantities are positive, so the import only adds stock"] = None

    def _rows(self) -> Iterator[Row]:
        try:
            yield from self.table.rows()
        except AnswerNeeded as error:
            # There will be no report, so the error must also show what the lines have revealed.
            if self.table.is_json and error.questions[0].kind == "missing_column":
                raise  # Every object was rejected for that reason.
            self.tally.questions.pop(("repeated_level", ""), None)  # A column may explain them.
            questions = *error.questions, *self.tally.questions.values(), *self._unreadable
            raise asking(*questions) from None

    def _take(self, row: Row) -> None:
        if (each := self._read_row(row)) is None:
            return
        self.details.note(row, each)
        self.last_sku = each.sku
        if not self._adds_up:
            self._add(each, 0)
            return
        rows = self._levels.setdefault(key_of(each), [])
        if rows:
            self.tally.merge(rows[0].line, each.line)
            self.notes["lines with the same SKU and location were added up"] = None
        if rows and not (each.written or rows[-1].written) and each.unit == rows[-1].unit:
            rows[-1] = replace(rows[-1], quantity=rows[-1].quantity + each.quantity)
        else:
            rows.append(each)

    def _read_row(self, row: Row) -> ImportRow | None:
        try:
            parsed = self._parse(row)
        except NothingToDo as nothing:
            if row.line != self._last_active_line:
                self.tally.ignore(row.line, str(nothing))
        except InvalidRequest as error:
            self._reject(row, error)
        else:
            # The line may have been ignored because another of its quantities is blank.
            self.tally.ignored.pop(row.line, None)
            self._last_active_line = row.line
            return parsed
        return None

    def _parse(self, row: Row) -> ImportRow:
        if row.problem:
            raise InvalidRequest(row.problem)
        if row.skip:
            raise NothingToDo(row.skip)
        if self._skips_no_code and "sku" not in row.values:
            raise NothingToDo("without a SKU")
        if self.kind.name == "set" and "occurred_at" in row.values:
            if row.values.get("reason") == "count":
                self.notes["the reported changes leave out counts that have an occurred_at"] = None
            else:
                self.notes["occurred_at was ignored in lines whose reason is not 'count'"] = None
                del row.values["occurred_at"]
        each = self.kind.read(row)
        if "lot" in row.values and self.kind.name == "set" and not is_total(each.sku):
            self._adds_up = True  # The keys of a JSON file are not known in advance.
            if self.table.layout.repeated_lines != "add" and not self.table.has_scans:
                self._check_lot(each, *row.values["lot"])
        if self._adds_up or self.kind.count:
            at = each.about.occurred_at_us
            if self._times.setdefault(key_of(each), at) != at:
                raise InvalidRequest(
                    f"{each.sku!r} already appears with another occurred_at; give its lines the "
                    "same time to add them up, or keep only the latest count"
                )
        if each.written:
            self.table.number_format.note(each.written)
        else:
            self.kind.check(each.quantity)
        return each

    def _check_lot(self, row: ImportRow, lot: str, ignored: str) -> None:
        """Ask if the lines of one lot differ in an ignored column, which may hold the day."""
        first, expected = self._lots.setdefault((key_of(row), lot), (row.line, ignored))
        if ignored != expected:
            raise asking(self._repeat(f"line {first} has the same lot or bin of {row.sku!r}"))

    def _reject(self, row: Row, error: InvalidRequest) -> None:
        self.tally.reject_for(row.line, error)
        if self._adds_up or self.kind.count:
            location = str(row.values.get("location", "")) or self.kind.location
            self.invalid.append(((str(row.values.get("sku", "")), location), row.line))
        if not self._unreadable and not isinstance(error, AnswerNeeded):
            self._unreadable.append(Question("line", "", f"line {row.line}: {error}"))

    def _add_up(self, rows: Sequence[ImportRow]) -> None:
        """Merge several lines for one level, such as repeated scans or lots, into one row."""
        try:
            row = self._sum_of(rows) if len(rows) > 1 else rows[0]
            if not row.written:
                self.kind.check(row.quantity)
        except InvalidRequest as error:
            self.tally.reject_for(rows[0].line, error)
        else:
            self._add(row, 0)

    def _sum_of(self, rows: Sequence[ImportRow]) -> ImportRow:
        parts = [self.table.number_format.read(row.written or str(row.quantity)) for row in rows]
        stated = {part.unit or row.unit for part, row in zip(parts, rows, strict=True)}
        if len({"" if unit.casefold() in PIECES else unit.casefold() for unit in stated}) > 1:
            units = " and ".join(map(repr, sorted(stated)))
            raise InvalidQuantity(
                f"cannot add up quantities in different units ({units:.60}); use the same unit in "
                "every line for this item"
            )
        return replace(rows[0], written=total_of(parts), unit=max(stated))

    def _add(self, row: ImportRow, part: int) -> None:
        first = self.named.setdefault(row.location, {}).setdefault(row.sku, row.line)
        item = row.item
        if item and item.scale is None and (item.unit or "").casefold() in FRACTIONAL_UNITS:
            self.notes[
                f"items measured in {item.unit} allow only whole numbers; add a 'scale' column "
                "to allow decimals"
            ] = None
        if first == row.line or self.kind.name not in ("items", "set") or is_total(row.sku):
            self._spool.add(row, part)
        elif item is not None:
            self._repeats.setdefault(row.sku, []).append(row)
        else:
            for line, cause in (
                (row.line, f"{row.sku!r} already appears in line {first}"),
                (first, f"{row.sku!r} appears again in line {row.line}"),
            ):
                self.tally.reject(line, InvalidRequest.code, self._repeat(cause))

    def _repeat(self, cause: str) -> Question:
        """Ask about two lines for one level. No answer drops either of them."""
        answers = [answer("add up such lines", repeated_lines="add")]
        is_placed = self.table.heading_for("location") or self.table.columns.by_location
        for label in [at for at, role in self.table.unconfirmed.items() if role == IGNORE][:3]:
            for role in ("variant",) if is_placed else ("location", "variant"):
                answers.append(answer(f"read {label!r:.60} as the {role}", columns={label: role}))
        text = f"{cause}; the lines may be parts of its stock, or its stock at different times"
        return Question("repeated_level", "", text, tuple(answers))

    def _merge_repeated_items(self) -> None:
        """Merge the lines of an item, such as one per location, unless they contradict."""
        for first in self._spool if self._repeats else ():
            for row in self._repeats.pop(first.sku, ()):
                assert first.item is not None
                assert row.item is not None
                known, fields = asdict(first.item), asdict(row.item)
                new = {name: at for name, at in fields.items() if at not in (None, known[name])}
                if others := [name for name in new if known[name] is not None]:
                    cause = f"{row.sku!r} already appears with another value for {others[0]}"
                    self.tally.reject(row.line, InvalidRequest.code, f"{cause}; correct one line")
                    continue
                self.tally.merge(first.line, row.line)
                self.notes["lines with the same SKU were merged"] = None
                if new:
                    first = replace(first, item=replace(first.item, **new))
                    self._spool.replaced[first.line] = first
