"""The checkers' oracle, which replays the committed log in the reference model.

The reference model covers only commands. This module adds sessions, revocations, the cluster's
protocol version, and the position of each change in the history.
"""

from bisect import bisect
from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple, TypeAlias

from attrs import define

from distinv.config import Limits
from distinv.entry import Entry, EntryKind
from distinv.inventory.state.numbering import SkippedRange
from distinv.testing.reference.model import Operation, ReferenceModel, Result
from distinv.testing.reference.operations import LevelKey
from distinv.wire.batch import (
    CloseSession,
    ClusterSettings,
    OpenCommand,
    PluginSwitch,
    Revocation,
    SessionCommand,
    decode_batch,
    unique_session_id,
)
from distinv.wire.versions import NEWEST_PROTOCOL, OLDEST_ON_NETWORK

HistoryPosition: TypeAlias = tuple[int, int]
"""A position in the history, as a (seq, rows) pair.

`seq` identifies the latest command, or expiry at a short level. `rows` counts the history rows
since then, each of which holds either expiries or signals of ready backorders.
"""

SESSION_KEPT_US = 24 * 3_600 * 1_000_000
"""Idle time, measured in log time, after which a session expires."""


class Figures(NamedTuple):
    """The fields by which the read of a level is checked."""

    on_hand: int = 0
    reserved: int = 0
    committed: int = 0
    waiting: int = 0
    shortfall: int = 0
    incoming: int = 0
    in_transit: int = 0


@define
class _Session:
    nonce: int
    name: str
    used_us: int
    """The log timestamp of the last command in this session."""
    last: int = 0
    closed: bool = False


class LogModel(ReferenceModel):
    """A reference model that consumes log entries."""

    def __init__(self, limits: Limits) -> None:
        super().__init__(limits)
        self.protocol = 1
        """The protocol that the log has recorded."""
        self.sent: dict[bytes, tuple[Sequence[Operation], str | None]] = {}
        """The operations and idempotency key of each command, by its encoded bytes."""
        self.position: HistoryPosition = (0, 0)
        self.positions: list[HistoryPosition] = []
        """For each item of `changes`, the position in the history at which the change happened."""
        self.sessions: dict[int, _Session] = {}
        self.owners: dict[int, str] = {}
        """Client name of every session, including expired sessions."""
        self.outcomes: dict[tuple[int, int], Result | None] = {}
        """Results by session and command number. A cancelled command has the result None."""
        self.switches: list[PluginSwitch] = []
        self._nonces: dict[int, int] = {}
        self._revoked: list[str] = []
        self._archived: Counter[str] = Counter()
        self._steps: dict[LevelKey | int, list[tuple[HistoryPosition, Any]]] = {}
        """Successive values of each level or reservation, each with its history position."""

    @property
    def seq(self) -> int:
        return self.position[0]

    def issued(self, table: str) -> int:
        """Return the number of reservations or stocktakes, including the archived ones."""
        return len(getattr(self.state, table)) + self._archived[table]

    def apply(self, entry: Entry) -> None:
        self._let_time_pass(entry.time_us)
        if entry.kind != EntryKind.COMMANDS:
            return
        for offset, command in enumerate(decode_batch(entry.payload)):
            if not isinstance(command, ClusterSettings):
                assert self.protocol >= OLDEST_ON_NETWORK, (
                    f"entry {entry.index} has a command under protocol {self.protocol}"
                )
            if isinstance(command, OpenCommand):
                new = unique_session_id(entry.index, entry.hash, offset)
                known = self._nonces.setdefault(command.nonce, new)
                opened = _Session(command.nonce, command.name, self.state.time_us)
                session = self.sessions.setdefault(known, opened)
                self.owners[known] = session.name
                assert command.name not in self._revoked, "a revoked client opened a session"
                session.used_us = self.state.time_us
            elif isinstance(command, SessionCommand):
                self._numbered(command)
            elif isinstance(command, CloseSession) and command.session in self.sessions:
                self._close(self.sessions[command.session])
            elif isinstance(command, ClusterSettings):
                self.protocol = max(self.protocol, command.protocol)
                self.state.protocol = self.protocol
            elif isinstance(command, PluginSwitch):
                self.switches.append(command)
            elif isinstance(command, Revocation):
                self._revoked.append(command.name)
                for session in self.sessions.values():
                    if session.name == command.name:
                        self._close(session)

    def on_restore(self, skip: SkippedRange) -> None:
        """Update the model after `distinv restore` has created a new cluster from this state."""
        self.protocol = NEWEST_PROTOCOL
        self.state.protocol = self.protocol
        self.state.skipped = range(self.state.seq + 1, skip.seq + 1)
        self.skip(seq=skip.seq, reservations=skip.reservation, counts=skip.count)

    def _close(self, session: _Session) -> None:
        session.closed = True
        self._nonces.pop(session.nonce, None)

    # --- commands -----------------------------------------------------------------------------

    def _numbered(self, command: SessionCommand) -> None:
        session = self.sessions.get(command.session)
        if session is None:
            return
        revoked = session.name in self._revoked and command.command
        assert not revoked, (
            f"the log contains a command that client {session.name} sent after its access was "
            "revoked"
        )
        if session.closed:
            return
        session.used_us = self.state.time_us
        if command.number != session.last + 1:
            return
        session.last = command.number
        key = (command.session, command.number)
        if not command.command:
            self.outcomes[key] = None
            return
        assert command.command in self.sent, "the log contains a command that no client sent"
        before = self.state
        self.outcomes[key] = self.execute(
            *self.sent[command.command],
            actor=session.name,
            has_credential=command.has_credential,
            knows_kits=command.knows_kits,
            books_once=command.books_once,
        )
        self.position = max(self.position, (self.state.seq, 0))
        self._note_changes()
        if self.state.archived_to != before.archived_to:
            for table in ("reservations", "counts"):
                self._archived[table] += len(getattr(before, table)) - len(
                    getattr(self.state, table)
                )
            for number in before.reservations:
                if number not in self.state.reservations:
                    self._note_step(number, None)

    # --- time ---------------------------------------------------------------------------------

    def _let_time_pass(self, time_us: int) -> None:
        """Expire sessions and reservations at an entry's timestamp, before its commands run."""
        for number, session in list(self.sessions.items()):
            if not self.state.time_us:
                session.used_us = time_us
            if session.used_us + SESSION_KEPT_US <= time_us:
                del self.sessions[number]
                self._nonces.pop(session.nonce, None)
        # The limit counts reservation lines. A run sets it either to 1 or to a value that it never
        # reaches.
        self.pass_time(time_us, self.state.limits.reservations_expired)
        self._note_changes()

    # --- state by history position ------------------------------------------------------------

    def _note_changes(self) -> None:
        open_row_kind = ""
        for change in self.changes[len(self.positions) :]:
            kind = change["kind"]
            if change["seq"] > self.seq:  # This expiry has paid off a shortfall.
                self.position = change["seq"], 0
                open_row_kind = ""
            elif kind in ("expire", "backorder_ready") and kind != open_row_kind:
                # Each of these kinds has its own rows, with the same limit.
                self.position = self.seq, self.position[1] + 1
                if self.state.limits.reservations_expired > 1:
                    open_row_kind = kind
            self.positions.append(self.position)
            for row in change["lines"]:
                counts = Figures._make(row[name] for name in Figures._fields)
                self._note_step((row["sku"], row["location"]), counts)
            for row in change["subjects"]:
                if "expires_at" in row:
                    self._note_step(row["id"], row["state"])

    def _note_step(self, what: LevelKey | int, value: object) -> None:
        steps = self._steps.setdefault(what, [])
        if steps and steps[-1][0] == self.position:
            del steps[-1]  # No read can fall between two changes at the same position.
        steps.append((self.position, value))

    def states_at(self, what: LevelKey | int, seq: int) -> list[tuple[HistoryPosition, Any]]:
        """Return the values that a read at `seq` may return for a stock level or a reservation.

        Each value is paired with its position in the history. An unused stock level has zero
        quantities, and a missing reservation is None.
        """
        steps = self._steps.get(what, [])
        first = bisect(steps, (seq, 0), key=lambda step: step[0])
        last = bisect(steps, seq, key=lambda step: step[0][0])
        nothing = (0, 0), None if isinstance(what, int) else Figures()
        return [steps[first - 1] if first else nothing, *steps[first:last]]
