"""The events that happened before the readable history starts, but were entered within it.

Their neighbors are archived, so they cannot be replayed. They change the stock at the start
instead, unless an earlier count contains them. The ledger shows that change, until a count after
the start contains them too. From then on, the level's last count before the start must decide.
"""

from collections import Counter

from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.events.table import Event
from distinv.api.history.movements import LedgerMovement
from distinv.inventory.protocol.history import LastCount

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
        self._count_before: dict[int, LastCount | None] = {}
        """The last count that such a level had before. Protocol 3 did not record it."""

    def note_overwrite(self, movement: LedgerMovement, event: Event) -> None:
        if not self.start_seq or event.time_us < self.start_us:
            return
        self._overwritten.add(event.level)
        if event.is_count and event.level not in self._counted:
            self._counted.add(event.level)
            if movement.effect.recounts:
                self._count_before[event.level] = movement.effect.recounts[movement.line].before

    def is_counted_early(self, movement: LedgerMovement) -> bool:
        """Return whether an `ALREADY_COUNTED` line is due to a count before the start."""
        return self.start_seq > 0 and movement.balance.level not in self._counted

    def add(self, event: Event, units: int) -> int:
        """Add the units of an early event or of its correction, and return those that apply."""
        if self._needs_archive(event):
            self.uncertain.add(event.balance)
            return 0
        count = self._count_before.get(event.level)
        if count is not None and event.time_us < count.time_us:
            return 0
        self.changes[event.balance] += units
        return units

    def _needs_archive(self, event: Event) -> bool:
        if (event.overwrites or event.is_count) and event.level in self._overwritten:
            return True  # The later overwrite has hidden the difference that this one makes.
        if event.level not in self._counted:
            return False  # An `ALREADY_COUNTED` line takes back what an earlier count contains.
        if event.level not in self._count_before:
            return True
        was_counted_before = self._count_before[event.level] is not None
        return was_counted_before and event.time_us == UNKNOWN_TIME

    # --- hooks for a `TrialStart`, which can give way to an earlier one -------------------------

    def note_unread_mistake(self, command: PastCommand, movement: LedgerMovement) -> None:
        """Note that a command corrects one that precedes the start."""

    def note_correction(self, event: Event) -> None:
        """Note that an event has been corrected."""

    def note_own_date(self, event: Event) -> None:
        """Note that an event has an earlier date of its own, unless an overwrite lies between."""

    def note_gap(self) -> None:
        """Note that the events after the start do not explain a level's stock."""

    async def check_entries(self, backend: Backend) -> None:
        """Check that the commands so far need no earlier start."""

    async def check_levels(self, backend: Backend) -> None:
        """Check, after the last command, that the stock at the start is known."""
