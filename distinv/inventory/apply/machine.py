"""The replicated state machine: committed log entries in, the state of the inventory out.

A deterministic function of the log: the same entries give the same results, byte for byte, and
the same state digest on every server. It never reads a clock, random numbers or a plugin.

What is applied stands in memory and in one open SQLite transaction until `flush`; the place in
the log is written in the same transaction as the effects, so whatever a crash loses is applied
again from the journal.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import lru_cache
from hashlib import blake2b
from pathlib import Path
from typing import NamedTuple, Self

import msgspec

from distinv.config import Limits
from distinv.core.sessions import SessionTable, Skip
from distinv.credentials import Claims
from distinv.entry import (
    NO_BALLOT,
    Ballot,
    Entry,
    EntryKind,
    Position,
    SnapshotHead,
    VoterSet,
    decode_voters,
)
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    StorageError,
    TooManyLines,
    UpgradeNeeded,
)
from distinv.inventory.apply.execution import Execution
from distinv.inventory.database.check import problems
from distinv.inventory.database.file import StoreFile
from distinv.inventory.database.schema import (
    MEMORY,
    SCHEMA_OF_PROTOCOL,
    StoreState,
    open_database,
    open_reader,
    read_state,
)
from distinv.inventory.database.snapshot import (
    Snapshot,
    load_snapshot,
    serialize,
    snapshot_of,
    write_snapshot,
)
from distinv.inventory.permissions import why_not, why_not_read, why_not_there
from distinv.inventory.protocol import compatibility
from distinv.inventory.protocol.commands import (
    Command,
    decode_command_untrusted,
    is_of_later_release,
)
from distinv.inventory.protocol.history import Record
from distinv.inventory.protocol.outcomes import (
    Accepted,
    Executed,
    Recorded,
    Trimmed,
    Voided,
    encode_within,
)
from distinv.inventory.protocol.queries import (
    AskDigest,
    AskHistory,
    DigestValue,
    Failure,
    decode_query_untrusted,
    encode_answer,
    encode_query,
)
from distinv.inventory.protocol.refusals import reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.inventory.state import numbering
from distinv.inventory.state.cells import DIGEST_MODULUS
from distinv.inventory.state.digest import stock_digest
from distinv.inventory.state.keys import KeyTable
from distinv.inventory.state.ledger_table import Place, read_last_record
from distinv.inventory.state.reading import Reader
from distinv.inventory.state.session_rows import SessionRows
from distinv.inventory.state.tables import Tables
from distinv.model import Digest
from distinv.wire.batch import (
    UNIQUE_SESSIONS_SINCE,
    Agreement,
    CloseSession,
    KeyDrop,
    OpenCommand,
    Revocation,
    Revoked,
    SessionCommand,
    decode_batch,
    session_id,
    unique_session_id,
)
from distinv.wire.frame import SPEAKS
from distinv.wire.shared_limits import agreed, are_known, told


class Applied(NamedTuple):
    """What became of one log command."""

    session: int
    number: int
    """0 for an opened or closed session."""
    nonce: int
    """Of an opened session, else 0."""
    result: bytes
    """The encoded outcome; empty when there is none, or it is no longer kept."""
    kind: str
    """opened, result, expired, gap, closed, or dropped: a duplicate without its result."""


_encode = msgspec.msgpack.Encoder().encode
_ENVELOPE_BYTES = 1_000
"""Ample for what a message holds besides an answer."""
_DROPPED_KEYS_MAX = 1_000
"""Enough for a new key every week for nineteen years."""
_DIGEST_QUESTION = encode_query(AskDigest())


class StateMachine:
    """One server's inventory, in a file or in memory (`":memory:"`).

    The limits belong to the log: all servers of a cluster must use the same. After any
    StorageError the machine refuses every further call, in the same words; open the file again.
    """

    def __init__(
        self, path: str = MEMORY, limits: Limits | None = None, *, durable: bool = False
    ) -> None:
        """`durable`: see `schema.open_database`. Raises StorageError."""
        self.path = path
        self._configured = limits or LIMITS
        self._refusal: DistinvError | None = None
        """Why nothing more is taken: a failure, or it is closed."""
        self._changed = False
        """Something was applied since the last flush. The transaction begins only when it is
        written: while none is open SQLite can begin its write-ahead log anew."""
        self._written_ahead = 0
        """How many rows of the open transaction are written already."""
        self._copying = False
        """The write-ahead log is being copied: it begins anew with the first transaction behind
        that, so none may be left open meanwhile."""
        self._changes_checkpointed = 0
        self._digest: Digest | None = None
        """The last that was computed: while nothing changes, it holds."""
        self._file = None if path == MEMORY else StoreFile(path)
        self._durable_file = self._file if durable else None
        """What is flushed is told to be in it."""
        try:
            self._database = open_database(path, durable=durable)
            if self._file is not None:
                self._file.watch()
            with self._guard():
                self._load()
        except BaseException:
            self.abandon()
            raise

    def _load(self) -> None:
        database = self._database
        state = read_state(database)
        self.agreement = Agreement(state.protocol, state.limits)
        """What the log says of how commands are carried out."""
        limits = self._configured
        if state.protocol > 1:
            limits = agreed(limits, state.limits)
        self.limits = LIMITS if limits == LIMITS else limits
        """In force: those that servers share are the log's, as soon as it has an `Agreement`. The
        very object by which commands are checked as they come: what was read then is found again
        without comparing sixty numbers."""
        self.position = state.position
        self._voters = (state.voters_index, state.voters_ballot, state.voters)
        digest_sum = int.from_bytes(state.digest_sum, "big")
        self._tables = Tables(database, limits, digest_sum, state.seq)
        self.revoked = dict(state.revoked)
        """The names that may sign nothing any more."""
        self.dropped_keys = state.dropped_keys
        self._keys_told_from = state.keys_told_from
        self._marked_protocol = state.protocol
        """The protocol that the file's schema version stands for."""
        self._keys = KeyTable(self._tables, limits, state)
        self._execution = Execution(
            self._tables, self._keys, limits, state.seq, state.time_us, state.protocol
        )
        self._session_rows = SessionRows(database)
        self._sessions = SessionTable(limits, self._session_rows.read())
        self._reader = Reader(self._tables, self._keys, self._sessions, limits)
        self._use_skips(state.skips)

    def _use_skips(self, skips: tuple[numbering.Skip, ...]) -> None:
        self.skips = self._reader.skips = skips
        if skips:
            reservations, counts = self._tables.reservations.rows, self._tables.counts
            self._execution.skipped_to = skips[-1].seq
            reservations.last = max(reservations.last, skips[-1].reservation)
            counts.last = max(counts.last, skips[-1].count)

    @classmethod
    def from_snapshot(cls, data: bytes, head: SnapshotHead, limits: Limits | None = None) -> Self:
        """A machine in memory that goes on where a snapshot ends.

        Raises StorageError when the bytes are not what `head` says, or not sound.
        """
        with closing(load_snapshot(data, head)) as snapshot:
            machine = cls(MEMORY, limits)
            with machine._guard():
                snapshot.backup(machine._database)  # a database that was deserialized stays small
                machine._load()
        return machine

    @property
    def seq(self) -> int:
        """The place of the last command in the order of all."""
        return self._execution.seq

    @property
    def time_us(self) -> int:
        """The time of the last entry: microseconds since 1970."""
        return self._execution.time_us

    # --- the log ------------------------------------------------------------------------------

    def apply(self, entry: Entry, *, answers: bool = True) -> list[Applied]:
        """Apply the next entry of the log.

        Without `answers` nobody waits for what came of it: then no result is made, and `result`
        tells it to whoever asks later.

        Raises StorageError when it is not the next, UpgradeNeeded when it holds a command of a
        later release.
        """
        if entry.index != self.position.index + 1:
            raise StorageError(f"Entry {entry.index} does not follow {self.position.index}.")
        self._check_usable()
        try:
            self._changed = True
            self._pass_time(entry)
            applied: list[Applied] = []
            if entry.kind == EntryKind.COMMANDS:
                self._apply_commands(entry, applied, answers)
            elif entry.kind == EntryKind.VOTERS:
                self._apply_voters(entry)
            if self._database.in_transaction:
                self._tables.end_reads()
            rows = len(self._tables.ledger.new)
            if rows >= self.limits.store_ahead_rows and not self._copying:
                self._tables.write_ledger()
                self._written_ahead += rows
        except BaseException as error:
            self._fail(error)
            raise
        self.position = entry.position
        return applied

    def _pass_time(self, entry: Entry) -> None:
        """What is due by the entry's time expires before its commands."""
        sessions, keys, reservations = self._sessions, self._keys, self._tables.reservations
        execution, time_us = self._execution, entry.time_us
        if time_us and not execution.time_us and entry.ballot != NO_BALLOT:
            # A cluster's log has no time at first; without a cluster 0 is a time like others.
            sessions.start_clock(time_us)
            keys.start_clock(time_us)
            reservations.start_clock(time_us)
        execution.time_us = time_us
        if sessions.due_us <= time_us:
            sessions.expire(time_us)
        if keys.due_us <= time_us:
            keys.expire(time_us)
        if reservations.deadlines and reservations.deadlines[0][0] <= time_us:
            execution.expire()

    def _apply_commands(self, entry: Entry, applied: list[Applied], answers: bool) -> None:
        try:
            commands = decode_batch(entry.payload)
        except msgspec.ValidationError:
            # Well-formed, and not known here: others carry it out, so it must not be passed over.
            raise _upgrade_needed(entry.index) from None
        except (msgspec.MsgspecError, ValueError, RecursionError):
            return  # it is no batch, on every server alike
        for stamp, command in enumerate(commands, session_id(entry.index, 0)):
            if isinstance(command, SessionCommand):
                applied.append(self._apply_session_command(command, stamp, answers))
            elif isinstance(command, Agreement):
                self._agree(command, entry.index)
            elif isinstance(command, Revocation):
                self._revoke(command)
            elif isinstance(command, KeyDrop):
                if command.fingerprint not in self.dropped_keys:
                    self.dropped_keys = (*self.dropped_keys, command.fingerprint)[
                        -_DROPPED_KEYS_MAX:
                    ]
            else:
                applied.append(self._open_or_close(command, entry, stamp))

    @property
    def due_us(self) -> int | None:
        """When the next reservation expires, by the time of the log; None: none is held."""
        reservations = self._tables.reservations
        first = reservations.first() if reservations.deadlines else None
        return None if first is None else first.deadline_us

    def _agree(self, agreement: Agreement, index: int) -> None:
        """Go on by another protocol and other limits; never by an earlier protocol again."""
        if agreement.protocol > SPEAKS[1] or not are_known(agreement.limits):
            raise _upgrade_needed(index)
        if agreement.protocol < self.agreement.protocol or agreement == self.agreement:
            return
        earlier, self.agreement = self.agreement.protocol, agreement
        self._execution.protocol = agreement.protocol
        if agreed(self.limits, agreement.limits) != self.limits:
            self._write()
            self._load()  # everything that has limits, with the new ones
        if earlier < 2 <= agreement.protocol:
            self._execution.tell_crossed()
        self._sessions.shrink()

    def _revoke(self, command: Revocation) -> None:
        """Its open sessions end with it: what else of them may stand in the log has no effect."""
        name = command.name
        if not command.revoked:
            self.revoked.pop(name, None)
        elif name not in self.revoked:
            self.revoked[name] = Revoked(self.time_us, command.by)
            self._sessions.close_all(name)

    def _apply_voters(self, entry: Entry) -> None:
        """A payload that cannot be read changes nothing, on every server alike."""
        try:
            self._voters = entry.index, entry.ballot, decode_voters(entry.payload)
        except (msgspec.MsgspecError, ValueError, RecursionError):
            pass

    @property
    def voters(self) -> tuple[int, Ballot, VoterSet] | None:
        """The voter set in force at `position`: index and ballot of its entry, and the set.

        None: none was set, or the file was written before voters were kept (`learn_voters`).
        """
        index, ballot, voters = self._voters
        return None if voters is None else (index, ballot, voters)

    def learn_voters(self, index: int, ballot: Ballot, voters: VoterSet) -> None:
        """Tell a store from before voters were kept which set is in force at `position`.

        Whoever opens it finds the set in the log. `index` is at or below the position.
        """
        assert self.voters is None, "the voters are known"
        assert index <= self.position.index, "not in force yet"
        with self._guard():
            self._changed = True
            self._voters = index, ballot, voters

    def begin_cluster(self, voters: VoterSet) -> None:
        """From here on this state belongs to another cluster, which begins with it."""
        with self._guard():
            self._changed = True
            self._voters = self.position.index, self.position.ballot, voters

    def skip_numbers(self, now_us: int) -> None:
        """Never issue the numbers that this backup's cluster may have issued until `now_us`."""
        limits = self.agreement.limits if self.agreement.protocol > 1 else told(self.limits)
        with self._guard():
            self._changed = True
            self._agree(Agreement(numbering.SKIPS_SINCE, limits), self.position.index)
            last_ids = self._tables.reservations.rows.last, self._tables.counts.last
            self._use_skips(numbering.with_skip(self.skips, self.seq, *last_ids, now_us))

    def has_lost(self, seq: int) -> bool:
        """Whether a seq belongs to a history that a restore has replaced."""
        return numbering.is_lost(self.skips, seq)

    def _open_or_close(
        self, command: OpenCommand | CloseSession, entry: Entry, stamp: int
    ) -> Applied:
        if isinstance(command, OpenCommand):
            name = command.name[: self.limits.name_chars].replace("\0", "")
            session = stamp
            if self.agreement.protocol >= UNIQUE_SESSIONS_SINCE:
                offset = stamp - session_id(entry.index, 0)
                session = unique_session_id(entry.index, entry.hash, offset)
            session = self._sessions.open(command.nonce, name, stamp, self.time_us, session)
            return Applied(session, 0, command.nonce, b"", "opened")
        self._sessions.close(command.session)
        return Applied(command.session, 0, 0, b"", "closed")

    def _apply_session_command(self, command: SessionCommand, stamp: int, answers: bool) -> Applied:
        number, sessions = command.number, self._sessions
        time_us = self._execution.time_us
        session = sessions.admit(command.session, number, command.lowest, stamp, time_us)
        if type(session) is Skip:
            return self._skip(command, session, answers)
        outcome: Recorded = (
            self._apply_command(command.command, session.name)
            if command.command
            else Voided(time_us)
        )
        most = self.limits.session_results_bytes
        if type(outcome) is Accepted:
            # What it did stands in the ledger: `result` tells it again.
            kept = _encode(Trimmed(outcome.seq, outcome.time_us, "", outcome.replayed))
            result = encode_within(self._execution.tell(outcome), most) if answers else b""
        else:
            kept = result = encode_within(outcome, most)
            if not sessions.has_room(session, len(result)):
                kept = encode_within(outcome, 0)
        sessions.record(session, kept)
        return Applied(session.id, number, 0, result, "result")

    def _skip(self, command: SessionCommand, why: Skip, answers: bool) -> Applied:
        session, number = command.session, command.number
        if why is not Skip.DUPLICATE:
            return Applied(session, number, 0, b"", why.value)
        result = (answers and self.result(session, number)) or b""
        return Applied(session, number, 0, result, "result" if result else "dropped")

    def _apply_command(self, data: bytes, actor: str) -> Executed:
        try:
            command = decode_command_untrusted(data, self.limits)
        except InvalidRequest as error:
            if not isinstance(error, TooManyLines) and is_of_later_release(data):
                raise _upgrade_needed(self.position.index + 1) from None
            return self._execution.refuse(*reason_of(error), code=error.code)
        return self._execution.execute(command, actor)

    # --- sessions -----------------------------------------------------------------------------

    def last_number(self, session: int) -> int | None:
        """The last number decided in a session, open or closed; None: no such session."""
        state = self._sessions.get(session)
        return None if state is None else state.last

    def session_nonce(self, session: int) -> int | None:
        """The nonce with which a session was opened; None: no such session."""
        state = self._sessions.get(session)
        return None if state is None else state.nonce

    def result(self, session: int, number: int) -> bytes | None:
        """The outcome of a number, encoded; None when there is none, or not any more."""
        with self._guard():
            return self._reader.outcome(session, number)

    def session_name(self, session: int) -> str | None:
        """Who has opened a session; None: it is not known."""
        state = self._sessions.get(session)
        return None if state is None else state.name

    def has_session_of(self, name: str) -> bool:
        """Somebody has opened one under this name lately."""
        return self._sessions.has_name(name)

    def why_not(self, command: Command, claims: Claims) -> str:
        """Why the holder of a credential may not give a command; empty when they may."""
        denied = why_not(command, claims)
        if denied or not claims.locations:
            return denied
        with self._guard():
            return why_not_there(command, claims, self._tables, self.seq)

    def why_not_ask(self, query: bytes, claims: Claims) -> str:
        """The same for a question."""
        try:
            asked = decode_query_untrusted(query, self.limits)
        except InvalidRequest:
            return ""
        return why_not_read(asked, claims, self.session_name)

    def session_of_nonce(self, nonce: int) -> int | None:
        """The open session that was opened with this nonce."""
        return self._sessions.of_nonce(nonce)

    @property
    def session_count(self) -> int:
        return len(self._sessions)

    @property
    def has_client_data(self) -> bool:
        """Clients have left something in it: a command, or a session."""
        return self.seq > 0 or len(self._sessions) > 0 or bool(self.revoked or self.dropped_keys)

    # --- reading ------------------------------------------------------------------------------

    def query(self, data: bytes) -> bytes:
        """An encoded question in, its encoded answer out, at everything applied so far."""
        try:
            query = decode_query_untrusted(data, self.limits)
        except InvalidRequest as error:
            return encode_answer(Failure(self.seq, error.code, str(error)))
        with self._guard():
            answer = encode_answer(self._at_now().answer(query))
            self._tables.trim()
            if self._database.in_transaction:
                self._tables.end_reads()
        if len(answer) > self.limits.message_bytes - _ENVELOPE_BYTES:
            message = "The answer does not fit a message: ask for less at a time."
            return encode_answer(Failure(self.seq, TooManyLines.code, message))
        return answer

    def result_for_protocol_2(self, result: bytes) -> bytes:
        """Re-encode a result for a client of protocol 1 or 2."""
        return compatibility.outcome_for_protocol_2(result)

    def answer_for_protocol_2(self, answer: bytes) -> bytes:
        """Re-encode an answer of `query` for a client of protocol 1 or 2."""
        return compatibility.answer_for_protocol_2(answer)

    def _at_now(self) -> Reader:
        self._reader.seq = self.seq
        self._reader.time_us = self.time_us
        voters = self._voters[2]
        self._reader.cluster = 0 if voters is None else voters.cluster_id
        return self._reader

    def digest(self) -> Digest:
        """The inventory digest. Reads all levels: see `digest_reader` for a large store."""
        with self._guard():
            if self._digest is None or self._digest.seq != self.seq:
                self._tables.write()
                self._digest = Digest(self.seq, stock_digest(self._database))
        return self._digest

    def digest_reader(self) -> Callable[[], Digest]:
        """Flush, and return what computes the inventory digest in a thread of its own.

        It reads on a second connection, at the state it finds, which is this one or a later
        one. For a store in memory it is computed here and now.
        """
        file, known = self._file, self._digest
        if file is None or (known is not None and known.seq == self.seq):
            digest = self.digest()
            return lambda: digest
        self.flush()

        def read() -> Digest:
            self._digest = digest = _read_digest(file)
            return digest

        return read

    def has_nothing_new(self, data: bytes) -> bool:
        """Whether an encoded question about what happens can wait until something has."""
        place = _place_behind(data)
        return place is not None and place >= self._tables.ledger.end(self.seq)

    def takes_long(self, data: bytes) -> bool:
        """Whether an encoded question reads the whole store: then ask `long_reader`."""
        return data == _DIGEST_QUESTION

    def long_reader(self, data: bytes) -> Callable[[], bytes]:
        """What `query` would answer to a question that takes long: see `digest_reader`."""
        reader = self.digest_reader()

        def answer() -> bytes:
            digest = reader()
            return encode_answer(DigestValue(digest.seq, digest.value))

        return answer

    def state_digest(self) -> str:
        """What servers compare at equal positions: 32 hex digits.

        Covers catalogue, levels, sessions and keys, and the place in the order. Not the voters:
        nothing is computed from them, the hash of the position already proves them, and a file
        from before they were kept (or a server that does not keep them yet) holds the same stock.
        """
        with self._guard():
            if self._changed or not self.position.index:
                self._write()  # what is written still counts when nothing was applied since
        place = _encode((self.position.index, self.time_us, self.seq, self._keys.count))
        if self.revoked:
            place += _encode(tuple(self.revoked.items()))
        if self.skips or self.dropped_keys:
            place += _encode((self.skips, self.dropped_keys))
        total = self._tables.digest_sum.to_bytes(16, "big")
        return blake2b(total + place, digest_size=16).hexdigest()

    def ledger_end(self) -> tuple[int, int, int]:
        """The last seq, the number of expiries after it, and the checksum of the last row."""
        place = self._tables.ledger.end(self.seq)
        return *place, self.ledger_checksum(*place) or 0

    def ledger_checksum(self, seq: int, number: int) -> int | None:
        """Return the checksum of the last ledger row up to that place; None beyond the end."""
        ledger = self._tables.ledger
        if (seq, number) > ledger.end(self.seq):
            return None
        with self._guard():
            return ledger.checksum((seq, number))

    def last_record(self, up_to: int) -> Record | None:
        """The last accepted command in the ledger whose seq is not above `up_to`."""
        self.flush()
        with self._guard():
            return read_last_record(self._database, up_to)

    def problems(self) -> list[str]:
        """Broken invariants in plain words: none. Reads the whole store, for tests and checks."""
        self._sessions.check()
        with self._guard():
            self._write()
            return list(problems(self._database, read_state(self._database), self.limits))

    # --- the file -----------------------------------------------------------------------------

    def flush(self) -> None:
        """End the transaction: everything applied so far, and its place in the log, together."""
        with self._guard():
            if self._changed or self._database.in_transaction:
                self._write()
                self._tables.trim()
                self._database.execute("COMMIT")
                self._changed = False
                self._written_ahead = 0
                if self._durable_file is not None:
                    self._durable_file.check_place()

    @property
    def flush_due(self) -> bool:
        """So many rows are new, or wait to be written, that it is time to `flush`."""
        rows = self._written_ahead + self._tables.unwritten + len(self._keys.new)
        return rows >= self.limits.store_flush_rows

    @property
    def checkpoint_due(self) -> bool:
        """So much was written since the last `checkpointer` that it is time for the next."""
        written = self._database.total_changes - self._changes_checkpointed
        return self._file is not None and written >= self.limits.store_checkpoint_rows

    def checkpointer(self) -> Callable[[], Position]:
        """Flush, and return what makes it durable in the database file itself, in a thread.

        It answers the position that the file holds durably without its write-ahead log: this
        one, or an older one (at first `ORIGIN`) while others read an older state. The log behind
        that position is not needed any more. After a StorageError the machine refuses every
        further call. In memory everything applied counts.
        """
        self.flush()
        self._changes_checkpointed = self._database.total_changes
        file, position = self._file, self.position
        if file is None:
            return lambda: position
        self._copying = True

        def checkpoint() -> Position:
            try:
                return file.checkpoint(position)
            except StorageError as error:
                self._refusal = self._refusal or error
                raise
            finally:
                self._copying = False

        return checkpoint

    def snapshot_writer(self, path: Path) -> Callable[[], Snapshot]:
        """Flush, and return what makes a snapshot in a thread, of this state or a later one.

        It is written to `path`, which appears when it is whole (meanwhile `<path>.part`), and is
        there to be given away: nothing is synced. In
        memory nothing is written, and the state is this one. Calling it raises StorageError when
        it cannot be written, or no voters are known; the machine goes on all the same.
        """
        self.flush()
        file = self._file
        if file is None:
            with self._guard():
                data, state = serialize(self._database), read_state(self._database)
            return lambda: snapshot_of(data, state)

        def write() -> Snapshot:
            with file.in_use():
                return write_snapshot(file.path, path, durable=False)

        return write

    def close(self) -> None:
        """Flush and close. Closing twice is allowed."""
        try:
            if self._refusal is None:
                self.flush()
        finally:
            self.abandon()

    def abandon(self) -> None:
        """Close without flushing: as a crash does."""
        self._refusal = self._refusal or StorageError(f"The store {self.path} is closed.")
        database = getattr(self, "_database", None)
        if database is not None:
            database.close()
        if self._file is not None:
            self._file.close()

    def _write(self) -> None:
        tables, keys = self._tables, self._keys
        tables.begin()
        tables.write()
        keys.write()
        change = keys.digest_change + self._session_rows.write(self._sessions.take_changed())
        tables.digest_sum = (tables.digest_sum + change) % DIGEST_MODULUS
        keys.digest_change = 0
        state = StoreState(
            *self.position,
            self.time_us,
            self.seq,
            keys.count,
            tables.digest_sum.to_bytes(16, "big"),
            *self._voters,
            self._keys_told_from,
            self.agreement.protocol,
            self.agreement.limits,
            keys.forgotten_to,
            tuple(self.revoked.items()),
            self.skips,
            self.dropped_keys,
        )
        if state.protocol != self._marked_protocol:
            self._database.execute(f"PRAGMA user_version = {SCHEMA_OF_PROTOCOL[state.protocol]}")
            self._marked_protocol = state.protocol
        self._database.execute("REPLACE INTO state VALUES (1, ?)", (_encode(state),))

    @contextmanager
    def _guard(self) -> Iterator[None]:
        """After a failure memory and file may differ: nothing goes on as if it had worked.

        Whoever comes later is told the same, in case they speak first.
        """
        self._check_usable()
        try:
            yield
        except BaseException as error:
            self._fail(error)
            raise

    def _check_usable(self) -> None:
        if self._refusal is not None:
            raise self._refusal.with_traceback(None)  # else it grows with each call

    def _fail(self, error: BaseException) -> None:
        """Raises StorageError for an error of SQLite."""
        if isinstance(error, sqlite3.Error):
            failure: DistinvError = StorageError(f"The store {self.path} failed: {error}.")
            self._refusal = self._refusal or failure  # a checkpoint may have failed meanwhile
            raise failure from error
        if isinstance(error, DistinvError):
            failure = error
        else:
            failure = StorageError(f"The store {self.path} failed before: {error!r}.")
        self._refusal = self._refusal or failure


@lru_cache(maxsize=1_024)
def _place_behind(data: bytes) -> Place | None:
    """Behind which place a question wants to know what happens; None for any other question.

    Many watchers ask the same, and each is looked at as often as something is applied.
    """
    try:
        query = decode_query_untrusted(data)
    except InvalidRequest:
        return None
    return query.after if isinstance(query, AskHistory) else None


def _upgrade_needed(index: int) -> UpgradeNeeded:
    return UpgradeNeeded(
        f"entry {index} holds a command that this release does not know: the cluster runs a later "
        "one; upgrade this server"
    )


def _read_digest(file: StoreFile) -> Digest:
    with file.in_use(), closing(open_reader(file.path)) as database:
        try:
            database.execute("BEGIN")
            return Digest(read_state(database).seq, stock_digest(database))
        except sqlite3.Error as error:
            raise StorageError(f"The store {file.path} cannot be read: {error}.") from error
