"""A simulated server, which runs the real engine on a simulated disk and clock."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple, TypeAlias

from distinv.core.events import ServerState
from distinv.core.leader import Leader
from distinv.core.log import Log
from distinv.core.quorum import is_quorum
from distinv.election.api import ElectionFactory
from distinv.entry import (
    NO_BALLOT,
    Entry,
    EntryKind,
    NodeId,
    Position,
    SnapshotHead,
    Voter,
    VoterSet,
    decode_voters,
)
from distinv.errors import CorruptLog, IdentityInUse, StorageError, StoreDamaged
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.database.snapshot import Snapshot
from distinv.inventory.protocol.commands import decode_command_untrusted
from distinv.inventory.state.numbering import Skip
from distinv.multicast.api import MulticastFactory
from distinv.multicast.group import GroupMulticast
from distinv.runtime.journal_repair import plan_repair
from distinv.runtime.maintenance.new_cluster import first_records
from distinv.runtime.reconcile import open_store
from distinv.runtime.snapshots import replace_store
from distinv.server.admin.cluster_keys import make_endpoint
from distinv.server.backend import Backend
from distinv.server.background_jobs import BackgroundJob
from distinv.server.context import Context
from distinv.server.engine import Engine, Start, Turn
from distinv.server.peers.identity_check import IdentityCheck
from distinv.server.peers.lost_journal import LostJournal
from distinv.storage.api import BaseRecord, EntryRecord, IdentityRecord, Record, Recovered
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.checks.switches import describe
from distinv.testing.simulator.cluster.disk import Disk
from distinv.testing.simulator.cluster.plugins import ServerPlugins
from distinv.testing.simulator.cluster.snapshots import SimSnapshots
from distinv.testing.simulator.cluster.world import Process, World
from distinv.testing.virtual_network import BROADCAST, EPOCH_US
from distinv.wire.endpoint import Endpoint
from distinv.wire.keyring import Keyring, make_box
from distinv.wire.messages import AdminRequest
from distinv.wire.seal import KeySeal
from distinv.wire.versions import PROTOCOL_VERSIONS, Since

APPLY_PER_TURN = 8
RESTART_US = 100_000
"""Time after which a service manager restarts a server that a damaged journal has stopped."""
STALL_GRACE_US = 150_000
"""Grace period for a leader to notice a stalled disk, which it checks at every heartbeat."""


DAMAGES = {
    "level": "UPDATE levels SET on_hand = on_hand + 64",
    "missing-level": "DELETE FROM levels WHERE sku = (SELECT min(sku) FROM levels)",
    "history": (
        "WITH oldest AS (SELECT min(seq) FROM ledger) "
        "UPDATE ledger SET time_us = time_us + 1 WHERE seq IN oldest"
    ),
    "block": "UPDATE ledger_blocks SET body = zeroblob(length(body))",
}


class _Opened(NamedTuple):
    """The data with which a server starts."""

    recovered: Recovered
    machine: StateMachine
    damage: str = ""
    lost_journal: LostJournal | None = None


class CrashPoint(NamedTuple):
    """The crash that a write triggers. See the fault `Trap`."""

    how: str
    down_us: int


WriteTrap: TypeAlias = "Callable[[SimServer, Sequence[Record]], CrashPoint | None]"


class WatchedMachine(StateMachine):
    """The real state machine, instrumented to report every applied entry to the checkers."""

    world: World
    who: str
    keep: Callable[[Snapshot], None]
    """Callback that receives a copy of the store whenever a checkpoint makes it durable."""

    def spoil(self, how: str) -> bool:
        """Change the store behind the machine's back. Return whether anything has changed."""
        if self.damage or self.cluster_settings.protocol < Since.ROW_CHECKSUMS:
            return False
        self.flush()
        if how == "diverge":  # Every row still passes its check, as after a nondeterministic bug.
            self._tables._digest_sum += 1
            return True
        changes = self._database.total_changes
        if not self._is_converting:
            sqlite3.Connection.execute(self._database, DAMAGES[how])
        return self._database.total_changes > changes

    def checkpointer(self) -> Callable[[], Position]:
        copy, position = self.snapshot_writer(Path()), self.position

        def checkpoint() -> Position:
            self.keep(copy())
            return position

        return checkpoint

    def apply(self, entry: Entry, **options: bool) -> list[Applied]:
        first = self.world.history.on_applied(self.who, entry)
        self.world.note(self.who, f"applies {entry.index} {entry.hash.hex()[:8]}", text=False)
        applied = super().apply(entry, **options)
        if first and self.world.lines is not None:
            what = f"{len(applied)} commands" if applied else EntryKind(entry.kind).name.lower()
            text = (
                f"applies entry {entry.index} before any other server (term {entry.ballot.term}, "
                f"{what})"
            )
            self.world.trace(self.who, text)
            for index, switch in self.world.history.switches.committed:
                if index == entry.index:
                    self.world.trace(self.who, f"entry {index} is a {describe(switch)}")
        return applied


class SimServer(Process):
    def __init__(
        self,
        world: World,
        number: int,
        election: ElectionFactory,
        multicast: MulticastFactory,
        traps: list[WriteTrap],
    ) -> None:
        super().__init__(world, f"server-{number}", (f"10.0.0.{number + 1}", 4747))
        self.number = number
        self._plugins = ServerPlugins(self, election, multicast)
        self.speaks = PROTOCOL_VERSIONS
        """The oldest and newest protocol versions that the server announces when it starts."""
        self._traps = traps
        """The cluster's pending traps, which all servers share."""
        plan = world.plan
        self.skew_us = self.random.randrange(-plan.skew_us, plan.skew_us + 1)
        slow = 100 if plan.slow_disk == number else 1
        self.disk = Disk(world, self.name, plan.sync_us * slow)
        self._store: Snapshot | None = None
        """The durable contents of the store, which survive a crash."""
        self._snapshots = SimSnapshots(world, self.name, self._open_copy, lambda: self.is_spoiled)
        self._installing = False
        self._jobs = 0
        """Number of running background jobs. The store is not replaced under them."""
        self._spoiled_by: tuple[str, ...] = ()
        """The kinds of damage that faults have done to the current store."""
        self._store_spoiled_by: tuple[str, ...] = ()
        """The kinds of damage in the durable contents of the store."""
        self._last_log: Log | None = None
        """The log of the most recent engine."""
        self.node_id = NodeId(0)
        self.boot = 0
        self._persisted = 0
        self._due = 0
        """The time at which the engine last asked to be woken."""
        self._applied_at = 0
        self._crash_after: tuple[int, int] | None = None
        """The id of a write whose sync will crash the server, and the downtime."""
        self.broken = ""
        """The reason why the server cannot run again without an operator, or ""."""
        self.lost_ids: list[NodeId] = []
        """The ids that the server has given up, because its journal may have lost a promise."""
        self._waiting_since: int | None = None
        """Time since which the server has been running without its journal, or None."""
        self._applied_mark = 0
        """The index in the `applied` file."""
        self._mark_random = Random(f"mark of {self.name} {world.seed} {plan.stream}")
        self._rolled_back = False
        """Whether the disk was replaced with an older copy, which may lack acknowledged entries."""
        self._identity_check: IdentityCheck | None = None
        """The startup check for a duplicate server id, or None if the check is not running."""
        self._pending_start: Callable[[], None] = lambda: None
        """Callback that starts the engine, using the state that `start` read from disk."""
        self.engine_started = False
        """Whether the server has passed its identity check and started its engine."""
        self.displaced: IdentityInUse | None = None
        """The error that stopped the server because another process has its id, or None."""
        self.keys: list[bytes] = []
        """The cluster keys stored on the server's disk."""
        self._keyring: Keyring | None = None
        self.engine: Engine | None = None

    @property
    def wall_offset_us(self) -> int:
        """Offset of the server's wall clock from its monotonic clock."""
        return EPOCH_US + self.skew_us - self.clock.base_us

    def jump_clock(self, by_us: int) -> None:
        self.skew_us += by_us
        self.world.note(self.name, f"sees its clock jump by {by_us / 1_000_000:+.1f} s")

    # --- lifecycle ----------------------------------------------------------------------------

    def start(self, joins: int = 0) -> None:
        """Start the server. If only an operator can repair its journal, log that and stay down.

        `joins` is the id of the cluster that an empty server must join, or 0.
        """
        world = self.world
        try:
            opened = self._open_or_repair()
        except CorruptLog as problem:
            self.broken = str(problem)
            world.note(self.name, f"cannot start: {problem}")
            return
        recovered = opened.recovered
        if world.plan.sealed:
            self._keyring = Keyring(self.keys or world.keys, self._keep_keys)
        self.boot = world.random_id()
        self._incarnation += 1
        self._persisted = 0
        self._crash_after = None
        self.displaced = None
        self._installing = False
        self._jobs = 0
        # A server with an empty disk gets a new id, because ids are never reused.
        self.node_id = recovered.node if recovered.node is not None else world.random_id()
        random = Random(f"{self.name} {self._incarnation} {world.seed} {world.plan.stream}")
        self.alive = True
        self._pending_start = partial(self._start_engine, opened, random, joins)
        self._opened = opened.machine
        if recovered.node is None:
            self._enter()
        else:
            self._identity_check = self._make_identity_check(random)
            world.note(self.name, "checks whether another process is using the same server id")
            self.wake(world.now + 10)

    def _open_or_repair(self) -> _Opened:
        """Open the journal and the store as `runtime/resources.py` does. Raises CorruptLog."""
        try:
            return self._open()
        except CorruptLog as damage:
            if not (self.disk.rotten or self.is_spoiled or self._rolled_back):
                raise SafetyViolation(f"{self.name} gave up an intact journal: {damage}") from None
            lost = self._repair_journal(str(damage))
        if lost is None:
            self.world.note(self.name, "has repaired its journal")
            return self._open()
        self.world.note(self.name, "has lost its journal, and waits for a leader")
        if self.node_id not in self.lost_ids:
            self.lost_ids.append(self.node_id)
        self._waiting_since = self.world.now
        return _Opened(self.disk.stand_in(), self._snapshots.stand_in(), lost_journal=lost)

    def _open(self) -> _Opened:
        recovered = self.disk.recover(self._synced)
        machine, recovered, begun, damage = open_store(
            self._open_store, recovered, self._snapshots, self.name
        )
        if damage:
            self._spoiled_by += self._store_spoiled_by
        else:
            self._spoiled_by = self._store_spoiled_by  # The crash may have undone the damage.
        if begun is not None:
            self.world.note(
                self.name,
                f"reset its journal; the log now starts after entry {begun.position.index}",
            )
            self.disk.commit([begun])
        if self._applied_mark > self.disk.last_index:
            machine.abandon()
            raise CorruptLog("the journal ends before an entry that the server has applied")
        return _Opened(recovered, machine, damage)

    def _repair_journal(self, problem: str) -> LostJournal | None:
        """Rewrite the journal, or return what is lost, as `repair_journal` does."""
        remains = self.disk.remains()
        if remains.end is not None and remains.end.index < self._applied_mark:
            remains.note_gap()
        outcome = plan_repair(remains, self._store_end(), self._plugins.settings(), problem)
        if isinstance(outcome, LostJournal):
            return outcome
        self.disk.rewrite(outcome)
        if self.disk.last_index < self._applied_mark:
            self._applied_mark = 0
        return None

    def _store_end(self) -> BaseRecord | None:
        """Describe the last entry in the store, or return None if the store cannot be trusted."""
        try:
            self._snapshots.check_not_outvoted()
            machine = self._open_store()
        except StoreDamaged:
            return None
        position, time_us, voters = machine.position, machine.time_us, machine.voters
        machine.abandon()
        return None if voters is None else BaseRecord(position, time_us, *voters)

    @property
    def knows_other_copies(self) -> bool:
        """Whether this stopped server's files show that it was never alone with its data."""
        remains = self.disk.remains()
        sets = [base.voters for base in (remains.base, self._store_end()) if base is not None]
        for entry in remains.entries.values():
            if entry.kind == EntryKind.VOTERS:
                sets.append(decode_voters(entry.payload))
        return bool(sets) and all(len(each.voters) != 1 for each in sets)

    def _endpoint(self, node: NodeId, boot: int, random: Random) -> Endpoint:
        config, payload_bytes = self.world.config, self.world.plan.payload_bytes
        endpoint = make_endpoint(
            node, boot, self._keyring, config, random, payload_bytes, self.speaks
        )
        endpoint.is_reliable = lambda address: self.world.connects(self.address, address)
        return endpoint

    def _make_identity_check(self, random: Random) -> IdentityCheck:
        stranger, boot = self.world.random_id(), self.world.random_id()
        return IdentityCheck(
            node=self.node_id,
            boot=self.boot,
            make_endpoint=lambda: self._endpoint(stranger, boot, random),
            targets=lambda: [BROADCAST],
            timing=self.world.timing,
            limits=self.world.config.limits,
            random=random,
            log=lambda text, level: self.world.note(self.name, text),
            now=self.now,
        )

    def _enter(self) -> None:
        self._identity_check = None
        self._pending_start()

    def _start_engine(self, opened: _Opened, random: Random, joins: int) -> None:
        world = self.world
        self.engine_started, self._due = True, 0
        context = Context(
            settings=self._plugins.settings(),
            timing=world.config.timing,
            limits=world.config.limits,
            machine=opened.machine,
            check_command=decode_command_untrusted,
            read_log=self.disk.read,
            scrub_log=self.disk.scrub if opened.lost_journal is None else None,
            endpoint=self._endpoint(self.node_id, self.boot, random),
            election=self._plugins.election,
            multicast=self._plugins.multicast,
            targets=lambda: [BROADCAST],
            random=random,
            stores=self._snapshots,
            group=BROADCAST,
            keyring=self._keyring,
        )
        start = Start(
            opened.recovered,
            self.now,
            opened.damage,
            joins=joins,
            committed=self._applied_mark if opened.lost_journal is None else 0,
            lost_journal=opened.lost_journal,
        )
        self.engine = Engine(context, start, self._backend())
        world.note(self.name, f"started; last log entry is {self.engine.node.log.last_index}")
        self.wake(world.now + 10)

    def _backend(self) -> Backend | None:
        return None

    def crash(self, kept: int | None = None) -> None:
        """Simulate a power failure.

        The first `kept` unsynced writes survive, and the rest are lost. By default, `kept` is
        random.
        """
        if self._identity_check is not None:
            self.world.note(self.name, "crashes during its identity check")
            self._identity_check = None
            self._opened.abandon()
            self.stop()
            self.disk.crash(0)
        if self.engine is None:
            return
        writing = self.disk.writing
        self.world.note(self.name, f"crashes with {writing} unsynced writes")
        machine = self.engine.machine
        assert isinstance(machine, StateMachine)
        if machine.position.index and self.random.random() < 0.5:
            # The whole store happened to reach the disk.
            with suppress(StoreDamaged):
                self._keep(machine.snapshot_writer(Path())())
        self._applied_mark = max(self._applied_mark, machine.position.index)
        if self._mark_random.random() < 0.5:  # The `applied` file is never synced.
            self._applied_mark = self._mark_random.randint(0, self._applied_mark)
        machine.abandon()
        if self._waiting_since is None:
            self._last_log = self.engine.node.log
        self._waiting_since = None
        self.engine = None
        self.stop()
        self.disk.crash(self.random.randrange(writing + 1) if kept is None else kept)
        if self.random.random() < 0.5:
            self._snapshots.discard()

    def lose_disk(self) -> None:
        """Crash and wipe the disk. The next start creates a new server at the same address."""
        self.crash(0)
        self.disk.wipe()
        self._snapshots.wipe()
        self._spoiled_by = self._store_spoiled_by = ()
        self._store, self._last_log, self.broken, self.keys = None, None, "", []
        self._rolled_back = False
        self._applied_mark = 0
        self.node_id = NodeId(0)

    def _restart_empty(self) -> None:
        """Restart with an empty disk after detecting a rollback, as a real server does.

        Raise SafetyViolation if the disk was not actually rolled back.
        """
        if not self._rolled_back:
            raise SafetyViolation(f"{self.name} reported a disk rollback that never happened")
        self.world.note(self.name, "archives its data and restarts as a new server")
        self.lose_disk()
        self.start()

    def _wait_to_rejoin(self, engine: Engine, since: int) -> bool:
        """Check a server that has lost its journal. Return whether it has started over."""
        node = engine.consensus
        if node.log.last_index or node.promised != NO_BALLOT or engine.maintenance.fetch.source:
            raise SafetyViolation(f"{self.name} takes part although it has lost its journal")
        reason = engine.reset_reason(self.now)
        if reason is None:
            return False
        if self.world.history.quorum_led_us <= since:
            raise SafetyViolation(
                f"{self.name} discards its data although no leader has had a quorum without it"
            )
        self.world.note(self.name, "archives its data and rejoins as a new server")
        self.lose_disk()
        self.start(joins=reason.successor)
        return True

    def voter_sets(self) -> list[tuple[NodeId, ...]]:
        """Return the voter sets that this server may consider active, now or after a restart."""
        log = self._last_log
        if self.engine is not None and self._waiting_since is None:
            log = self.engine.node.log
        if log is None:
            return []
        floor = 0 if self._store is None else self._store.head.voters_index
        return [log.voters_at(index).ids for index in log.voter_indexes if index >= floor]

    def format_as_voter(self, node_id: NodeId, entry: Entry) -> None:
        """Initialize the disk so that this server is a voter in a newly created cluster."""
        self.node_id = node_id
        self._last_log = Log([entry], cache_bytes=0)
        self.disk.format([IdentityRecord(node_id, "shop"), EntryRecord(entry)])

    def new_machine(self, number: int, name: str) -> SimServer:
        """Create another machine with the same settings."""
        plugins = self._plugins
        other = SimServer(self.world, number, plugins.election, plugins.multicast, self._traps)
        other.name, other.name_bytes = name, name.encode()
        return other

    def take_copy(self, of: SimServer) -> None:
        """Replace this server's data with a copy of the other server's durable data."""
        self.node_id, self._rolled_back = of.node_id, True
        self.disk.copy(of.disk)
        self._store, self.keys = of._store, of.keys
        self._spoiled_by = self._store_spoiled_by = of._store_spoiled_by
        self._applied_mark = of._applied_mark

    def roll_back(self, copy: SimServer) -> None:
        """Roll this stopped server's data back to an earlier copy."""
        self._snapshots.discard()
        self.take_copy(copy)

    def restore(self, backup: Snapshot) -> Skip:
        """Restore a backup as `distinv restore` does. Return the skipped seqs and ids."""
        world, head = self.world, backup.head
        self.node_id = node = world.random_id()
        voters = VoterSet("shop", world.random_id(), (Voter(node, self.name),))
        machine = StateMachine.from_snapshot(
            backup.read(0, head.size_bytes), head, world.config.limits
        )
        machine.skip_numbers(EPOCH_US + world.now)
        machine.begin_cluster(voters)
        self._store = machine.snapshot_writer(Path())()
        self.disk.format(first_records(node, voters, head.position, head.time_us))
        return machine.skips[-1]

    # --- store --------------------------------------------------------------------------------

    def _watch(self, machine: WatchedMachine) -> WatchedMachine:
        machine.world, machine.who, machine.keep = self.world, self.name, self._keep
        return machine

    def damage(self, how: str) -> bool:
        machine = None if self.engine is None else self.engine.machine
        with suppress(StoreDamaged):
            if isinstance(machine, WatchedMachine) and machine.spoil(how):
                self.world.note(self.name, f"has a damaged store ({how})")
                self._spoiled_by += (how,)
                return True
        return False

    def discard_store(self) -> None:
        self.crash()
        self._snapshots.mark_outvoted()
        self.start()

    @property
    def is_spoiled(self) -> bool:
        """Whether a fault has damaged the store, even if the server has not noticed that yet."""
        return bool(self._spoiled_by)

    @property
    def has_diverged(self) -> bool:
        return "diverge" in self._spoiled_by

    @property
    def can_be_compared(self) -> bool:
        """Whether the server has a store that follows the log."""
        engine = self.engine
        if engine is None or not engine.node.has_store or engine.node.needs_snapshot:
            return False
        return engine.maintenance.fetch.source is None or engine.node.is_repairing

    @property
    def snapshots_passed(self) -> int:
        return self._snapshots.passed

    def needs_repair(self) -> bool:
        """Return whether the store is bad or in doubt. Forget damage that no longer exists."""
        engine = self.engine
        if engine is None or engine.node.withdrawn or engine.node.is_suspect:
            return True
        if not self.is_spoiled:
            return False
        if engine.repair.damage or engine.machine.damage or self._jobs:
            return True
        assert isinstance(engine.machine, StateMachine)
        with suppress(StoreDamaged):  # Later writes may have overwritten the damage.
            if not engine.machine.problems():
                self._spoiled_by = ()
        return self.is_spoiled

    def _keep(self, store: Snapshot) -> None:
        self._store = store
        self._store_spoiled_by = self._spoiled_by

    def _open_copy(self, data: bytes, head: SnapshotHead) -> StateMachine:
        limits = self.world.config.limits
        return self._watch(WatchedMachine.from_snapshot(data, head, limits))

    def _open_store(self) -> StateMachine:
        store = self._store
        if store is None:
            return self._watch(WatchedMachine(":memory:", self.world.config.limits))
        return self._open_copy(store.read(0, store.head.size_bytes), store.head)

    def _check_snapshot(self, head: SnapshotHead) -> None:
        """Finish the check of a received snapshot, and install the snapshot if it has passed."""
        engine = self.engine
        if engine is None:
            return
        try:
            self._snapshots.verify(head)
        except StorageError as problem:
            self.world.note(self.name, f"discards a snapshot: {problem}")
            self._snapshots.discard()
            engine.snapshot_rejected(problem, self.now)
            self._installing = False
            self.wake(self.world.now)
        else:
            self._install(engine, head)

    def _install(self, engine: Engine, head: SnapshotHead) -> None:
        engine.installing_snapshot = self._jobs > 0
        if self._jobs:
            self.after(self.world.timing.tick_us, self._install, engine, head)
            return
        self._installing = False
        from_log = self.world.plan.shared_log
        if replace_store(engine, self._snapshots, head, self.now, from_log=from_log):
            self.world.history.on_installed(self.name, head.position)
            self.world.note(self.name, f"installs a snapshot at entry {head.position.index}")
            assert isinstance(engine.machine, StateMachine)
            self._spoiled_by = ()
            self._keep(engine.machine.snapshot_writer(Path())())
        self.wake(self.world.now)

    def change_vote(self, server: NodeId, *, votes: bool) -> None:
        """Request that `server` be added to or removed from the voters."""
        if self.engine is not None:
            self.engine.change_vote(server, self.now, votes=votes)
            self.wake(self.world.now)

    def revoke(self, name: str) -> None:
        """Revoke the client with this name, if this server is the leader."""
        if self.engine is not None:
            self.engine.on_own_request(AdminRequest(0, "revoke", 0, name=name), self.now)
            self.wake(self.world.now)

    def _keep_keys(self, keys: Sequence[bytes]) -> None:
        self.keys = [*keys]

    def has_key(self, key: bytes) -> bool:
        keyring = self._keyring
        return self.engine is not None and keyring is not None and key in keyring.keys

    def change_key(self, step: str, key: bytes) -> None:
        """Perform one step of a key rotation, as `distinv key` would request it."""
        engine, keyring = self.engine, self._keyring
        if engine is not None and keyring is not None:
            add = step == "add"
            what = make_box(keyring.offer(), key) if add else KeySeal(key).key_print
            refusal = engine.control.keys.change(step, what)
            self.world.note(
                self.name, f"receives a request to {step} a key (result: {refusal or 'done'})"
            )
            self.wake(self.world.now)

    def record_key_drop(self, key: bytes) -> None:
        """Append the removal of a key to the log, if this server is the leader."""
        if self.engine is not None:
            request = AdminRequest(0, "drop_key", 0, name=KeySeal(key).key_print.hex())
            self.engine.on_own_request(request, self.now)

    def transfer_leadership(self, target: NodeId | None = None) -> None:
        """If this server leads, transfer leadership to `target` or to the best successor."""
        if self.engine is not None:
            self.engine.transfer(target, self.now)
            self.wake(self.world.now)

    def leave(self) -> None:
        """Start leaving the cluster permanently. `left` becomes true once the server may stop."""
        if self.engine is not None:
            self.engine.leaving.begin(self.now)
            self.wake(self.world.now)

    @property
    def left(self) -> bool:
        return self.engine is not None and self.engine.leaving.done

    @property
    def alarms(self) -> int:
        """Number of duplicate-id alarms that the server has raised since its last start."""
        return 0 if self.engine is None else self.engine.peers.duplicates.alarms

    @property
    def leads(self) -> bool:
        return self.engine is not None and self.engine.node.serving

    @property
    def applied(self) -> int:
        return 0 if self.engine is None else self.engine.machine.position.index

    def knows_session(self, session: int) -> bool:
        machine = None if self.engine is None else self.engine.machine
        return machine is not None and machine.last_number(session) is not None

    # --- turns --------------------------------------------------------------------------------

    def turn(self) -> None:
        engine, now = self.engine, self.now
        try:
            if self._identity_check is not None:
                self._run_identity_check(self._identity_check, now)
                return
            assert engine is not None
            self._take_turn(engine, now)
        except StorageError as problem:
            if isinstance(problem, IdentityInUse):
                self.displaced = problem
            # Like the real driver, log the storage error and stop.
            self.world.note(self.name, f"stops: {problem}")
            self.crash(0)
            if isinstance(problem, CorruptLog):
                self.world.after(RESTART_US, self._restart_after_damage)

    def _restart_after_damage(self) -> None:
        if not self.alive and not self.broken:
            self.start()

    def _run_identity_check(self, check: IdentityCheck, now: int) -> None:
        arrived, self.inbox = self.inbox, []
        for data, source in arrived:
            check.receive(data, source, now)
        check.on_deadline(now)
        for target, data in check.flush(now):
            self.world.send(self.address, target, data)
        if check.conflict is not None:
            raise check.conflict
        if check.over(now):
            self._enter()
        else:
            self.wake(self.clock.when(check.deadline()) + 20)

    def _take_turn(self, engine: Engine, now: int) -> None:
        engine.node.read_clock(now + self.wall_offset_us, now)
        arrived, self.inbox = self.inbox, []
        for data, source in arrived:
            engine.receive(data, source, now)
        if self._persisted:
            write_id, self._persisted = self._persisted, 0
            engine.persisted(write_id, now)
        if self._due <= now:
            engine.on_deadline(now)
        # As in the real runtime, send messages and start the write before applying entries.
        defers = engine.applier.defers(now)
        if defers and engine.apply_waiting:
            self._check_deferral(engine, now)
        ended = defers or not engine.apply_waiting or engine.has_output
        if ended:
            self._carry_out(engine, engine.end_turn(now))
        if self.engine is not None and engine.apply_waiting and not defers:
            self._applied_at = now
            room = APPLY_PER_TURN
            while room and engine.apply_waiting:
                room -= engine.apply_more(now, room)
            if engine.has_output or not ended:
                self._carry_out(engine, engine.end_turn(now))
        if self.engine is None:
            return
        if engine.peers.duplicates.displaced is not None:
            raise engine.peers.duplicates.displaced
        if self._waiting_since is not None and self._wait_to_rejoin(engine, self._waiting_since):
            return
        if engine.node.outdated:
            self._restart_empty()
            return
        if engine.repair.damage and not self.is_spoiled:
            raise SafetyViolation(f"{self.name} gave up an intact store: {engine.repair.damage}")
        self._check(engine, now)
        self._due = engine.deadline()
        if engine.apply_waiting and not defers:
            self.wake(self.world.now + 20)
        else:
            self.wake(self.clock.when(self._due) + 20 + int(self.random.random() * 380))

    def _carry_out(self, engine: Engine, turn: Turn) -> None:
        world = self.world
        for line in turn.lines:
            world.note(self.name, line.text, text=line.level != "debug")
        datagrams = turn.datagrams
        trap = None
        if turn.write is not None:
            self.disk.write(turn.write.write_id, turn.write.records)
            trap = self._spring_trap(turn.write.records)
        if trap is not None and trap.how == "mid-turn":
            datagrams = datagrams[: self.random.randrange(len(datagrams) + 1)]
        for target, data in datagrams:
            world.send(self.address, target, data)
        if trap is not None:
            if trap.how != "after-sync":
                self._crash_in_trap(self._incarnation, trap.down_us)
                return
            assert turn.write is not None
            self._crash_after = turn.write.write_id, trap.down_us
        for job in turn.jobs:
            self._run_job(job)
        if turn.snapshot is not None and not self._installing:
            self._installing = True
            lasts = self.random.randrange(10, 5_000) + world.plan.check_us
            self.after(lasts, self._check_snapshot, turn.snapshot)
        for peer, address in turn.probes:
            if world.refuses_connection(address):
                self.after(400, self._refused, peer)

    def _run_job(self, job: BackgroundJob) -> None:
        checks_before = self._snapshots.own_checks
        try:
            result = job.run()
        except StorageError:
            job.fail()
            return
        lasts = self.random.randrange(10, 2_000)
        if self._snapshots.own_checks > checks_before:
            lasts += self.world.plan.check_us
        self._jobs += 1
        self.after(lasts, self._finish, job, result)

    def _finish(self, job: BackgroundJob, result: Any) -> None:
        self._jobs -= 1
        job.finish(result, self.now)
        self.wake(self.world.now)

    def _spring_trap(self, records: Sequence[Record]) -> CrashPoint | None:
        """Use up the first trap that this write triggers, if any."""
        if not self.world.healed:
            for trap in self._traps:
                if crash := trap(self, records):
                    self._traps.remove(trap)
                    return crash
        return None

    def _crash_in_trap(self, incarnation: int, down_us: int) -> None:
        """Crash because a `Trap` fault was triggered, and restart after `down_us`.

        All unsynced writes are lost.
        """
        if incarnation == self._incarnation and not self.world.healed:
            self.crash(0)
            self.world.after(down_us, self._restart_after_trap)

    def _restart_after_trap(self) -> None:
        if not self.alive and not self.world.healed:
            self.start()

    def _refused(self, peer: NodeId) -> None:
        if self.engine is not None:
            self.engine.refused(peer, self.now)
            self.wake(self.world.now)

    def _synced(self, write_id: int) -> None:
        self._persisted = write_id
        if self._crash_after is not None and write_id >= self._crash_after[0]:
            soon = self.random.randrange(100, 2_000)
            self.world.after(soon, self._crash_in_trap, self._incarnation, self._crash_after[1])
            self._crash_after = None
        self.wake(self.world.now)

    def _check_deferral(self, engine: Engine, now: int) -> None:
        """Check that the server is allowed to delay applying entries.

        See invariants 2 and 3 in `server/applier.py`.
        """
        node, queues = engine.node, engine.queues()
        if node.state is not ServerState.FOLLOWER or node.leader is None:
            raise SafetyViolation(
                f"{self.name} delays applying entries although it is not following a leader"
            )
        if queues["commands"] or queues["reads"] or queues["watchers"]:
            raise SafetyViolation(
                f"{self.name} delays applying entries although a client is waiting"
            )
        if max(now, engine.deadline()) > self._applied_at + self.world.timing.heartbeat_us:
            raise SafetyViolation(
                f"{self.name} delays applying entries for longer than one heartbeat interval"
            )

    def _check(self, engine: Engine, now: int) -> None:
        node = engine.consensus
        node.check()
        # A real server tolerates peers whose committed entries conflict with its own. Here a
        # conflict is a bug, because no disk has lost committed entries.
        if node.contradicting:
            others = ", ".join(sorted(node.name_of(each) for each in node.contradicting))
            raise SafetyViolation(
                f"the committed entries of {self.name} conflict with the entries of {others}"
            )
        strategy = engine.multicaster.strategy
        if isinstance(strategy, GroupMulticast):
            strategy.check()
        self._plugins.check(engine)
        role = node.role
        if isinstance(role, Leader):
            self.world.history.on_leader(self.node_id, self.boot, role.ballot)
            if node.serving and is_quorum(node.sets, self.world.history.running_ids()):
                self.world.history.quorum_led_us = self.world.now
            stalled_us = node.durability.oldest_write_us(now)
            if stalled_us > node.dead_disk_us + STALL_GRACE_US:
                raise SafetyViolation(
                    f"{self.name} is still the leader although its disk has been stalled for "
                    f"{stalled_us} µs"
                )
