"""The first look at a file: its rows, and what is wrong with them by themselves."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from distinv.errors import InvalidRequest
from distinv.files.import_rows import FileKind, ImportRow, NothingToDo, is_cancelled
from distinv.files.notation import is_total, total_of
from distinv.files.preview import Key, key_of
from distinv.files.spool import Spool
from distinv.files.table import CARRIED_CHARS, Row, Table
from distinv.files.tally import Tally
from distinv.files.words import WEIGHED

PAUSE_ROWS = 5_000
"""Then others may have their turn, and the progress is told."""


class FirstPass:
    """Puts the rows that ask for something into a spool, and tells the tally of the others."""

    def __init__(self, table: Table, kind: FileKind, tally: Tally, spool: Spool) -> None:
        self.table = table
        self.lines = 0
        self.named: dict[str, dict[str, int]] = {}
        """By location and sku: the first line that names them."""
        self.notes: dict[str, None] = {}
        self.kind = kind
        self.tally = tally
        self._spool = spool
        self._has_signs = False
        """Of corrections: some take away."""
        self._busy = 0
        """The last line that asks for something."""
        self._cancelled: set[str] = set()
        """Orders that were called off."""
        self._skips_no_code = table.columns.system is not None or (
            kind.name == "orders" and not table.is_json and not table.is_plain
        )
        """Lines without a code are no goods, but shipping, pictures or the like."""

    def run(self) -> Iterator[None]:
        """Pauses now and then. Raises InvalidRequest for what is no file of rows."""
        table = self.table
        has_orders = self.kind.name == "orders"
        adds_up = self.kind.name == "set" and (table.has_scans or table.columns.has_lots)
        orders: dict[str, int] = {}
        levels: dict[Key, list[ImportRow]] = {}
        last, reference = 0, ""
        for row in table.rows():
            if row.line != last:
                self.lines += 1
                last = row.line
                if self.lines % PAUSE_ROWS == 0:
                    yield
            if has_orders:
                reference = self._carry(row, reference)
                if self._is_cancelled(row):
                    self._cancelled.add(reference)
                if reference in self._cancelled:
                    self.tally.pass_over(row.line, "of cancelled orders")
                    continue
            each = self._read_row(row)
            if each is None:
                if row.line in self.tally.refused:
                    self.tally.broken_orders.add(reference)
            elif adds_up:
                levels.setdefault(key_of(each), []).append(each)
            else:
                self._add(each, orders.setdefault(reference, len(orders)) if has_orders else 0)
        for rows in levels.values():
            self._add_up(rows)
        self._spool.flush()
        if self.kind.name == "adjust" and not self._has_signs and not table.is_plain:
            self.notes["no number has a sign: each is added to the stock"] = None

    def _carry(self, row: Row, last: str) -> str:
        """An order may be named on its first line only."""
        if "reference" not in row.values and last and not row.problem and not self.table.is_json:
            row.values["reference"] = last
            self.notes["lines without a reference belong to the order above them"] = None
        return str(row.values.get("reference", last))[:CARRIED_CHARS]

    def _is_cancelled(self, row: Row) -> bool:
        try:
            return is_cancelled(row)
        except InvalidRequest as error:
            self.tally.refuse(row.line, error.code, str(error))
            self.tally.broken_orders.add(str(row.values.get("reference", "")))
            return False

    def _read_row(self, row: Row) -> ImportRow | None:
        table = self.table
        try:
            if row.problem:
                raise InvalidRequest(row.problem)
            if self._skips_no_code and "sku" not in row.values:
                raise NothingToDo("without a code")
            if self.kind.name == "orders" and not row.values.get("reference"):
                raise InvalidRequest("reference is missing.")
            each = self.kind.read(row)
            if each.written:
                table.marks.note(each.written)
            else:
                self.kind.check(each.quantity)
        except NothingToDo as nothing:
            if row.line != self._busy:
                self.tally.pass_over(row.line, str(nothing))
            return None
        except InvalidRequest as error:
            self.tally.refuse(row.line, error.code, str(error))
            return None
        return each

    def _note_doubts(self, row: ImportRow) -> None:
        """What is read as it stands there, and might be meant otherwise."""
        item = row.item
        if item is not None and item.scale is None and (item.unit or "").casefold() in WEIGHED:
            self.notes[
                f"items in {item.unit} have no decimals, unless a column gives their scale"
            ] = None
        if row.quantity < 0 or row.written:
            self._has_signs = True

    def _add_up(self, rows: Sequence[ImportRow]) -> None:
        """Several lines are parts of one level: scans of a code, or its lots."""
        first = rows[0]
        if len(rows) > 1:
            self.tally.scans[first.line] = len(rows)
            try:
                first = self._sum_of(rows)
            except InvalidRequest as error:
                self.tally.refuse(first.line, error.code, str(error))
                return
            self.notes["lines about one level are added up"] = None
        self._add(first, 0)

    def _sum_of(self, rows: Sequence[ImportRow]) -> ImportRow:
        if not any(row.written for row in rows):
            total = sum([row.quantity for row in rows])
            self.kind.check(total)
            return msgspec.structs.replace(rows[0], quantity=total)
        parts = [self.table.marks.read(row.written or str(row.quantity)) for row in rows]
        return msgspec.structs.replace(rows[0], written=total_of(parts))

    def _add(self, row: ImportRow, part: int) -> None:
        self._busy = row.line
        self._note_doubts(row)
        self.tally.idle.pop(row.line, None)  # of several locations one has something to say
        lines = self.named.setdefault(row.location, {})
        first = lines.setdefault(row.sku, row.line)
        if first != row.line and self.kind.says_once and not is_total(row.sku):
            message = f"{row.sku!r} is in line {first} already: which one is right?"
            self.tally.refuse(row.line, InvalidRequest.code, message)
            if self.kind.name == "set":
                message = f"{row.sku!r} is in line {row.line} again: which one is right?"
                self.tally.refuse(first, InvalidRequest.code, message)
            return
        self._spool.add(row, part)
