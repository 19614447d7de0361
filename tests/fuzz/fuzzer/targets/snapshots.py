"""Fuzz target for snapshots, including forged stores whose checksums are valid.

The sender of a snapshot also writes its header, so a matching size and hash prove nothing about the
content. Each input is a whole store file, mutated at the byte or table level. The header is
recomputed to match, and so is the state digest if the file is still readable.
"""

import sqlite3
import tempfile
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from functools import cache, partial
from hashlib import blake2b
from itertools import batched
from pathlib import Path
from random import Random
from typing import Any

import msgspec
from msgspec.structs import replace

from distinv.entry import (
    Ballot,
    Entry,
    EntryKind,
    NodeId,
    SnapshotHead,
    Voter,
    VoterSet,
    encode_voters,
    make_entry,
)
from distinv.errors import StorageError
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database, StoreState, read_state
from distinv.inventory.database.declarations import DECLARATIONS
from distinv.inventory.database.schema import MEMORY
from distinv.inventory.database.scrub import (
    drop_checksums,
    renew_checksums,
    sum_of_rows,
)
from distinv.inventory.database.snapshot import DIGEST_BYTES, Snapshot, verify_snapshot
from distinv.inventory.protocol.outcomes import ReservationRow
from distinv.testing.virtual_hosts import CLUSTER
from distinv.testing.virtual_network import EPOCH_US
from distinv.wire.batch import OpenCommand, SessionCommand, encode_batch, session_id
from fuzz.fuzzer.fixtures import tight
from fuzz.fuzzer.inputs.corpus import (
    is_premature,
    protocol_for,
    sample_queries,
    switch_to,
    work,
)
from fuzz.fuzzer.inputs.mutation import Mutator
from fuzz.fuzzer.target import Fuzz, Target

FABRICATED_ENTRIES = 400
"""Length of the fabricated log, which is longer than any real log in a fuzzing run."""
_ENTRY_US = 150_000
"""Time between entries, long enough for some reservations to expire."""
DISK_EVERY = 10
"""One in this many snapshots is also installed on disk. That runs the same checks as in memory, but
is ten times slower.
"""
_PACKED = [name for name, table in DECLARATIONS.items() if "body" in table.types]


def machine_of(voter: NodeId, cluster_id: int) -> StateMachine:
    """Return a state machine whose first log entry made `voter` the only voter."""
    machine = StateMachine(MEMORY, tight().limits)
    voters = VoterSet(CLUSTER, cluster_id, (Voter(voter, "usurper"),))
    _apply(machine, EntryKind.VOTERS, encode_voters(voters))
    return machine


def _apply(machine: StateMachine, kind: EntryKind, payload: bytes) -> list[Applied]:
    voter = 1 if machine.voters is None else machine.voters[2].ids[0]
    time_us = max(machine.time_us, EPOCH_US) + _ENTRY_US
    entry: Entry = make_entry(machine.position, Ballot(1, voter), time_us, kind, payload)
    return machine.apply(entry)


@cache
def fabricated_snapshot(cluster_id: int, voter: NodeId) -> Snapshot:
    """Return a valid snapshot of a fabricated log."""
    machine = machine_of(voter, cluster_id)
    for _ in range(FABRICATED_ENTRIES):
        _apply(machine, EntryKind.NOOP, b"")
    made = machine.snapshot_writer(Path())()
    machine.close()
    return made


@cache
def sample_store(protocol: int = 1) -> bytes:
    """Return the file contents of a store that has run the sample workload."""
    machine = machine_of(NodeId(1), 7)
    _apply(machine, EntryKind.COMMANDS, encode_batch(switch_to(protocol)))
    _work(machine)
    made = machine.snapshot_writer(Path())()
    machine.close()
    return made.read(0, made.size_bytes)


def _work(machine: StateMachine) -> None:
    """Run every sample command and query in a new session."""
    nonce = session_id(machine.position.index + 1, 0)
    (opening,) = _apply(machine, EntryKind.COMMANDS, encode_batch([OpenCommand(nonce, "fuzz")]))
    session = opening.session
    encoded = [call.encode() for call in work()]
    commands = [
        SessionCommand(session, number, number - 5, data)
        for number, data in enumerate(
            [each for each in encoded if not is_premature(each, machine)], 1
        )
    ]
    for batch in batched(commands, 10):
        _apply(machine, EntryKind.COMMANDS, encode_batch(list(batch)))
    for ask in sample_queries():
        machine.query(ask.encode())


# --- forging stores -----------------------------------------------------------------------------


def opened(data: bytes) -> Database:
    """Load a store file into an in-memory database. May raise sqlite3.Error."""
    database = sqlite3.connect(MEMORY, isolation_level=None, factory=Database)
    plain = bytearray(data)
    plain[18:20] = b"\1\1"  # In-memory databases do not support WAL mode.
    database.deserialize(bytes(plain))
    return database


def _values(random: Random) -> Iterable[Any]:
    """Return values that are invalid in at least some columns."""
    return (
        *(None, 0, -1, 1, 2**63 - 1, -(2**63), 1.5, "", "main", "apple", "\0", "x" * 300),
        *(b"", b"\x93\x01\x02", b"\xc1", random.randbytes(16), b"\x81\xa1a\xc0", True, "7"),
    )


def forged(data: bytes, change: Callable[[Database], None], **state: Any) -> bytes:
    """Apply `change` to the store, recompute the digest, and return the new file contents."""
    with closing(opened(data)) as database:
        change(database)
        # The store may be too damaged to recompute its digest.
        with suppress(sqlite3.Error, StorageError, OverflowError, TypeError):
            _recompute_state(database, state)
        return database.serialize()


def _corrupt(database: Database, random: Random, mutator: Mutator) -> None:
    for _ in range(1 + int(random.random() * 3)):
        if random.random() < 0.5:
            _change_inside(database, random, mutator)
        else:
            _change(database, random)
    if random.random() < 0.7:
        # On failure, leave the levels inconsistent with the reservations.
        with suppress(msgspec.MsgspecError, IndexError, sqlite3.Error, OverflowError, TypeError):
            _recompute_reserved(database)


def _tables(database: Database) -> list[str]:
    return [
        name for (name,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'table'")
    ]


def _change(database: Database, random: Random) -> None:
    table = random.choice(_tables(database))
    columns = [row[1] for row in database.execute(f"PRAGMA table_info({table})")]
    column, value = random.choice(columns), random.choice(list(_values(random)))
    where = "1"
    if random.random() < 0.7:
        where = f"{random.choice(columns)} = (SELECT max({columns[0]}) FROM {table})"
    try:
        if random.random() < 0.1:
            database.execute(f"DELETE FROM {table} WHERE {where}")
        else:
            database.execute(f"UPDATE OR IGNORE {table} SET {column} = ? WHERE {where}", (value,))
    except sqlite3.Error:
        pass  # The change violates a constraint, so the table stays unchanged.


def _change_inside(database: Database, random: Random, mutator: Mutator) -> None:
    """Mutate the MessagePack `body` column, which holds most of the data of some tables."""
    table = random.choice([name for name in _PACKED if name in _tables(database)])
    bodies = [body for (body,) in database.execute(f"SELECT body FROM {table}")]
    if bodies:
        body = random.choice(bodies)
        if isinstance(body, bytes):
            changed = mutator.mutate_structure(body)
            database.execute(f"UPDATE {table} SET body = ? WHERE body = ?", (changed, body))


def _recompute_reserved(database: Database) -> None:
    """Recompute the reserved and committed quantities from the reservations."""
    sums: dict[tuple[str, str], list[int]] = {}
    for (body,) in database.execute("SELECT body FROM reservations WHERE state IN (1, 2)"):
        row = msgspec.msgpack.decode(body, type=ReservationRow)
        for sku, location, quantity in row.lines:
            sums.setdefault((sku, location), [0, 0])[row.state - 1] += quantity
    database.execute("UPDATE levels SET reserved = 0, committed = 0")
    for level, (reserved, committed) in sums.items():
        database.execute(
            "UPDATE levels SET reserved = ?, committed = ?, on_hand = max(on_hand, ?)"
            " WHERE sku = ? AND location = ?",
            (reserved, committed, reserved + committed, *level),
        )


def _recompute_state(database: Database, others: dict[str, Any]) -> None:
    """Recompute the store's summary row from the tables. `others` overrides individual fields."""
    drop_checksums(database)
    (keys,) = database.execute("SELECT count(*) FROM keys").fetchone()
    digest = sum_of_rows(database).to_bytes(16, "big")
    state = replace(read_state(database), **{"keys": keys, "digest_sum": digest, **others})
    renew_checksums(database, state)


def _invalid_state_fields(random: Random) -> dict[str, Any]:
    if random.random() < 0.9:
        return {}
    name = random.choice(("index", "time_us", "seq", "voters_index", "hash"))
    return {name: b"short" if name == "hash" else random.choice((0, -1, 2**63, 2**64 - 1))}


def head_of(data: bytes) -> SnapshotHead:
    """Return a forged snapshot header that is consistent with the given file contents."""
    state: StoreState | None = None
    with (
        suppress(sqlite3.Error, StorageError, IndexError, UnicodeDecodeError),
        closing(opened(data)) as database,
    ):
        state = read_state(database)
    if state is None or state.voters is None:
        with closing(opened(sample_store())) as database:
            state = read_state(database)
    assert state.voters is not None
    digest = blake2b(data, digest_size=DIGEST_BYTES).digest()
    return SnapshotHead(
        state.position,
        state.time_us,
        state.voters_index,
        state.voters_ballot,
        state.voters,
        len(data),
        digest,
    )


# --- installing snapshots -----------------------------------------------------------------------


def _verify(data: bytes) -> None:
    """Run the checks of `distinv verify`, which must report any damage without crashing."""
    with (
        suppress(StorageError, sqlite3.Error, UnicodeDecodeError),
        closing(opened(data)) as database,
    ):
        list(problems(database))


class _Snapshots(Fuzz):
    """Installs snapshots in memory and on disk. Each must be rejected or be usable."""

    def __init__(self, seed: int) -> None:
        self._random = Random(f"copies {seed}")
        self._sample = sample_store(protocol_for(seed))
        self._mutator = Mutator(self._random, [self._sample])
        self._limits = tight().limits
        self._fed = 0

    def generate(self) -> bytes:
        if self._random.random() < 0.3:
            return self._mutator.mutate_bytes(self._sample)
        random = self._random
        corrupt = partial(_corrupt, random=random, mutator=self._mutator)
        return forged(self._sample, corrupt, **_invalid_state_fields(random))

    def feed(self, data: bytes) -> str:
        head = head_of(data)
        self._fed += 1
        outcome = self._install_in_memory(data, head)
        _verify(data)
        if self._fed % DISK_EVERY == 0:
            on_disk = self._install_on_disk(data, head)
            assert on_disk == (outcome != "refused"), (
                "the snapshot was accepted in memory but rejected on disk, or vice versa"
            )
        return outcome

    def _install_in_memory(self, data: bytes, head: SnapshotHead) -> str:
        try:
            machine = StateMachine.from_snapshot(data, head, self._limits)
        except StorageError:
            return "refused"
        try:
            _work(machine)
            machine.state_digest()
            machine.close()
        except StorageError:  # Ledger damage is detected only when a query reads it.
            machine.abandon()
            return "stopped"
        return "believed"

    def _install_on_disk(self, data: bytes, head: SnapshotHead) -> bool:
        with tempfile.TemporaryDirectory(prefix="distinv-fuzz-") as directory:
            incoming = Path(directory) / "incoming.sqlite3"
            incoming.write_bytes(data)
            try:
                verify_snapshot(incoming, head)
            except StorageError:
                return False
            StateMachine(str(incoming), self._limits).close()
            return True


TARGETS = (
    Target(
        "snapshots",
        "snapshots that are corrupted, or forged with valid checksums",
        (),
        _Snapshots,
        per_seed=1_000,
    ),
)
