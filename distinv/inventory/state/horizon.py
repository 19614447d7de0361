"""The horizon, which is the point up to which the history has been archived.

Invariants:

1. Every outcome and query result depends only on `Horizon.seq`. History up to that seq is treated
   as absent from the moment of the `Archive` command, even if its rows are still in the store.
2. No live idempotency key belongs to a command at or before the horizon.
3. The rows up to `Horizon.removed` are gone, and the opening balances are exactly the result of
   replaying them. Both change in the same transaction, so replaying the remaining rows on top of
   the opening balances always gives the current state.
4. Rows are removed in bounded steps, which depend only on the log. At the same log position, all
   servers therefore have the same rows and the same state digest.
"""

import msgspec

from distinv.inventory.protocol.history import Record
from distinv.inventory.protocol.outcomes import CountRow, CountState, ReservationRow, State

NEVER = 1 << 62


class Horizon(msgspec.Struct, frozen=True, array_like=True):
    """The horizon, and the progress of removing the history before it."""

    seq: int = 0
    """Seq of the last archived command, or 0. Expiries after that command are not archived."""
    time_us: int = 0
    """Time of that command."""
    checksum: int = 0
    """The `row_checksum` of that command. Like the ledger, it is not in the state digest."""
    removed: tuple[int, int] = (0, 0)
    """History position of the last row that has been removed."""
    step_lines: int = 0
    due_us: int = NEVER
    """Log time of the next step of the removal."""
    last_reservation: int = 0
    """Highest reservation id in the removed rows. Ids are not reused after their rows are gone."""
    last_count: int = 0

    @property
    def has_opening(self) -> bool:
        """Whether any rows have been replaced with opening balances."""
        return self.removed != (0, 0)

    def covers(self, row: ReservationRow | CountRow) -> bool:
        """Return whether a reservation or stocktake was finished at or before the horizon."""
        if isinstance(row, CountRow):
            return row.state != CountState.OPEN and row.version <= self.seq
        # An expiry has the version of the command that it follows. With the horizon at seq 40, a
        # release at seq 40 is archived, but an expiry after that command is not.
        finished_at = row.version, row.state == State.EXPIRED
        return row.state >= State.FULFILLED and finished_at <= (self.seq, False)

    def remaining(self, record: Record | None) -> Record | None:
        """Return `record`, or None if it is archived."""
        return record if record is not None and record.seq > self.seq else None


class LostRange(msgspec.Struct, frozen=True):
    """A range of commands whose ledger rows were lost to damage. Their effects remain."""

    first_seq: int
    last_seq: int
    since_us: int
    """Time of the last command before the gap, or 0."""
    until_us: int
    keys_kept: bool = True
    """Whether all their idempotency keys are known to be still in force."""


class Salvage(msgspec.Struct, frozen=True, array_like=True):
    """The point at which a store with damaged history was last salvaged.

    No command has this seq. Until archiving passes it, the opening balances are the state at this
    point, which overrides invariant 3. Earlier rows can be read, but are never replayed.
    """

    seq: int = 0
    time_us: int = 0
    last_reservation: int = 0
    last_count: int = 0
    gaps: tuple[LostRange, ...] = ()
    irreversible_to: int = 0
    """The commands up to this seq may have been reversed without a remaining trace."""

    def has_lost(self, seq: int) -> bool:
        return any(gap.first_seq <= seq <= gap.last_seq for gap in self.gaps)


NO_HORIZON = Horizon()
NO_SALVAGE = Salvage()
