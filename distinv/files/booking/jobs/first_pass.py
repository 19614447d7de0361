"""First pass of an import: parse the rows and run the checks that need no inventory data."""

from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import asdict, replace

from distinv._util.messages import Message, join_messages, text_of
from distinv.errors import AnswerNeeded, InvalidQuantity, InvalidRequest
from distinv.files.booking.jobs.spool import Spool
from distinv.files.booking.report.tally import Tally
from distinv.files.booking.stock.item_details import ItemDetails
from distinv.files.booking.stock.named_items import FileNames
from distinv.files.formats.cell_formats import is_blank, is_total, number_of, total_of
from distinv.files.formats.cells import BACKSLASH_QUOTES
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.dating import dated_rows
from distinv.files.reading.rows.import_rows import FileKind, ImportRow, NothingToDo, key_of
from distinv.files.reading.rows.missing_skus import (
    ask_about_missing_skus,
    identify_by_name,
    sku_of_name,
)
from distinv.files.reading.rows.row_reader import Lot, Row
from distinv.files.reading.rows.table import Table
from distinv.files.reading.rows.virtual_locations import without_virtual_stock
from distinv.files.role_names import role_name
from distinv.files.words import FRACTIONAL_UNITS, PIECES
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import IGNORE
from distinv.model import TRANSIT, Question

PAUSE_ROWS = 5_000
"""Number of lines to read before pausing to report progress and let other tasks run."""

# These texts can apply to every line, so they are built only once.
_NO_SKU = Message("without a SKU")
_NO_COPY_IN_TRANSIT = Message(
    "goods in transit cannot be copied; receive them before the export, or enter another location"
)
_ADDED_UP = Message("lines with the same SKU and location were added up")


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
        self.spool = spool
        self._last_active_line = 0
        """Number of the most recent line that was neither rejected nor ignored."""
        has_parts = table.layout.repeated_lines == "add" or "lot" in table.layout.columns.values()
        self._adds_up = kind.name == "set" and (table.has_scans or has_parts)
        self._lots: dict[tuple[LevelKey, str], tuple[int, str]] = {}
        """The first line of each lot of each level, and the ignored cells of that line."""
        self.last_sku = ""
        self._levels: dict[LevelKey, list[ImportRow]] = {}
        """The rows that are to be added up."""
        self._repeats: dict[str, list[ImportRow]] = {}
        """The further lines of each item that an `items` file lists more than once."""
        self.invalid: list[tuple[LevelKey, int]] = []
        """The level and number of each invalid line that would have been merged with others."""
        self.zero_rows: dict[int, ImportRow] = {}
        """The ignored movements of 0 units, by line. They may correct a booked document."""
        self._times: dict[LevelKey, int | None] = {}
        """The `occurred_at` of each level whose lines are added up."""
        self._unreadable: list[Question] = []
        """The error of the first line that cannot be read, if there is one."""
        self.details = ItemDetails(table, tally)
        self.skus: Mapping[str, str] = {}
        """The SKU that stands in for each of some codes in the file."""
        self.variant_skus: Mapping[tuple[str, str], str] = {}
        """The same by code and name, for the codes that stand for several items."""
        self.file_names = FileNames()
        self._is_from_shop = table.layout.grouped
        """Whether to expect lines without goods, such as shipping charges or product images."""

    def run(self) -> Iterator[None]:
        """Read the file, yielding periodically. Raises InvalidRequest if it is not a table."""
        last_line = 0
        for row in without_virtual_stock(self.table, self._rows()):
            if row.line != last_line:  # A line can have a row for each of several locations.
                self.lines += 1
                last_line = row.line
                if self.lines % PAUSE_ROWS == 0:
                    yield
            if "sku" in row.values:
                self._identify(row)
            self._take(row)
        if self._adds_up:
            self._add_up_levels()
        self._merge_repeated_items()
        self._note_missing_signs()

    def _identify(self, row: Row) -> None:
        """Note a row's name, and replace its code if an earlier pass has found its item."""
        values = row.values
        if "row_name" in values and not row.skip:
            name = values["row_name"].text
            if sku := self.variant_skus.get((str(values["sku"]), name)):
                if sku != sku_of_name(name) or not values["row_name"].variant:
                    values["sku"] = sku
                    return
                identify_by_name(values)
            self.file_names.note(str(values["sku"]), values["row_name"])
        if self.skus and (sku := self.skus.get(str(values["sku"]))):
            values["sku"] = sku

    def unspooled_skus(self) -> list[str]:
        """Return the SKUs of the lines that are not spooled, but may affect what is booked."""
        return [sku for (sku, _), _ in self.invalid]

    def _add_up_levels(self) -> None:
        """Store the sum for each level, now that all of its lines are known."""
        for rows in self._levels.values():
            self._add_up(rows)
        self._levels.clear()
        for (sku, location), invalid_line in self.invalid:
            first_line = self.named.get(location, {}).get(sku)
            if first_line:  # A sum is not booked without its invalid lines.
                self.tally.merge(first_line, invalid_line)

    def _note_missing_signs(self) -> None:
        """Warn if another program's adjustments only add, since it may write losses unsigned."""
        if self.kind.name != "adjust" or self.table.is_plain:
            return
        may_subtract = any(row.quantity < 0 or row.written for row in self.spool)
        if not may_subtract:
            self.notes[Message("all quantities are positive, so the import only adds stock")] = None

    def _rows(self) -> Iterator[Row]:
        """Yield the table's rows. If it asks a question, add those about single lines."""
        try:
            yield from dated_rows(self.table)
        except AnswerNeeded as error:
            # There will be no report, so the error must also show what the lines have revealed.
            if self.table.is_json and error.questions[0].kind == "missing_column":
                raise  # Every object was rejected for that reason.
            self.tally.questions.pop(("repeated_level", ""), None)  # A column may explain them.
            if error.questions[0].subject == "sku":  # No line has a SKU.
                self.tally.questions.pop(("missing_skus", "sku"), None)
            questions = *error.questions, *self.tally.questions.values(), *self._unreadable
            raise asking(*questions) from None

    def _take(self, row: Row) -> None:
        """Parse a row, and store it or hold it back to be added up."""
        if row.problem == BACKSLASH_QUOTES and self.table.options.backslash_escapes is None:
            raise _backslash_question(row.line)
        parsed = self._read_row(row)
        if parsed is None:
            return
        self.details.note(row, parsed)
        self.last_sku = parsed.sku
        if self._adds_up:
            self._hold_for_sum(parsed)
        else:
            self._add(parsed, 0)

    def _hold_for_sum(self, row: ImportRow) -> None:
        """Keep a row with the others of its level.

        Integers are added at once, to save memory. Other numbers must wait until the whole file has
        shown its decimal mark.
        """
        held = self._levels.setdefault(key_of(row), [])
        if not held:
            held.append(row)
            return
        self.tally.merge(held[0].line, row.line)
        self.notes[_ADDED_UP] = None
        last = held[-1]
        if row.written or last.written or row.unit != last.unit:
            held.append(row)
        else:
            held[-1] = replace(last, quantity=last.quantity + row.quantity)

    def _read_row(self, row: Row) -> ImportRow | None:
        """Return the parsed row, or None after recording why it is ignored or rejected."""
        try:
            parsed = self._parse(row)
        except NothingToDo as nothing:
            if row.line != self._last_active_line:
                self.tally.ignore(row.line, text_of(nothing))
        except InvalidRequest as error:
            self._reject(row, error)
        else:
            # The line may have been ignored because another of its quantities is blank.
            self.tally.ignored.pop(row.line, None)
            self._last_active_line = row.line
            return parsed
        return None

    def _parse(self, row: Row) -> ImportRow:
        """Parse and check a row. Raises NothingToDo or InvalidRequest."""
        if row.problem:
            raise InvalidRequest(row.problem)
        if row.skip:
            raise NothingToDo(row.skip)
        if "sku" not in row.values:
            self._check_missing_sku(row)
        if self.kind.name == "set" and row.values.get("location") == TRANSIT:
            if TRANSIT in self.table.locations:  # The inventory's own export lists these goods.
                raise NothingToDo(Message("with goods in transit"))
            raise InvalidRequest(_NO_COPY_IN_TRANSIT)
        parsed = self.kind.read(row)
        if "lot" in row.values and self.kind.name == "set" and not is_total(parsed.sku):
            self._adds_up = True  # The keys of a JSON file are not known in advance.
            self._check_lot(parsed, row.values["lot"])
        if self._adds_up or (self.kind.count and not self.table.dates.has_dated_parts):
            self._check_same_time(parsed)
        if parsed.written:  # The quantity is checked once the decimal mark is known.
            self.table.number_format.note(parsed.written)
        else:
            self.note_if_zero(parsed)
            self.kind.check(parsed.quantity)
        return parsed

    def note_if_zero(self, row: ImportRow) -> None:
        if not row.quantity and self.kind.wanted.subject == "changes":
            self.zero_rows[row.line] = row

    def _check_missing_sku(self, row: Row) -> None:
        """Ignore or ask about a line without a SKU. Return if the user can only correct it."""
        choice = self.table.options.missing_skus
        name = row.values["row_name"].text if "row_name" in row.values else ""
        has_goods = self._has_goods(row, name)
        if choice == "skip" or (self._is_from_shop and not has_goods):
            raise NothingToDo(_NO_SKU)
        may_be_charge = self._is_from_shop or self.kind.name == "expect"
        if choice is None and has_goods and (name or may_be_charge):
            raise asking(ask_about_missing_skus(name or None, may_skip=may_be_charge))
        if choice == "name" and has_goods:
            raise InvalidRequest(Message("this line has neither a SKU nor a name; enter one"))

    def _has_goods(self, row: Row, name: str) -> bool:
        """Return whether leaving out a line would lose an item, stock or a sale."""
        amount = self.kind.wanted.amount
        if not amount:
            return bool(name)
        quantity = row.values.get(amount)
        return not is_blank(quantity) and number_of(str(quantity)) != 0

    def _check_same_time(self, row: ImportRow) -> None:
        """Reject a second time for one level, because a recount must not be added to a count."""
        time_us = row.about.occurred_at_us
        first_time_us = self._times.setdefault(key_of(row), time_us)
        if time_us != first_time_us:
            raise InvalidRequest(
                Message(
                    "{sku!r} already appears with another time; give its lines the "
                    "same time to add them up, or keep only the latest count",
                    sku=row.sku,
                )
            )

    def _check_lot(self, row: ImportRow, lot: Lot) -> None:
        """Ask if the lines of one lot differ in an ignored column, which may hold the day.

        The same lot on two days is the same stock, so adding up its lines would double it.
        """
        if self.table.layout.repeated_lines == "add" or self.table.has_scans:
            return
        lot_key = key_of(row), lot.name
        first_line, first_cells = self._lots.setdefault(lot_key, (row.line, lot.ignored_cells))
        if lot.ignored_cells != first_cells:
            cause = Message(
                "line {line} has the same lot or bin of {sku!r}", line=first_line, sku=row.sku
            )
            raise asking(self._ask_about_repeat(cause))

    def _reject(self, row: Row, error: InvalidRequest) -> None:
        """Reject a line, and remember its level so that no incomplete sum is booked there."""
        self.tally.reject_for(row.line, error)
        if self._adds_up or self.kind.count:
            sku = str(row.values.get("sku", ""))
            location = str(row.values.get("location", "")) or self.kind.location or ""
            self.invalid.append(((sku, location), row.line))
        if not self._unreadable and not isinstance(error, AnswerNeeded):
            text = Message("line {line}: {cause}", line=row.line, cause=text_of(error))
            self._unreadable.append(Question("line", "", text))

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
        """Return the first row with the total of all. Raises InvalidQuantity if units differ."""
        parts = [self.table.number_format.read(row.written or str(row.quantity)) for row in rows]
        spellings = {part.unit or row.unit for part, row in zip(parts, rows, strict=True)}
        units = {"" if unit.casefold() in PIECES else unit.casefold() for unit in spellings}
        if len(units) > 1:
            raise InvalidQuantity(
                Message(
                    "cannot add up quantities in different units ({units:.60}); use the same unit "
                    "in every line for this item",
                    units=join_messages(Message(" and "), map(repr, sorted(spellings))),
                )
            )
        unit = max(spellings)  # All mean the same, and this prefers a stated unit to none.
        return replace(rows[0], written=total_of(parts), unit=unit)

    def _add(self, row: ImportRow, part: int) -> None:
        """Store a row in a `part` of the spool, unless it would overwrite an earlier line."""
        first_line = self.named.setdefault(row.location, {}).setdefault(row.sku, row.line)
        if row.about.occurred is not None:
            self.table.dates.has_dated_rows = True
        item = row.item
        if item and item.scale is None and (item.unit or "").casefold() in FRACTIONAL_UNITS:
            note = Message(
                "items measured in {unit} allow only whole numbers; add a 'scale' column "
                "to allow decimals",
                unit=item.unit,
            )
            self.notes[note] = None
        overwrites = first_line != row.line and self.kind.name in ("items", "set")
        # A name that several products share is rejected later, and must not be added up.
        if not overwrites or is_total(row.sku) or self.file_names.is_shared(row.sku):
            self.spool.add(row, part)
        elif item is not None:
            self._repeats.setdefault(row.sku, []).append(row)
        else:
            self._reject_both(first_line, row)

    def _reject_both(self, first_line: int, row: ImportRow) -> None:
        """Reject two lines that set the same level, because either could be the wrong one."""
        cause = Message("{sku!r} already appears in line {line}", sku=row.sku, line=first_line)
        self.tally.reject(row.line, InvalidRequest.code, self._ask_about_repeat(cause))
        cause = Message("{sku!r} appears again in line {line}", sku=row.sku, line=row.line)
        self.tally.reject(first_line, InvalidRequest.code, self._ask_about_repeat(cause))

    def _ask_about_repeat(self, cause: str) -> Question:
        """Ask whether to add up two lines for one level, or tell them apart by another column."""
        table = self.table
        is_placed = table.heading_for("location") or table.columns.by_location
        roles = ("variant",) if is_placed else ("location", "variant")
        ignored = [label for label, role in table.guessed_roles.items() if role == IGNORE]
        answers = [answer(Message("add up such lines"), repeated_lines="add")]
        for label in ignored[:3]:
            for role in roles:
                action = Message(
                    "read {label!r:.60} as the {role}", label=label, role=role_name(role)
                )
                answers.append(answer(action, columns={label: role}))
        text = Message(
            "{cause}; the lines may be parts of its stock, or its stock at different times",
            cause=cause,
        )
        return Question("repeated_level", "", text, tuple(answers))

    def _merge_repeated_items(self) -> None:
        """Merge the lines of an item, such as one per location, into its first line."""
        if not self._repeats:
            return
        for first in self.spool:
            merged = first
            for row in self._repeats.pop(first.sku, ()):
                merged = self._merge_item(merged, row)
            if merged != first:
                self.spool.replaced[first.line] = merged

    def _merge_item(self, first: ImportRow, row: ImportRow) -> ImportRow:
        """Return `first` with the fields that `row` adds. Reject `row` if the two contradict."""
        assert first.item is not None
        assert row.item is not None
        item = first.item
        known = asdict(item) | {"components": first.kit}
        added = {}
        for name, value in (asdict(row.item) | {"components": row.kit}).items():
            if value is None or value == known[name]:
                continue
            if known[name] is not None:
                cause = Message(
                    "{sku!r} already appears with another value for {role}; correct one line",
                    sku=row.sku,
                    role=role_name(name),
                )
                self.tally.reject(row.line, InvalidRequest.code, cause)
                return first
            added[name] = value
        self.tally.merge(first.line, row.line)
        self.notes[Message("lines with the same SKU were merged")] = None
        if kit := added.pop("components", None):
            first = replace(first, kit=kit, written_parts=row.written_parts)
        return replace(first, item=replace(item, **added))


def _backslash_question(line: int) -> AnswerNeeded:
    """This stops the whole file, because the rest of a misread cell can look like valid lines."""
    text = Message("line {line}: {cause}", line=line, cause=BACKSLASH_QUOTES)
    escapes = answer(Message("read backslashes as escapes"), backslash_escapes=True)
    return asking(Question("backslash_escapes", "", text, (escapes,)))
