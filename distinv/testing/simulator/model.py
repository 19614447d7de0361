"""A plain replay of the committed log: the oracle of the checkers.

It shares the command encoding with the product and nothing else: no cache, no database, no
cleverness. What commands do to the stock stands in `blackboard`.
"""

from __future__ import annotations

import re
from bisect import bisect
from typing import Any, TypeAlias

from attrs import Factory, define, evolve, frozen

from distinv.entry import Entry, EntryKind
from distinv.inventory.protocol import commands as wire
from distinv.inventory.protocol.outcomes import CountState, State
from distinv.inventory.state.numbering import Skip
from distinv.testing.simulator.blackboard import Blackboard, Found, Level, Refused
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


@frozen
class Expected:
    """What a command must have been answered."""

    kind: str
    """accepted, refused, voided"""
    seq: int = 0
    code: str = ""
    levels: tuple[tuple[Level, tuple[int, int, int]], ...] = ()
    """By name, with what is on hand, reserved and committed."""
    reservations: tuple[tuple[int, State, int], ...] = ()
    """See `Blackboard` for this and the next."""
    stocktakes: tuple[tuple[int, CountState, Found], ...] = ()
    replayed: bool = False


@frozen
class Told:
    """One change, as everybody who watches is to be told of it."""

    place: Place
    kind: str
    lines: tuple[tuple[Level, int, tuple[int, int, int]], ...] = ()
    """By name: what was added to on_hand, and what is on hand, reserved and committed now."""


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


@define
class PlainModel:
    """Replays a committed log."""

    one_by_one: bool = False
    """An entry lets no more than one reservation expire; the others follow with the next."""
    protocol: int = 1
    skipped_to: int = 0
    """After `distinv restore`, the next seq is above this one."""
    place: Place = (0, 0)
    time_us: int = 0
    """Of the last entry."""
    board: Blackboard = Factory(Blackboard)
    sessions: dict[int, _Session] = Factory(dict)
    owners: dict[int, str] = Factory(dict)
    """The client of every session, also of those that have ended."""
    nonces: dict[int, int] = Factory(dict)
    outcomes: dict[tuple[int, int], Expected] = Factory(dict)
    keys: dict[str, tuple[Any, Expected]] = Factory(dict)
    revoked: list[str] = Factory(list)
    history: dict[Level | int, list[tuple[Place, Any]]] = Factory(dict)
    """The counts of a level or the state of a reservation from a place on, in their order."""
    told: list[Told] = Factory(list)
    """Every change, in order."""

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
                if self.protocol >= 3:
                    new = unique_session_id(entry.index, entry.hash, offset)
                known = self.nonces.setdefault(command.nonce, new)
                opened = _Session(command.nonce, command.name, self.time_us)
                session = self.sessions.setdefault(known, opened)
                self.owners[known] = session.name
                assert command.name not in self.revoked, "a revoked name opens a session"
                session.used_us = self.time_us
            elif isinstance(command, SessionCommand):
                self._numbered(command)
            elif isinstance(command, CloseSession) and command.session in self.sessions:
                self._close(self.sessions[command.session])
            elif isinstance(command, Agreement):
                self.protocol = max(self.protocol, command.protocol)
            elif isinstance(command, Revocation):
                self.revoked.append(command.name)
                for session in self.sessions.values():
                    if session.name == command.name:
                        self._close(session)

    def skip(self, skip: Skip) -> None:
        """`distinv restore` has made a new cluster of this state."""
        self.protocol = max(self.protocol, 3)
        self.skipped_to, self.board.skipped_to = skip.seq, (skip.reservation, skip.count)

    def _close(self, session: _Session) -> None:
        session.closed = True
        self.nonces.pop(session.nonce, None)

    # --- commands -----------------------------------------------------------------------------

    def _numbered(self, command: SessionCommand) -> None:
        session = self.sessions.get(command.session)
        if session is None:
            return
        revoked = session.name in self.revoked and command.command
        assert not revoked, f"a command of {session.name} is behind its revocation"
        if session.closed:
            return
        session.used_us = self.time_us
        if command.number != session.last + 1:
            return
        session.last = command.number
        key = (command.session, command.number)
        if not command.command:
            self.outcomes[key] = Expected("voided")
        else:
            self.outcomes[key] = self._execute(wire.decode_command_untrusted(command.command))

    def _execute(self, command: wire.Command) -> Expected:
        if command.key in self.keys:
            payload, first = self.keys[command.key]
            if payload == command.operations:
                return evolve(first, replayed=True)
            self.place = max(self.seq, self.skipped_to) + 1, 0
            return Expected("refused", self.seq, "idempotency_key_reused")
        self.place = max(self.seq, self.skipped_to) + 1, 0
        board = self.board.copy()
        try:
            for operation in command.operations:
                board.apply(operation, self.time_us)
        except Refused as refusal:
            return Expected("refused", self.seq, str(refusal))
        self._accept(board, _kind_of(command))
        expected = Expected(
            "accepted",
            self.seq,
            "",
            tuple((level, board.counts(level)) for level in sorted(board.levels_named)),
            tuple(board.reservations_named),
            tuple(board.stocktakes_named),
        )
        if command.key:
            self.keys[command.key] = command.operations, expected
        return expected

    def _accept(self, board: Blackboard, kind: str) -> None:
        before, self.board = self.board, board
        lines = self._tell(kind, before)
        board.moved[self.seq] = {level: delta for level, delta, _ in lines}
        self._tell_signals(before)
        self._remember()

    # --- time ---------------------------------------------------------------------------------

    def _let_time_pass(self, time_us: int) -> None:
        """What is due expires before the commands of an entry, by the entry's time."""
        if not self.time_us:
            self._begin_time(time_us)
        self.time_us = time_us
        for number, session in list(self.sessions.items()):
            if session.used_us + SESSION_KEPT_US <= time_us:
                del self.sessions[number]
                self.nonces.pop(session.nonce, None)
        due = [number for deadline_us, number in self.board.held() if deadline_us <= time_us]
        if not due:
            return
        self.place = self.seq, self.place[1] + 1
        first = self.board
        for number in due[:1] if self.one_by_one else due:
            before, self.board = self.board, self.board.copy()
            self.board.settle(number, State.EXPIRED)
            self._tell("expire", before)
            self._remember()
        self._tell_signals(first)

    def _begin_time(self, time_us: int) -> None:
        """The log has none until a leader's clock is believed: what is held was held just now."""
        for _, number in self.board.held():
            held = self.board.reservations[number]
            later = evolve(held, deadline_us=held.deadline_us + time_us)
            self.board.reservations[number] = later
        for session in self.sessions.values():
            session.used_us = time_us

    # --- what is known of every place ---------------------------------------------------------

    def _tell(self, kind: str, before: Blackboard) -> tuple[tuple[Level, int, Any], ...]:
        """One change: it led from the board before to this one."""
        board = self.board
        lines = tuple(
            (level, board.on_hand.get(level, 0) - before.on_hand.get(level, 0), board.counts(level))
            for level in sorted(board.levels_named)
        )
        self.told.append(Told(self.place, kind, lines))
        return lines

    def _tell_signals(self, before: Blackboard) -> None:
        """A signal is a change of its own, and told when it begins to be so."""
        for sku in sorted(self.board.reorder_points):
            was, now = before.signals(sku), self.board.signals(sku)
            back = {"back_in_stock"} if "out_of_stock" in was - now else set()
            for kind in sorted(now - was | back):
                self.told.append(Told(self.place, kind))

    def _remember(self) -> None:
        board = self.board
        changed: dict[Level | int, Any] = {
            level: board.counts(level) for level in board.levels_named
        }
        changed |= {number: state for number, state, _ in board.reservations_named}
        for what, value in changed.items():
            steps = self.history.setdefault(what, [])
            if steps and steps[-1][0] == self.place:
                del steps[-1]  # what expires in one entry does so at once
            steps.append((self.place, value))

    def states_at(self, what: Level | int, seq: int) -> list[tuple[Place, Any]]:
        """What it was from which place on, while `seq` was the last command.

        A level that was never named has nothing; a reservation that there is not is None.
        """
        steps = self.history.get(what, [])
        first = bisect(steps, (seq, 0), key=lambda step: step[0])
        last = bisect(steps, seq, key=lambda step: step[0][0])
        nothing = (0, 0), None if isinstance(what, int) else (0, 0, 0)
        return [steps[first - 1] if first else nothing, *steps[first:last]]


def _kind_of(command: wire.Command) -> str:
    kinds = {type(operation).__name__ for operation in command.operations}
    name = kinds.pop() if len(kinds) == 1 else "Execute"
    return re.sub("(?<=[a-z])(?=[A-Z])", "_", name).lower()
