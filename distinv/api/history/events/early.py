"""The events that happened before the readable history starts, but were entered within it.

Their neighbors are archived, so they cannot be replayed. They change the stock at the start
instead, unless an earlier count contains them. The ledger shows that change, until a count after
the start contains them too. From then on, the level's last count before the start must decide.
"""

from __future__ import annotations

from collections import Counter

from distinv.api.history.events.table import Event
from distinv.api.history.movements import Movement

UNKNOWN_TIME = -(2**63)
"""The time of an archived mistake, and the start of a complete history. No time is earlier."""


class EarlyEvents:
    def __init__(self, start_seq: int, start_us: int) -> None:
        self.start_seq = start_seq
        self.start_us = start_us if start_seq else UNKNOWN_TIME
        self.changes: Counter[int] = Counter()
        """The change of the stock at the start, by the number of its balance."""
        self.uncertain: set[int] = set()
        """The balances whose change only the archive could tell."""
        self._overwritten: set[int] = set()
        """The levels that have an overwrite after the start."""
        self._counted: set[int] = set()
        """Those of the levels whose overwrite is a count."""
        self._early_count_us: dict[int, int | None] = {}
        """For such a level, the time of its last count before the start, or None if it has none.

        Protocol 3 did not record it, so the level may be missing.
        """

    def note_overwrite(self, movement: Movement, event: Event) -> None:
        if not self.start_seq or event.time_us < self.start_us:
            return
        self._overwritten.add(event.level)
        effect = movement.effect
        is_count = effect.stocktake is not None or effect.counted_us is not None
        if not is_count or event.level in self._counted:
            return
        self._counted.add(event.level)
        if effect.recounts:
            before = effect.recounts[movement.line].before
            self._early_count_us[event.level] = None if before is None else before.time_us

    def add_already_counted(self, movement: Movement) -> None:
        if self.start_seq and movement.balance.level not in self._counted:
            self.changes[movement.balance.number] += sum(movement.breakdown.values())

    def add(self, event: Event, units: int) -> None:
        """Add the units of an early event, or of its correction."""
        change = self._change_by(event, units)
        if change is None:
            self.uncertain.add(event.balance)
        else:
            self.changes[event.balance] += change

    def _change_by(self, event: Event, units: int) -> int | None:
        if event.overwrites and event.level in self._overwritten:
            return None  # The later overwrite has hidden the difference that this one makes.
        if event.level not in self._counted:
            return units  # An `ALREADY_COUNTED` line takes back what an earlier count contains.
        if event.level not in self._early_count_us:
            return None
        count_us = self._early_count_us[event.level]
        if count_us is None:
            return units
        if event.time_us == UNKNOWN_TIME:
            return None
        return 0 if event.time_us < count_us else units
