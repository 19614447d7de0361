"""Recognize the lines that were removed from an order, but that its shop system still exports."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from distinv.files.orders.verdicts import Status
from distinv.files.reading.table import Table
from distinv.files.words import flag_of, heading_of, scope_of

if TYPE_CHECKING:
    from distinv.files.suggesting.systems import RemovalRule


class RemovedLines:
    """Applies a system's `RemovalRule`. The headings select it, so it also covers saved layouts."""

    def __init__(self, table: Table) -> None:
        self._table = table

    def sign_among(self, statuses: Sequence[Status], of_order: Sequence[Status]) -> Status | None:
        """Return the status of a line that shows its removal, if any.

        `of_order` has the statuses of all lines of its order.
        """
        own = [status for status in statuses if scope_of(status.column) == "line"]
        if not own or self._rule is None:
            return None
        rule = self._rule
        if _keys_under(rule.order_column, statuses) != {rule.shipped}:
            return None
        if rule.shipped not in _keys_under(rule.line_column, of_order):
            return None
        for status in own:
            if heading_of(status.column) == rule.line_column and status.key == rule.waiting:
                return status
        return None

    @cached_property
    def exempt_lines(self) -> set[int]:
        """The numbers of the lines that need no shipping.

        Their column has no role, so the file is read again. Few files get this far.
        """
        assert self._rule is not None
        if self._rule.needs_shipping_column not in self._headings:
            return set()
        position = self._headings.index(self._rule.needs_shipping_column)
        lines = set()
        for row in self._table.cell_rows():
            if position < len(row.cells) and flag_of(row.cells[position]) is False:
                lines.add(row.line)
        return lines

    @cached_property
    def _headings(self) -> list[str]:
        return [heading_of(heading) for heading in self._table.headings]

    @cached_property
    def _rule(self) -> RemovalRule | None:
        from distinv.files.suggesting.systems import systems  # Slow to load, and often not needed.

        for system in systems():
            if system.removal is not None and system.wrote(self._headings):
                return system.removal
        return None


def _keys_under(heading: str, statuses: Iterable[Status]) -> set[str]:
    return {status.key for status in statuses if heading_of(status.column) == heading}
