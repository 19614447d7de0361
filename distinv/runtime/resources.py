"""A server's persistent resources: its journal, its store and its snapshot storage.

They are opened at startup. After a dissolution or a rollback, the old data is archived and they are
opened again, uninitialized.
"""

import os
import time
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from random import Random

import anyio.to_thread
from attrs import define, field, frozen

from distinv._util.disk.permissions import PRIVATE_DIRECTORY
from distinv._util.plugin_errors.missing_results import required_result
from distinv._util.plugin_errors.startup_failures import blaming
from distinv.config import Config
from distinv.discovery.api import DiscoveryFactory
from distinv.election.api import ElectionFactory
from distinv.entry import Entry, EntryKind, decode_voters
from distinv.errors import ConfigError, CorruptLog, StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.snapshot import Snapshot
from distinv.multicast.api import MulticastFactory
from distinv.runtime.data_dir import old_data, own_files
from distinv.runtime.data_dir.affiliation_file import (
    read_affiliation,
    save_affiliation,
)
from distinv.runtime.data_dir.applied_file import AppliedFile, AppliedMark, applied_index, read_mark
from distinv.runtime.data_dir.keyring_file import open_keyring
from distinv.runtime.data_dir.restored_log import move_restored_log
from distinv.runtime.data_dir.rolled_back_file import check_not_rolled_back
from distinv.runtime.data_dir.startup_check import hash_at, open_store
from distinv.runtime.data_dir.storage_file import (
    StorageName,
    read_storage,
    save_storage,
    wrong_storage,
)
from distinv.runtime.journal_repair import repair_journal
from distinv.runtime.maintenance.ownership import inherit_owner
from distinv.runtime.maintenance.recovery import check_not_interrupted
from distinv.runtime.migrations.older_data_dirs import affiliation_in_archives
from distinv.runtime.observers import ObserverGroup
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots, MemorySnapshots, Snapshots
from distinv.server.context import Settings
from distinv.server.engine import Engine
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.copy_records import NO_COPIES
from distinv.server.peers.dissolving import Dissolved, ResetReason
from distinv.server.peers.lost_journal import LostJournal
from distinv.sharedlog.urls import ChosenLog
from distinv.storage.api import Recovered, Storage, StorageContext, StorageFactory
from distinv.storage.failures import disk_failure
from distinv.storage.journal import Journal
from distinv.storage.lock import locked
from distinv.storage.memory import MemoryStorage
from distinv.transport.api import Address, TransportFactory
from distinv.wire.keyring import Keyring


@frozen(kw_only=True)
class Plan:
    """The complete configuration of a server that has not been opened yet."""

    settings: Settings
    config: Config
    data_dir: Path
    key: bytes | None
    key_file: Path | None = None
    bind: str | None
    advertise: str | None = None
    insecure: bool
    servers: tuple[Address, ...]
    election: ElectionFactory
    multicast: MulticastFactory
    discovery: DiscoveryFactory
    discovery_name: str
    discovery_option: str = ""
    """The discovery's name with its argument, unless it was given as a factory."""
    transport: TransportFactory
    storage: StorageFactory
    storage_name: StorageName
    observer_group: ObserverGroup
    random: Random
    log: ChosenLog | None = None


class KeepsStore:
    """Mixin for in-memory storages that preserves the store across server restarts.

    After compaction, the journal alone is not enough to rebuild the store.
    """

    _store: Snapshot | None = None
    abstains_since: Mapping[int, int | None] = {}
    """Stands in for the `never-vote` file. The key is the server's id."""
    copies = NO_COPIES
    """Stands in for the `watched-copies` file."""

    def keep_store(self, machine: StateMachine) -> None:
        """Save a snapshot of `machine`.

        Raises StorageError if the machine is closed or does not know its voters.
        """
        self._store = machine.snapshot_writer(Path())()

    def open_store(self, snapshots: Snapshots) -> StateMachine | None:
        """Restore the store from the snapshot that `keep_store` saved. Return None if there is
        none.
        """
        if self._store is None:
            return None
        head = self._store.head
        snapshots.begin(head)
        snapshots.write(0, self._store.read(0, head.size_bytes))
        snapshots.verify(head)
        return snapshots.install(head)


@define
class Resources:
    storage: Storage
    inline: bool
    """Whether the storage is in memory and never blocks."""
    recovered: Recovered
    machine: StateMachine
    """The state machine that was opened at startup. Installing a snapshot creates a different
    one.
    """
    snapshots: Snapshots
    remembered: tuple[Dissolved, ...]
    """The dissolved clusters that this server used to belong to."""
    keyring: Keyring | None
    """The cluster keys, or None if the server has no key."""
    damage: str = ""
    """The reason why `machine` is only a stand-in for the store, or ""."""
    applied: AppliedFile | None = None
    """The `applied` file, or None for an in-memory storage."""
    engine: Engine | None = None
    """The engine that uses these resources."""
    lost_journal: LostJournal | None = None
    """Set if the data directory must stay as it is. `storage` and `machine` are then stand-ins."""
    affiliation: Affiliation = field(factory=Affiliation)

    def read_log(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        return required_result("storage", "read", self.storage.read(first, last, max_bytes))

    def mark_applied(self) -> None:
        """Record how far the engine has applied the log. Raises StorageError."""
        if self.applied is not None and self.engine is not None:
            position = self.engine.machine.position
            self.applied.advance(position.index, position.hash)

    def close(self) -> None:
        """Close the store and the storage. This is idempotent."""
        machine = self.machine if self.engine is None else self.engine.machine
        try:
            if isinstance(self.storage, KeepsStore) and isinstance(machine, StateMachine):
                self.storage.keep_store(machine)
            machine.close()
        except StorageError:
            machine.abandon()  # Entries that cannot be flushed are still in the journal.
        finally:
            if self.applied is not None:
                self.applied.close()
            self.storage.close()


async def open_resources(plan: Plan) -> Resources:
    """Open the journal and the store.

    Raises StorageError or PluginError, or ConfigError if a recovery is in progress or the
    directory belongs to another storage.
    """
    check_not_interrupted(plan.data_dir)
    check_not_rolled_back(plan.data_dir, plan.settings.cluster_name)
    saved, chosen = read_storage(plan.data_dir), plan.storage_name
    if saved is not None and saved != chosen and saved.is_registered and chosen.is_registered:
        raise wrong_storage(plan.data_dir, chosen)
    try:
        with blaming("storage"):
            storage = _new_storage(plan)
            try:
                return await _open_or_close(plan, storage)
            except CorruptLog as damage:
                if not isinstance(storage, Journal):
                    raise
                return await _open_damaged(plan, storage, damage)
    finally:
        inherit_owner(plan.data_dir)


def _new_storage(plan: Plan) -> Storage:
    return plan.storage(StorageContext(plan.data_dir, limits=plan.config.limits))


async def _open_or_close(plan: Plan, storage: Storage) -> Resources:
    try:
        return await _open_on(plan, storage)
    except BaseException:
        storage.close()
        raise


async def _open_damaged(plan: Plan, journal: Journal, damage: CorruptLog) -> Resources:
    """Repair a closed journal and open the resources, or return stand-ins if it is lost."""
    limits, log = plan.config.limits, plan.observer_group.log
    saved = _saved_affiliation(plan.data_dir, is_needed=False)
    lost = await anyio.to_thread.run_sync(
        repair_journal, journal, damage, plan.settings, limits, saved or Affiliation()
    )
    if lost is None:
        log(f"repaired the damaged journal; check the disk: {damage}", "warning")
        plan.settings.journal_damage_us = time.time_ns() // 1_000
        return await _open_or_close(plan, _new_storage(plan))
    keyring = None if plan.key is None else open_keyring(plan.data_dir, plan.key, log)
    snapshots = FileSnapshots(plan.data_dir, limits)
    storage = _LockingStandIn(plan.data_dir)
    return Resources(
        storage,
        inline=False,
        recovered=storage.recover(),
        machine=snapshots.stand_in(),
        snapshots=snapshots,
        remembered=old_data.remembered(plan.data_dir),
        keyring=keyring,
        lost_journal=lost,
        affiliation=saved or affiliation_in_archives(plan.data_dir),
    )


class _LockingStandIn(MemoryStorage):
    """An empty storage in memory, which keeps other servers out of the data directory."""

    def __init__(self, data_dir: Path) -> None:
        super().__init__()
        self._lock = ExitStack()
        self._lock.enter_context(locked(data_dir))

    def close(self) -> None:
        super().close()
        self._lock.close()


async def _open_on(plan: Plan, storage: Storage) -> Resources:
    inline = bool(getattr(storage, "in_memory", False))
    # A crash during archiving may have moved only some files, which the storage must not recover.
    if not inline and old_data.is_unfinished(plan.data_dir):
        await anyio.to_thread.run_sync(old_data.finish, plan.data_dir, _plugin_files(plan, storage))
        plan.observer_group.log("finished archiving the previous data")
    if inline and os.path.exists(plan.data_dir / STORE_FILE):
        raise ConfigError(
            f"{plan.data_dir} has data on disk, which the storage {plan.storage_name.name!r} "
            "cannot open; choose another storage, or an empty data directory"
        )
    if inline:
        recovered = required_result("storage", "recover", storage.recover())
    else:
        recovered = await anyio.to_thread.run_sync(_recover_on_disk, plan, storage)
    # Check again, because a recovery may have started before we took the lock.
    check_not_interrupted(plan.data_dir)
    _check_directory(plan, recovered)
    limits = plan.config.limits
    snapshots = MemorySnapshots(limits) if inline else FileSnapshots(plan.data_dir, limits)

    def open_machine() -> StateMachine:
        kept = storage.open_store(snapshots) if isinstance(storage, KeepsStore) else None
        return kept or _open_store(plan, in_memory=inline)

    machine, recovered, begun, damage = open_store(
        open_machine, recovered, snapshots, plan.data_dir
    )
    try:
        # This record finishes the installation of a snapshot that a crash has interrupted.
        if begun is not None:
            storage.commit([begun])
        _check_kind_of_log(plan, recovered)
        if inline:
            keyring = None if plan.key is None else Keyring([plan.key])
            return Resources(storage, inline, recovered, machine, snapshots, (), keyring, damage)
        log = plan.observer_group.log
        keyring = None if plan.key is None else open_keyring(plan.data_dir, plan.key, log)
        has_log = recovered.base is not None or len(recovered.entries) > 0
        # A log also names the server's cluster, so a damaged file matters only without one.
        saved = _saved_affiliation(plan.data_dir, is_needed=not has_log)
        save_storage(plan.data_dir, plan.storage_name)
        applied = _open_applied(plan.data_dir, machine, recovered)
    except BaseException:
        machine.abandon()
        raise
    settings = plan.settings
    settings.data_dir = str(plan.data_dir.absolute())
    settings.put_back_us = old_data.put_back_us(plan.data_dir)
    lost_journal_us = old_data.lost_journal_us(plan.data_dir)
    settings.journal_damage_us = max(settings.journal_damage_us, lost_journal_us)
    return Resources(
        storage,
        inline=False,
        recovered=recovered,
        machine=machine,
        snapshots=snapshots,
        remembered=old_data.remembered(plan.data_dir),
        keyring=keyring,
        damage=damage,
        applied=applied,
        affiliation=saved or affiliation_in_archives(plan.data_dir),
    )


def _recover_on_disk(plan: Plan, storage: Storage) -> Recovered:
    """Recover the storage. Raises ConfigError if it lacks a log that another storage may have."""
    data_dir = plan.data_dir
    saved = read_storage(data_dir)
    has_data = applied_index(data_dir) > 0 and os.path.exists(data_dir / STORE_FILE)
    may_belong_to_another = has_data and saved != plan.storage_name
    # Look for the storage's files first, because `recover` would create them.
    if may_belong_to_another and _lacks_its_files(storage, data_dir):
        raise wrong_storage(data_dir, plan.storage_name)
    recovered: Recovered = required_result("storage", "recover", storage.recover())
    if recovered.node is not None:
        return recovered
    if saved is None and isinstance(storage, Journal):
        return recovered  # The journal is new, or its contents are lost, which later checks report.
    if may_belong_to_another:
        raise wrong_storage(data_dir, plan.storage_name)
    if saved is None:
        return move_restored_log(data_dir, storage, plan.storage_name, recovered)
    return recovered


def _lacks_its_files(storage: Storage, data_dir: Path) -> bool:
    """Return whether a storage names its files, and none of them exists."""
    if isinstance(storage, Journal):
        return not os.path.lexists(storage.directory)
    names = getattr(storage, "file_names", ())
    return bool(names) and not any(os.path.lexists(data_dir / name) for name in names)


def _saved_affiliation(data_dir: Path, *, is_needed: bool) -> Affiliation | None:
    """Return the saved affiliation, if any. A damaged file is fatal only if it `is_needed`."""
    try:
        return read_affiliation(data_dir)
    except StorageError:
        if is_needed:
            raise
        return None


def _open_applied(data_dir: Path, machine: StateMachine, recovered: Recovered) -> AppliedFile:
    """Open the file that records the last applied log entry.

    After a crash, the recorded entry may be ahead of the store. The record is kept if the journal
    still contains that entry. Raises CorruptLog if the journal ends before it.
    """
    mark, position = read_mark(data_dir), machine.position
    base = recovered.base.position.index if recovered.base else 0
    end = base + len(recovered.entries)
    # A directory without an id starts as a new server, so a leftover mark proves no loss there. It
    # may even come from another cluster, and is overwritten below.
    if mark is not None and mark.index > end and recovered.node is not None:
        raise CorruptLog(
            f"{data_dir}: the server has applied log entry {mark.index}, but the journal ends at "
            f"{end}, so part of the journal is missing."
        )
    floor = max(position.index, base)
    if mark is None or mark.index <= floor or hash_at(recovered, mark.index) != mark.hash:
        mark = AppliedMark(position.index, position.hash)
    return AppliedFile(data_dir, mark)


async def archive_and_reopen(plan: Plan, resources: Resources, reason: ResetReason) -> Resources:
    """Archive the current data and open uninitialized resources. Raises StorageError.

    An in-memory storage that keeps its data after `close` must have a `set_aside` method, which is
    called to archive that data.
    """
    resources.close()
    affiliation = resources.affiliation.after(reason)
    if not resources.inline:
        await anyio.to_thread.run_sync(_archive, plan, resources.storage, reason, affiliation)
    elif hasattr(resources.storage, "set_aside"):
        resources.storage.set_aside()
    engine = resources.engine
    before = resources.remembered if engine is None else engine.peers.dissolving.remembered
    opened = await open_resources(plan)
    if opened.recovered.node is not None:
        opened.close()
        raise StorageError(
            f"cannot reset the server: the storage keeps data outside {plan.data_dir}, so "
            "archiving that directory did not clear the old state"
        )
    opened.keyring = resources.keyring
    opened.affiliation = affiliation
    # On disk, the archives record the dissolved clusters. In memory, the list must be carried over.
    if opened.inline:
        opened.remembered = (*before, reason) if isinstance(reason, Dissolved) else before
    return opened


def _archive(plan: Plan, storage: Storage, reason: ResetReason, affiliation: Affiliation) -> None:
    # The affiliation must be durable before the log that also names the cluster is gone.
    save_affiliation(plan.data_dir, affiliation)
    old_data.set_aside(plan.data_dir, reason, _plugin_files(plan, storage))


def _plugin_files(plan: Plan, storage: Storage) -> list[Path]:
    """Return the files and folders of a storage plugin. Raises StorageError."""
    # The built-in journal's files are among the server's own, which are archived anyway.
    if isinstance(storage, (Journal, _LockingStandIn)):
        return []
    names = getattr(storage, "file_names", None)
    if names is not None:
        return [plan.data_dir / name for name in names]
    try:
        # A plugin that does not list its files may have created any that the server has not.
        paths = [plan.data_dir / own_files.JOURNAL, *own_files.foreign_paths(plan.data_dir)]
        return [path for path in paths if path.exists() and not _is_operators(plan, path)]
    except OSError as error:
        raise disk_failure(plan.data_dir, error) from error


def _is_operators(plan: Plan, path: Path) -> bool:
    """Return whether a storage plugin cannot have created a file or folder."""
    if plan.key_file is not None and plan.key_file.resolve().is_relative_to(path.resolve()):
        return True
    return not os.access(path, os.W_OK)


def _check_directory(plan: Plan, recovered: Recovered) -> None:
    name = plan.settings.cluster_name
    if recovered.cluster_name not in (None, name):
        raise StorageError(
            f"{plan.data_dir} belongs to the cluster {recovered.cluster_name!r}, not to "
            f"{name!r}; give this server its own data directory"
        )
    if recovered.torn:
        plan.observer_group.log("discarded a torn write at the end of the journal")


def _check_kind_of_log(plan: Plan, recovered: Recovered) -> None:
    # Any voter set shows the kind of log, because it is empty only on a shared log. Before the
    # first entry, the only one is the proposal that the server has accepted for a new cluster.
    voters = recovered.birth.accepted
    if recovered.base is not None:
        voters = recovered.base.voters
    elif recovered.entries and recovered.entries[0].kind == EntryKind.VOTERS:
        voters = decode_voters(recovered.entries[0].payload)
    if voters is not None and not voters.voters and plan.log is None:
        raise ConfigError(
            f"{plan.data_dir} belongs to a cluster on a shared log; pass its URL with --log. To "
            "continue without that log, use `distinv backup` and `distinv restore`"
        )
    if voters is not None and voters.voters and plan.log is not None:
        raise ConfigError(
            f"{plan.data_dir} belongs to a cluster that uses the built-in log. To move it to a "
            "shared log, use `distinv backup` and `distinv restore --log`, and start the "
            "servers with empty data directories"
        )


def _open_store(plan: Plan, *, in_memory: bool) -> StateMachine:
    if in_memory:
        return StateMachine(limits=plan.config.limits)
    try:
        plan.data_dir.mkdir(PRIVATE_DIRECTORY, parents=True, exist_ok=True)
    except OSError as error:
        raise disk_failure(plan.data_dir, error) from error
    return StateMachine(str(plan.data_dir / STORE_FILE), plan.config.limits)
