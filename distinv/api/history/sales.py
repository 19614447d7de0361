"""The units that were sold since a time, by the time of each sale and after all corrections.

Nothing is booked before it happens, so only the commands since that time are needed.
"""

from __future__ import annotations

from collections import Counter

from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.movements import Balance, Movement
from distinv.inventory.protocol.causes import SOLD
from distinv.inventory.protocol.kinds import Kind


class SalesTally:
    """Follows all commands after `after_seq`, which is the last one before `since_us`."""

    def __init__(self, after_seq: int, since_us: int) -> None:
        self._after_seq = after_seq
        self._since_us = since_us
        self.sold: dict[str, Counter[Balance]] = {}
        """The sold units of each SKU. Returns are not subtracted."""
        self.first_moved_us: dict[str, int] = {}
        """The time of each location's earliest movement, which can precede `since_us`."""
        self._partly_counted: dict[int, dict[int, int]] = {}
        """For each command with an earlier sale, the units that did count, by level."""

    def add(self, command: PastCommand, movements: list[Movement]) -> None:
        counted: dict[int, int] = {}
        has_earlier_sale = False
        for movement in movements:
            balance = movement.balance
            time_us = _time_of(command, movement.effect)
            if time_us <= self.first_moved_us.get(balance.location, time_us):
                self.first_moved_us[balance.location] = time_us
            booked = -movement.breakdown.get(SOLD, 0)
            if not booked:
                continue
            units = self._in_period(movement, booked, time_us)
            if units != booked:
                has_earlier_sale = True
            if units:
                counted[balance.level] = counted.get(balance.level, 0) + units
                if balance.sku not in self.sold:
                    self.sold[balance.sku] = Counter()
                self.sold[balance.sku][balance] += units
        if has_earlier_sale:
            self._partly_counted[command.seq] = counted
        for effect in command.effects:
            if effect.item is not None and effect.kind == Kind.DELETE_ITEM:
                self.sold.pop(effect.item.sku, None)  # Another item may get the SKU.

    def _in_period(self, movement: Movement, units: int, time_us: int) -> int:
        """Return the sold units that count. A correction has the time of what it corrects."""
        original = movement.effect.reverses
        if not original:
            return units if time_us >= self._since_us else 0
        if original <= self._after_seq:
            return 0
        counted = self._partly_counted.get(original)
        if counted is None:
            return units
        left = counted.get(movement.balance.level, 0)
        share = min(units, -left, key=abs)
        if share:
            counted[movement.balance.level] = left + share
        return share


def _time_of(command: PastCommand, effect: PastEffect) -> int:
    stated_us = effect.about.occurred_at_us
    return command.time_us if stated_us is None else min(stated_us, command.time_us)
