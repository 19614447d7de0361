"""Startup check that the store and the journal agree. It runs before the server sends anything.

The store's log position must lie between the start and the end of the journal. The store and the
journal must also have the same entry at that position.

There is one exception. If a server crashes just after installing a snapshot, the store can be ahead
of the journal. The check recognizes this case by the snapshot's header, which is still on disk. A
snapshot contains only committed entries, so it is safe to restart the journal at the store's
position. The server's election promise is preserved.
"""

from collections.abc import Callable

from attrs import evolve

from distinv.entry import SnapshotHead
from distinv.errors import CorruptLog, StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.migrations.older_data_dirs import learn_voters
from distinv.runtime.snapshots import Snapshots
from distinv.storage.api import BaseRecord, Recovered

_ADVICE = (
    "Keep this directory. If the cluster's other servers are running, start this server with an "
    "empty data directory, so that it joins as a new server and copies their data. Otherwise, "
    "restore from a backup"
)


def open_store(
    open_machine: Callable[[], StateMachine],
    recovered: Recovered,
    snapshots: Snapshots,
    where: object,
) -> tuple[StateMachine, Recovered, BaseRecord | None, str]:
    """Open the store and `reconcile` it. The last result describes damage that prevented this.

    A member of a cluster then starts on a stand-in, so that it can vote and fetch another store.
    """
    try:
        snapshots.check_not_outvoted()
        machine = open_machine()
        try:
            return machine, *reconcile(machine, recovered, snapshots.installed(), where), ""
        except BaseException:
            machine.abandon()
            raise
    except StoreDamaged as damage:
        if recovered.base is None and not recovered.entries:
            raise StoreDamaged(
                f"{str(damage).rstrip('.')}. The journal is missing or empty too. {_ADVICE}."
            ) from damage
        return snapshots.stand_in(), recovered, None, str(damage)


def reconcile(
    machine: StateMachine, recovered: Recovered, installed: SnapshotHead | None, where: object
) -> tuple[Recovered, BaseRecord | None]:
    """Check that the store and the journal agree, and return the state to start from.

    The second result is a `BaseRecord` that the caller must write to the journal before starting,
    or None. `installed` identifies the last snapshot that the server began to install. If an
    earlier version wrote the store without a voter set, this function adds the voter set.

    Raises StorageError if the store and the journal conflict. The message starts with `where`.
    """
    position = machine.position
    base = recovered.base.position.index if recovered.base is not None else 0
    if position.index < base:
        # The entries in between have been compacted, so the store cannot catch up from the journal.
        raise StoreDamaged(
            f"{where}: the store is older than the journal. The store ends at log entry "
            f"{position.index}, but the journal begins after entry {base}"
        )
    if position.index == 0:
        # The store is empty and the journal starts at entry 1, so the store is built from it.
        return recovered, None
    learn_voters(machine, recovered, base)
    if hash_at(recovered, position.index) == position.hash:
        return recovered, None
    voters = machine.voters
    was_installed = installed is not None and installed.position == position
    if was_installed and voters is not None and recovered.node is not None:
        # The server crashed after a snapshot had replaced the store, but before the journal
        # recorded that. A journal without the server's id is not merely behind: it has been lost.
        begun = BaseRecord(position, machine.time_us, *voters)
        return evolve(recovered, base=begun, entries=()), begun
    end = base + len(recovered.entries)
    if position.index > end:
        raise CorruptLog(
            f"{where}: the store is at log entry {position.index}, but the journal ends at "
            f"{end}, so part of the journal is missing."
        )
    raise StorageError(
        f"{where}: the store and the journal differ at log entry {position.index}, so they "
        f"belong to different servers. {_ADVICE}."
    )


def hash_at(recovered: Recovered, index: int) -> bytes | None:
    """Return the hash of the journal entry at `index`, or None if the journal is too short.

    `index` must not be lower than the index of the last compacted entry.
    """
    base = recovered.base
    if base is not None and index == base.position.index:
        return base.position.hash
    before = 0 if base is None else base.position.index
    return (
        recovered.entries[index - before - 1].hash
        if index <= before + len(recovered.entries)
        else None
    )
