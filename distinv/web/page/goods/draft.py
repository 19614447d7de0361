"""The lines that the scan screen has collected but not booked yet.

A draft lives in the fields of the screen's form, and the web process stores nothing. Every request
reads the draft from its fields, changes it, and renders it again. A request can therefore be
repeated, also against another process.
"""

import re
import secrets
from collections import Counter
from collections.abc import Mapping

from attrs import define, field

from distinv.model import Item
from distinv.web.page.frame.language import FormError, QuantityQuestioned
from distinv.web.page.frame.typed_quantities import typed_quantity
from distinv.web.page.frame.visit import Visit

LINES_MAX = 500
FIELDS_PER_LINE = 4
CODE_CHARS_MAX = 128
_LINE_FIELD = re.compile(r"(?P<kind>sku|code)\.(?P<id>[0-9a-f]{1,8})")
_TYPED_AMOUNT = re.compile(r"[0-9]{1,3}|[0-9]*[.,][0-9]+")
"""Matches input in the barcode field that may be the amount of the item that was just scanned."""


@define
class DraftLine:
    code: str
    """The item's SKU, or the scanned code while the line has no item."""
    has_item: bool
    text: str = ""
    """The quantity as it is entered, or the number of scans while the line has no item."""
    confirmed: str = ""
    """A quantity that is not questioned, because it was confirmed or results from scans."""
    unit: str = ""
    """The unit in which the quantity was entered. The item may have another one by now."""
    id: str = field(factory=lambda: secrets.token_hex(4))

    @property
    def scans(self) -> int:
        """The number of scans of a line without an item. A tampered field counts as one."""
        if self.text.isdecimal() and len(self.text) < 7:
            return int(self.text)
        return 1


@define
class CheckedLine:
    line: DraftLine
    item: Item | None = None
    quantity: int = 0
    """The quantity to book, or 0 if the line needs attention."""
    problem: str = ""
    is_questioned: bool = False


def line_of(item: Item, quantity: str) -> DraftLine:
    """Return a line whose quantity nobody has typed, so that it needs no confirmation."""
    return DraftLine(item.sku, has_item=True, text=quantity, confirmed=quantity, unit=item.unit)


def _read_lines(fields: Mapping[str, str]) -> list[DraftLine]:
    """Return the lines in a form. This is the inverse of `Draft.fields`."""
    lines = []
    for name, code in fields.items():
        found = _LINE_FIELD.fullmatch(name)
        if found is None:
            continue
        line_id = found["id"]
        line = DraftLine(
            code,
            has_item=found["kind"] == "sku",
            text=fields.get(f"quantity.{line_id}", "").strip(),
            confirmed=fields.get(f"confirmed.{line_id}", ""),
            unit=fields.get(f"unit.{line_id}", ""),
            id=line_id,
        )
        lines.append(line)
    return lines


class Draft:
    def __init__(self, visit: Visit, fields: Mapping[str, str]) -> None:
        """Read the lines, newest first. A code that has been assigned since gets its item."""
        self._visit = visit
        self._copy = visit.stock.copy
        self.lines = _read_lines(fields)
        # A chosen line moves to the top, so going from the oldest keeps their order.
        without_item = [line for line in reversed(self.lines) if not line.has_item]
        for line in without_item:
            skus = self._copy.scanned(line.code)
            if len(skus) == 1:
                self.choose(line.id, skus[0])

    def fields(self) -> dict[str, str]:
        """Return the form fields from which this draft can be read again."""
        fields = {}
        for line in self.lines:
            kind = "sku" if line.has_item else "code"
            fields[f"{kind}.{line.id}"] = line.code
            fields[f"quantity.{line.id}"] = line.text
            fields[f"confirmed.{line.id}"] = line.confirmed
            fields[f"unit.{line.id}"] = line.unit
        return fields

    def scan(self, code: str, quantity: str = "") -> bool:
        """Add a scan, and return whether there was room for it. An unknown code gets a line too."""
        skus = self._copy.scanned(code) or self._copy.scanned(code.strip())
        if len(skus) == 1 and quantity:
            unit = self._copy.items[skus[0]].unit
            return self._put_first(DraftLine(skus[0], has_item=True, text=quantity, unit=unit))
        if len(skus) == 1:
            return self._add(self._copy.items[skus[0]], 1)
        code = code.strip()[:CODE_CHARS_MAX]
        if quantity:
            return self._put_first(DraftLine(code, has_item=False, text=quantity))
        if not skus and self._is_amount_of_newest(code):
            self.lines[0].text = code
            return True
        return self._add_code(code)

    def _is_amount_of_newest(self, code: str) -> bool:
        """Return whether the input is the quantity that the newest line is waiting for."""
        if not self.lines or self.lines[0].text:
            return False
        return _TYPED_AMOUNT.fullmatch(code) is not None

    def _add_code(self, code: str) -> bool:
        """Count a scan of a code that is unknown or shared, until an item is chosen for it."""
        for line in self.lines:
            if not line.has_item and line.code == code:
                line.text = str(line.scans + 1)
                return self._put_first(line)
        return self._put_first(DraftLine(code, has_item=False, text="1"))

    def choose(self, line_id: str, sku: str) -> None:
        """Give an item to a line whose code is unknown or shared."""
        if sku not in self._copy.items:
            return
        for line in self.lines:
            if line.id == line_id and not line.has_item:
                self.remove(line_id)
                if line.text == str(line.scans):
                    self._add(self._copy.items[sku], line.scans)
                else:  # The quantity was typed during an outage.
                    self.scan(sku, line.text)
                return

    def remove(self, line_id: str) -> None:
        self.lines = [line for line in self.lines if line.id != line_id]

    def _add(self, item: Item, count: int) -> bool:
        """Add to an item's line. Each scan of a weighed item starts a line without a quantity."""
        if item.scale:
            return self._put_first(DraftLine(item.sku, has_item=True, unit=item.unit))
        for line in self.lines:
            if not line.has_item or line.code != item.sku:
                continue
            quantity = self.check(line).quantity
            if quantity:  # A line that needs attention is left as the visitor entered it.
                line.text = line.confirmed = str(quantity + count)
                return self._put_first(line)
        return self._put_first(line_of(item, str(count)))

    def _put_first(self, line: DraftLine) -> bool:
        """Move or add a line to the top, and return whether there was room for it."""
        self.remove(line.id)
        if len(self.lines) >= LINES_MAX:
            return False
        self.lines.insert(0, line)
        return True

    def has_former_unit(self, line: DraftLine) -> bool:
        item = self._copy.items.get(line.code)
        return item is not None and line.unit not in ("", item.unit)

    def check(self, line: DraftLine) -> CheckedLine:
        """Return a line's item and quantity, or the reason why the line cannot be booked."""
        _ = self._visit.language
        item = self._copy.items.get(line.code) if line.has_item else None
        if item is None:
            if not line.has_item and self._copy.scanned(line.code):
                return CheckedLine(line, problem=_("Several items have this barcode. Choose one."))
            return CheckedLine(line, problem=_("No item has the code “{code}”.", code=line.code))
        if self.has_former_unit(line):
            cause = _.unit_change(item, line.unit)
            advice = _("Scan the item again, and remove this line.")
            return CheckedLine(line, item, 0, f"{cause} {advice}")
        if not line.text and item.scale:
            return CheckedLine(line, item, 0, _("Enter the quantity in {unit}.", unit=item.unit))
        try:
            quantity = typed_quantity(self._visit, line.text or "0", item, line.confirmed)
        except FormError as error:
            return CheckedLine(line, item, 0, str(error), isinstance(error, QuantityQuestioned))
        if not quantity:
            return CheckedLine(line, item, 0, _("Enter a quantity above 0."))
        return CheckedLine(line, item, quantity)

    def totals(self) -> Counter[str]:
        """Return the quantity of each item, without the lines that need attention."""
        totals = Counter[str]()
        for checked in map(self.check, self.lines):
            totals[checked.line.code] += checked.quantity
        return +totals  # The unary plus drops the totals of 0.
