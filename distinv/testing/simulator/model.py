"""Replays the committed log in the reference model: the oracle of the checkers.

The reference model knows commands. This module adds what belongs to a log: sessions, revocations,
the agreed protocol, and the place of each change in the history.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Sequence
from typing import Any, TypeAlias

from attrs import define

from distinv.config import Limits
from distinv.entry import Entry, EntryKind
from distinv.inventory.state.numbering import SKIPS_SINCE, Skip
from distinv.testing.reference.model import Operation, ReferenceModel, Result
from distinv.testing.reference.operations import LevelKey
from distinv.wire.batch import (
    Agreement,
    CloseSession,
    OpenCommand,
    Revocation,
    SessionCommand,
    decode_batch,
    session_id,
    unique_session_id,
)

Place: TypeAlias = tuple[int, int]
"""A seq, and how many log entries have let reservations expire behind it."""


SESSION_KEPT_US = 24 * 3_600 * 1_000_000
"""A session ends that was not used for so long, by the log's time."""


@define
class _Session:
    nonce: int
    name: str
    used_us: int
    """The log's time of the last command that was in it."""
    last: int = 0
    closed: bool = False


class LogModel(ReferenceModel):
    """A reference model that is fed log entries."""

    def __init__(self, limits: Limits) -> None:
        super().__init__(limits, protocol=1)
        self.sent: dict[bytes, tuple[Sequence[Operation], str | None]] = {}
        """The operations and the key of every command that a client has encoded."""
        self.place: Place = (0, 0)
        self.places: list[Place] = []
        """The place of each of `changes`."""
        self.sessions: dict[int, _Session] = {}
        self.owners: dict[int, str] = {}
        """The client of every session, also of those that have ended."""
        self.outcomes: dict[tuple[int, int], Result | None] = {}
        """By session and number; None for a number that was voided."""
        self._nonces: dict[int, int] = {}
        self._revoked: list[str] = []
        self._steps: dict[LevelKey | int, list[tuple[Place, Any]]] = {}
        """The counts of a level or the state of a reservation from a place on, in their order."""

    @property
    def seq(self) -> int:
        return self.place[0]

    def apply(self, entry: Entry) -> None:
        self._let_time_pass(entry.time_us)
        if entry.kind != EntryKind.COMMANDS:
            return
        for offset, command in enumerate(decode_batch(entry.payload)):
            if isinstance(command, OpenCommand):
                new = session_id(entry.index, offset)
                if self.state.protocol >= 3:
                    new = unique_session_id(entry.index, entry.hash, offset)
                known = self._nonces.setdefault(command.nonce, new)
                opened = _Session(command.nonce, command.name, self.state.time_us)
                session = self.sessions.setdefault(known, opened)
                self.owners[known] = session.name
                assert command.name not in self._revoked, "a revoked name opens a session"
                session.used_us = self.state.time_us
            elif isinstance(command, SessionCommand):
                self._numbered(command)
            elif isinstance(command, CloseSession) and command.session in self.sessions:
                self._close(self.sessions[command.session])
            elif isinstance(command, Agreement):
                self.state.protocol = max(self.state.protocol, command.protocol)
            elif isinstance(command, Revocation):
                self._revoked.append(command.name)
                for session in self.sessions.values():
                    if session.name == command.name:
                        self._close(session)

    def on_restore(self, skip: Skip) -> None:
        """`distinv restore` has made a new cluster of this state."""
        self.state.protocol = max(self.state.protocol, SKIPS_SINCE)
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
        assert not revoked, f"a command of {session.name} is behind its revocation"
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
        assert command.command in self.sent, "the log holds a command that no client has sent"
        self.outcomes[key] = self.execute(*self.sent[command.command], actor=session.name)
        self.place = max(self.place, (self.state.seq, 0))
        self._note_changes()

    # --- time ---------------------------------------------------------------------------------

    def _let_time_pass(self, time_us: int) -> None:
        """Sessions and reservations expire before the commands of an entry, by its time."""
        for number, session in list(self.sessions.items()):
            if not self.state.time_us:
                session.used_us = time_us
            if session.used_us + SESSION_KEPT_US <= time_us:
                del self.sessions[number]
                self._nonces.pop(session.nonce, None)
        # The limit counts lines. A run sets it to 1, or to more than it ever reaches.
        self.pass_time(time_us, self.state.limits.reservations_expired)
        if len(self.changes) > len(self.places):
            self.place = self.seq, self.place[1] + 1
            self._note_changes()

    # --- the state at each place --------------------------------------------------------------

    def _note_changes(self) -> None:
        for change in self.changes[len(self.places) :]:
            self.places.append(self.place)
            for row in change["lines"]:
                counts = row["on_hand"], row["reserved"], row["committed"]
                self._note_step((row["sku"], row["location"]), counts)
            for row in change["subjects"]:
                if "expires_at" in row:
                    self._note_step(row["id"], row["state"])

    def _note_step(self, what: LevelKey | int, value: object) -> None:
        steps = self._steps.setdefault(what, [])
        if steps and steps[-1][0] == self.place:
            del steps[-1]  # Nobody can read between two changes at one place.
        steps.append((self.place, value))

    def states_at(self, what: LevelKey | int, seq: int) -> list[tuple[Place, Any]]:
        """What it was from which place on, while `seq` was the last command.

        A level that was never named has nothing; a reservation that there is not is None.
        """
        steps = self._steps.get(what, [])
        first = bisect(steps, (seq, 0), key=lambda step: step[0])
        last = bisect(steps, seq, key=lambda step: step[0][0])
        nothing = (0, 0), None if isinstance(what, int) else (0, 0, 0)
        return [steps[first - 1] if first else nothing, *steps[first:last]]
