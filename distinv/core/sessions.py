"""Client sessions: each client's commands take effect at most once, and in the order sent.

The session table is replicated state (Ongaro's thesis, section 6.3). It changes only when entries
are applied, so the same log produces the same table on every server. A command is admitted only if
its number directly follows the last number of its session. A duplicate in the log is therefore
recognized by its number, and a lost command blocks all later commands. Results are kept for as long
as the client may still request them.

A hash of each command is kept with its result. A client that is resumed from a memory snapshot uses
its numbers again, and must not get the results of the commands that first had them.

All times are log times. Results are opaque bytes.
"""

from collections import OrderedDict
from collections.abc import Iterable
from enum import Enum
from typing import final

import msgspec
from attrs import define, field

from distinv.config import Limits


@final
class Skip(Enum):
    """Reason why a logged command is skipped."""

    DUPLICATE = "duplicate"
    """A command with this number was already applied. The result may no longer be stored."""
    GAP = "gap"
    """The previous command of the session has not been applied yet. This command may succeed if it
    is sent again.
    """
    EXPIRED = "expired"
    """The session does not exist or is closed. This is permanent."""


@define
class Session:
    """A client's position in its stream of commands."""

    id: int
    nonce: int
    name: str
    used: int
    """Log position (stamp) of the session's last command. It determines the order of eviction."""
    used_us: int
    last: int = 0
    """Number of the last command applied in this session. All earlier commands have been applied
    too.
    """
    closed: bool = False
    """Whether the session is closed, so that no command after `last` will ever be applied."""
    results: dict[int, bytes] = field(factory=dict)
    """Results of the commands `first..last`, by number."""
    results_bytes: int = 0
    first: int = 1
    hashes: dict[int, int] = field(factory=dict)
    """Hashes of the commands in `results`. Cancellations and protocols before 10 leave none."""

    def drop_first_result(self) -> None:
        self.results_bytes -= len(self.results.pop(self.first))
        self.hashes.pop(self.first, None)
        self.first += 1


type Admission = Session | Skip
"""Result of `SessionTable.admit`. If it is a `Session`, the caller must apply the command and then
call `record`.
"""


class SessionRow(msgspec.Struct, frozen=True, array_like=True):
    """A session as stored on disk and in snapshots."""

    nonce: int
    name: str
    used: int
    used_us: int
    last: int
    closed: bool
    results: tuple[tuple[int, bytes], ...]
    hashes: dict[int, int] = {}


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(SessionRow)


def encode_session(session: Session) -> bytes:
    row = SessionRow(
        session.nonce,
        session.name,
        session.used,
        session.used_us,
        session.last,
        session.closed,
        tuple(session.results.items()),
        session.hashes,
    )
    if not row.hashes:  # Logs before protocol 10 must not store the last field.
        return _encoder.encode(msgspec.structs.astuple(row)[:-1])
    return _encoder.encode(row)


def decode_session(session: int, data: bytes) -> Session:
    """Decode the output of `encode_session`. Raise `msgspec.DecodeError` if it is malformed."""
    row = _decoder.decode(data)
    size = sum(len(result) for _, result in row.results)
    return Session(
        session,
        row.nonce,
        row.name,
        row.used,
        row.used_us,
        row.last,
        row.closed,
        dict(row.results),
        size,
        row.last - len(row.results) + 1,
        row.hashes,
    )


class SessionTable:
    """All sessions, least recently used first.

    In the methods below, `stamp` is a command's position in the log, as computed by
    `batch.session_id(entry index, offset)`.
    """

    __slots__ = ("_changed", "_limits", "_newest", "_nonces", "_sessions", "due_us")

    def __init__(self, limits: Limits, sessions: Iterable[Session] = ()) -> None:
        self._limits = limits
        ordered = sorted(sessions, key=lambda session: session.used)
        self._sessions = OrderedDict((session.id, session) for session in ordered)
        self._nonces = {session.nonce: session.id for session in ordered if not session.closed}
        self._changed: dict[int, None] = {}
        self._newest: Session | None = None
        """The session last passed to `_touch`, or None. Consecutive commands of this session skip
        that call.
        """
        self.due_us = 0
        """Time at which to call `expire`. No session expires earlier."""

    def __len__(self) -> int:
        return len(self._sessions)

    def get(self, session: int) -> Session | None:
        return self._sessions.get(session)

    def of_nonce(self, nonce: int) -> int | None:
        """Return the id of the open session with this nonce, or None."""
        return self._nonces.get(nonce)

    def open(self, nonce: int, name: str, stamp: int, now_us: int, session: int = 0) -> int:
        """Open a session and return its id.

        The id is `session` if that is given, and `stamp` otherwise. If an open session already has
        this nonce, return the id of that session instead.
        """
        # A client repeats its request if it gets no response, so the log can contain it twice.
        known = self._nonces.get(nonce)
        if known is not None:
            state = self._sessions[known]
            state.used, state.used_us = stamp, now_us
            self._touch(state)
            return known
        while len(self._sessions) >= self._limits.sessions_max:
            self._remove(next(iter(self._sessions)))
        session = session or stamp
        self._sessions[session] = state = Session(session, nonce, name, stamp, now_us)
        self._nonces[nonce] = session
        self._touch(state)
        return session

    def admit(self, session: int, number: int, lowest: int, stamp: int, now_us: int) -> Admission:
        """Decide whether to apply command `number`, and drop the results below `lowest`."""
        state = self._sessions.get(session)
        if state is None:
            return Skip.EXPIRED
        # A closed session keeps its results, but commands no longer postpone its expiry.
        if not state.closed:
            state.used, state.used_us = stamp, now_us
            if state is not self._newest:
                self._touch(state)
            while state.first < lowest and state.results:
                state.drop_first_result()
        # This test comes before the next, so that a retry gets its result even in a closed session.
        if number <= state.last:
            return Skip.DUPLICATE
        if state.closed:
            return Skip.EXPIRED
        return state if number == state.last + 1 else Skip.GAP

    def has_room(self, state: Session, size: int) -> bool:
        """Return whether the session has room for a result of `size` bytes.

        If there is no room, the caller must record a shortened result.
        """
        return state.results_bytes + size <= self._limits.session_results_bytes

    def record(self, state: Session, result: bytes, command_hash: int | None = None) -> None:
        """Record the result of the command that `admit` has just admitted."""
        state.last += 1
        state.results[state.last] = result
        state.results_bytes += len(result)
        if command_hash is not None:
            state.hashes[state.last] = command_hash
        if state.last - state.first >= self._limits.session_window:
            self._drop_oldest(state)

    def _drop_oldest(self, state: Session) -> None:
        """Drop the oldest results until the rest fit in the session window."""
        while len(state.results) > self._limits.session_window:
            state.drop_first_result()

    def command_hash(self, session: int, number: int) -> int | None:
        """Return the hash that was recorded with a result, or None if there is none."""
        state = self._sessions.get(session)
        return None if state is None else state.hashes.get(number)

    def result(self, session: int, number: int) -> bytes | None:
        """Return the recorded result, or None if there is none or it was dropped."""
        state = self._sessions.get(session)
        return None if state is None else state.results.get(number)

    def close(self, session: int) -> None:
        """Close a session, if it exists, so that no further command takes effect."""
        state = self._sessions.get(session)
        if state is not None and not state.closed:
            state.closed = True
            del self._nonces[state.nonce]
            self._changed[session] = None

    def has_name(self, name: str) -> bool:
        return any(state.name == name for state in self._sessions.values())

    def close_all(self, name: str) -> None:
        """Close every session that was opened under this name."""
        for state in self._sessions.values():
            if state.name == name:
                self.close(state.id)

    def start_clock(self, now_us: int) -> None:
        """Mark every session as used at `now_us`, when the log gets its first real timestamp.

        Log time is 0 until the leader trusts a clock. Without this step, every session would appear
        to have been idle since 1970 and would expire.
        """
        for state in self._sessions.values():
            state.used_us = now_us
            self._changed[state.id] = None

    def expire(self, now_us: int) -> None:
        """Drop the sessions that have not been used for `Limits.session_kept_us`."""
        kept_us, sessions = self._limits.session_kept_us, self._sessions
        self.due_us = now_us + kept_us
        while sessions:
            oldest = next(iter(sessions.values()))
            if oldest.used_us + kept_us > now_us:
                self.due_us = oldest.used_us + kept_us
                return
            self._remove(oldest.id)

    def shrink(self) -> None:
        """Evict sessions and results to satisfy limits that may have been lowered."""
        while len(self._sessions) > self._limits.sessions_max:
            self._remove(next(iter(self._sessions)))
        for state in self._sessions.values():
            if len(state.results) > self._limits.session_window:
                self._drop_oldest(state)
                self._changed[state.id] = None

    def take_changed(self) -> list[tuple[int, Session | None]]:
        """Return the sessions changed since the last call, in order of first change. None marks a
        removed session.
        """
        changed, self._changed, self._newest = self._changed, {}, None
        return [(session, self._sessions.get(session)) for session in changed]

    def check(self) -> None:
        """Assert the invariants."""
        assert len(self._sessions) <= self._limits.sessions_max
        used = [session.used for session in self._sessions.values()]
        assert used == sorted(used)
        assert self._newest is None or self._newest.id in self._changed
        assert len(self._nonces) == sum(not item.closed for item in self._sessions.values())
        for session in self._sessions.values():
            assert list(session.results) == list(range(session.first, session.last + 1))
            assert len(session.results) <= self._limits.session_window
            assert session.results_bytes == sum(map(len, session.results.values()))
            assert session.hashes.keys() <= session.results.keys()
            assert session.closed or self._nonces[session.nonce] == session.id

    def _touch(self, state: Session) -> None:
        """Mark the session as most recently used, and as changed."""
        self._sessions.move_to_end(state.id)
        self._changed[state.id] = None
        self._newest = state

    def _remove(self, session: int) -> None:
        state = self._sessions.pop(session)
        if not state.closed:
            del self._nonces[state.nonce]
        self._changed[session] = None
