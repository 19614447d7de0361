"""Add up the imported sales whose spans contain the start or the end of a report's period."""

from collections import Counter
from decimal import Decimal

from distinv.api.history.commands import PastCommand
from distinv.api.history.movements import Balance, LedgerMovement
from distinv.files.booking.history.marks import read_mark


class UncertainSales:
    def __init__(self, period_us: range) -> None:
        self._ends_us = period_us.start, period_us.stop
        self._sold: Counter[tuple[int, Balance]] = Counter()
        """The units by the seq of their sale, less those that have been corrected."""

    def add(self, command: PastCommand, movement: LedgerMovement) -> None:
        sold = -movement.breakdown.get("sold", 0)
        corrected = movement.effect.reverses, movement.balance
        if corrected in self._sold:
            self._sold[corrected] = max(0, self._sold[corrected] + sold)
        elif sold > 0 and movement.own_date is None:
            about = movement.effect.about
            since_us = read_mark(about.note).document.since_us
            moved_us = about.occurred_at_us or command.time_us
            if since_us is not None and any(since_us < end <= moved_us for end in self._ends_us):
                self._sold[command.seq, movement.balance] += sold

    def total(self) -> Decimal:
        """Return the sum, with each item in its own unit. The measures must have been found."""
        total = Decimal()
        for (_, balance), sold in self._sold.items():
            assert balance.measure is not None
            total += Decimal(sold).scaleb(-balance.measure.scale)
        return total
