"""Recognize the lines that were removed from an order, but that its shop system still exports."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from distinv.files.booking.orders.reading.line_roles import Status
from distinv.files.reading.rows.table import Table
from distinv.files.words import flag_of, heading_of, scope_of

if TYPE_CHECKING:
    from distinv.files.reading.rows.systems import RemovalRule


class RemovedLines:
    """Applies a system's `RemovalRule`. The headings select it, so it also covers saved layouts."""

    def __init__(self, table: Table) -> None:
        self._table = table

    def sign_among(self, statuses: Sequence[Status], of_order: Sequence[Status]) -> Status | None:
        """Return the status of a line that shows its removal, if any.

        `of_order` has the statuses of all lines of its order.
        """
        own = [status for status in statuses if scope_of(status.column) == "line"]
        # Only a line's own status can show its removal, and only some shop systems have a rule for
        # it. Shopify, for example, exports a removed line as "pending" in a "fulfilled" order.
        if not own or self._rule is None:
            return None
        rule = self._rule
        # Until the whole order is shipped, a waiting line may simply be shipped later.
        if _keys_under(rule.order_column, statuses) != {rule.shipped}:
            return None
        # Another line must be marked as shipped. If all lines of a "fulfilled" order are "pending",
        # nothing sets this one apart, and it counts as sold.
        if rule.shipped not in _keys_under(rule.line_column, of_order):
            return None
        for status in own:
            if heading_of(status.column) == rule.line_column and status.key == rule.waiting:
                return status
        return None

    @property
    def has_rule(self) -> bool:
        return self._rule is not None

    def needs_no_shipping(self, line: int) -> bool:
        """Return whether the file says that a line is not shipped, such as a download."""
        return self.has_rule and self._shipping_flags.get(line) is False

    def needs_shipping(self, line: int) -> bool | None:
        """Return whether a line would have been shipped, or None if the file does not say."""
        return self._shipping_flags.get(line)

    @cached_property
    def _shipping_flags(self) -> dict[int, bool | None]:
        """Their column has no role, so the file is read again."""
        assert self._rule is not None
        if self._rule.needs_shipping_column not in self._headings:
            return {}
        position = self._headings.index(self._rule.needs_shipping_column)
        self._table.other_uses[self._table.columns.label(position)] = "shipping"
        rows = self._table.cell_rows()
        return {row.line: flag_of(row.cells[position]) for row in rows if position < len(row.cells)}

    @cached_property
    def _headings(self) -> list[str]:
        return [heading_of(heading) for heading in self._table.headings]

    @cached_property
    def _rule(self) -> RemovalRule | None:
        from distinv.files.reading.rows.systems import (
            systems,  # Slow to load, and often not needed.
        )

        for system in systems():
            if system.removal is not None and system.wrote(self._headings):
                return system.removal
        return None


def _keys_under(heading: str, statuses: Iterable[Status]) -> set[str]:
    return {status.key for status in statuses if heading_of(status.column) == heading}
