"""Opening and repairing a simulated server's journal and store, as `runtime/` does with files."""

from collections.abc import Callable
from typing import NamedTuple

from distinv.entry import (
    EntryKind,
    decode_voters,
)
from distinv.errors import CorruptLog
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.data_dir.startup_check import open_store
from distinv.runtime.journal_repair import plan_repair
from distinv.server.context import Settings
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.lost_journal import LostJournal
from distinv.storage.api import Recovered
from distinv.testing.simulator.cluster.disk import Disk
from distinv.testing.simulator.cluster.server_store import SimStore
from distinv.testing.simulator.cluster.world import Process


class Opened(NamedTuple):
    """The data with which a server starts."""

    recovered: Recovered
    machine: StateMachine
    damage: str = ""
    """The damage that was found in the store, or ""."""
    lost_journal: LostJournal | None = None


def open_files(
    server: Process,
    disk: Disk,
    store: SimStore,
    applied_mark: int,
    on_synced: Callable[[int], None],
) -> Opened:
    """Open the journal and the store, and make them agree. Raises CorruptLog.

    `applied_mark` is an index that the server is known to have applied. The disk will call
    `on_synced` with the id of each write that becomes durable.
    """
    recovered = disk.recover(on_synced)
    machine, recovered, new_base, damage = open_store(
        store.open, recovered, store.snapshots, server.name
    )
    store.on_restart(found_damage=bool(damage))
    if new_base is not None:
        server.world.note(
            server.name,
            f"reset its journal; the log now starts after entry {new_base.position.index}",
        )
        disk.commit([new_base])
    if applied_mark > disk.last_index:
        machine.abandon()
        raise CorruptLog("the journal ends before an entry that the server has applied")
    return Opened(recovered, machine, damage)


def repair_journal(
    disk: Disk,
    store: SimStore,
    applied_mark: int,
    settings: Settings,
    problem: str,
    affiliation: Affiliation,
) -> LostJournal | None:
    """Rewrite a damaged journal from its remains, or return what is lost if that is not safe."""
    remains = disk.remains()
    if remains.end is not None and remains.end.index < applied_mark:
        remains.note_gap()  # Entries that the server has applied are missing at the end.
    outcome = plan_repair(remains, store.last_entry(), settings, problem, affiliation)
    if isinstance(outcome, LostJournal):
        return outcome
    disk.rewrite(outcome)
    return None


def files_show_other_voters(disk: Disk, store: SimStore) -> bool:
    """Return whether a stopped server's files show that it was never alone with its data."""
    remains = disk.remains()
    voter_sets = [base.voters for base in (remains.base, store.last_entry()) if base is not None]
    for entry in remains.entries.values():
        if entry.kind == EntryKind.VOTERS:
            voter_sets.append(decode_voters(entry.payload))
    if not voter_sets:
        return False
    return all(len(voter_set.voters) != 1 for voter_set in voter_sets)
