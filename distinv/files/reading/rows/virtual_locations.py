"""Keep the quantities at Odoo's virtual locations out of the sellable stock.

Odoo books by double entry. Its export therefore lists every sold unit at `Partners/Customers`, and
every scrapped one at `Virtual Locations/Scrap`, in the same way as the stock on a shelf.
"""

from collections.abc import Iterator
from functools import cached_property, lru_cache

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import folded
from distinv.files.questions import asking, creating
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.table import Table
from distinv.files.words import heading_of, words_for

_ROOT = words_for("virtual_root")
_GONE = words_for("virtual_gone")
_CACHED_LOCATIONS = 4_096


def without_virtual_stock(table: Table, rows: Iterator[Row]) -> Iterator[Row]:
    """Return a table's rows, so corrected that a stock list makes nothing virtual sellable."""
    if table.wanted.amount != "on_hand":
        return rows
    return map(_VirtualLocations(table).corrected, rows)


class _VirtualLocations:
    """Corrects the rows of one stock list."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._existing = set(map(folded, table.locations))
        self._unsellable = set(map(folded, table.unsellable))
        self._must_correct = lru_cache(_CACHED_LOCATIONS)(self._would_sell_virtual_stock)

    def corrected(self, row: Row) -> Row:
        """Skip a row at a virtual location, or clear the stock that an earlier import put there."""
        location = row.values.get("location")
        if not isinstance(location, str) or not self._must_correct(location):
            return row
        if folded(location) not in self._existing:
            return Row(row.line, row.values, skip=Message("at Odoo's virtual locations"))
        note = Message(
            "the stock at {location!r:.60} was read as 0, because it is a virtual location of "
            "Odoo; to keep its quantities, make the location unsellable",
            location=location,
        )
        if note not in self._table.notes:
            self._table.notes.append(note)
        return Row(row.line, row.values | {"on_hand": 0}, row.problem, row.skip)

    def _would_sell_virtual_stock(self, location: str) -> bool:
        """Return whether a location is virtual, and the user has not provided for that."""
        if folded(location) in self._unsellable:
            return False
        if self._table.is_export:  # A copy of an inventory must be exact.
            return False
        if self._is_virtual(location):
            return True
        self._ask_if_outside_warehouses(location)
        return False

    def _ask_if_outside_warehouses(self, location: str) -> None:
        """Ask about a new `Samples` beside `WH/Stock`, or `Partners/Leeds`. Both may be real."""
        if folded(location) in self._existing or self._table.options.create is not None:
            return
        root, slash, _ = location.partition("/")
        if slash:
            is_suspect = _ROOT.occurs_in(heading_of(root))
        else:
            is_suspect = self._table.layout.sku_format == "brackets" and self._has_paths
        if not is_suspect:
            return
        text = Message(
            "{location!r:.60} may be a virtual location of Odoo; if its goods are not for sale, "
            "first create it as an unsellable location",
            location=location,
        )
        raise asking(creating(text))

    def _is_virtual(self, location: str) -> bool:
        """Judge a location by its path. Other programs may have a real `Scrap` or `Partners`."""
        # Some versions put the company before a name, as in `My Company: Scrap`.
        *parents, name = [heading_of(part.rpartition(":")[2]) for part in location.split("/")]
        if parents and words_for("virtual_tree").matches(parents[0]):
            return True
        has_virtual_root = bool(parents and _ROOT.occurs_in(parents[0]))
        has_standard_name = words_for("virtual_gone", "virtual_production").matches(name)
        is_odoo_format = self._table.layout.sku_format == "brackets"
        if not is_odoo_format:
            has_standard_parent = any(map(_GONE.matches, parents))
            return has_virtual_root and (has_standard_name or has_standard_parent)
        if parents:
            return has_virtual_root or any(map(_GONE.matches, (parents[0], name)))
        return has_standard_name and self._has_paths

    @cached_property
    def _has_paths(self) -> bool:
        """Whether the file has locations like `WH/Stock`, so that bare names are outside them.

        A hand-made list with Odoo's headings may well have a real room called `Production`.
        """
        for position in self._table.columns.cells.get("location", ()):
            if any("/" in str(cell) for cell in self._table.column(position)):
                return True
        return False
