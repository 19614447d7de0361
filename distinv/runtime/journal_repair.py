"""Decide what a server does when it starts with a damaged journal.

Invariants:

1. A server keeps its id only if its promise and its log are proved to be what they were. Entries
   that the store contains need no proof, because they are committed and could have been compacted.
2. Any other server changes no file, until it may rejoin under a new id
   (`server/peers/lost_journal.py`).

A relay makes no promises, and can read lost entries from its shared log again. It therefore
continues with the entries that it still has.
"""

from contextlib import closing
from pathlib import Path

from distinv.config import Limits
from distinv.entry import EntryKind, NodeId, VoterSet, decode_voters
from distinv.errors import CorruptLog, StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.file import sync_directory, sync_file
from distinv.runtime.data_dir.applied_file import APPLIED_FILE, applied_index
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.server.context import Settings
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.lost_journal import LostJournal
from distinv.storage.api import BaseRecord, Recovered
from distinv.storage.failures import disk_failure
from distinv.storage.index import NO_BOOTSTRAP, position_of
from distinv.storage.journal import Journal
from distinv.storage.lock import locked
from distinv.storage.remains import Remains, read_remains, rewrite

_NO_OTHER_COPY = (
    "Commands or promises may be lost, and no other voter can supply them. Keep all files. If "
    "the cluster runs on other servers, start this one with an empty data directory. Otherwise "
    "run `distinv salvage`, or restore a backup."
)


def repair_journal(
    journal: Journal,
    damage: CorruptLog,
    settings: Settings,
    limits: Limits,
    affiliation: Affiliation,
) -> LostJournal | None:
    """Rewrite a closed, damaged journal and return None, or return what the server has lost.

    Raises CorruptLog if only an operator can help, or another StorageError.
    """
    data_dir = journal.data_dir
    try:
        with locked(data_dir):
            store_end = _durable_store_end(data_dir, limits)
            remains = _read_remains(journal)
            outcome = plan_repair(remains, store_end, settings, str(damage), affiliation)
            if isinstance(outcome, LostJournal):
                return outcome
            rewrite(journal.files, journal.directory, outcome)
            if remains.last_after(position_of(outcome.base)).index < applied_index(data_dir):
                (data_dir / APPLIED_FILE).unlink()  # The relay reads those entries again.
    except OSError as error:
        raise disk_failure(data_dir, error) from error
    return None


def can_repair_journal(data_dir: Path, limits: Limits) -> bool:
    """Return whether a journal that was lost can be repaired now, as after a passing read error.

    The caller must hold the directory's lock.
    """
    try:
        store_end = _durable_store_end(data_dir, limits)
        return _proved_contents(_read_remains(Journal(data_dir)), store_end) is not None
    except OSError, StorageError:
        return False


def _read_remains(journal: Journal) -> Remains:
    remains = read_remains(journal.files, journal.directory)
    if remains.end is not None and remains.end.index < applied_index(journal.data_dir):
        remains.note_gap()  # The journal has lost its end without a trace.
    return remains


def plan_repair(
    remains: Remains,
    store_end: BaseRecord | None,
    settings: Settings,
    problem: str,
    affiliation: Affiliation,
) -> Recovered | LostJournal:
    """Return the contents of a new journal, or the loss that rules one out.

    `store_end` describes the last entry that is durable in the store, if the store can be read.
    Raises CorruptLog if no other server can make up for the loss.
    """
    proved = _proved_contents(remains, store_end)
    if proved is not None:
        return proved
    voters = _latest_voters(remains, store_end)
    # Without a voter set of this cluster, nothing shows that another server has a copy.
    if voters is None or voters.cluster_name != settings.cluster_name:
        raise CorruptLog(f"{problem} {_NO_OTHER_COPY}")
    # The voter set of a shared log is empty. A relay reads its lost entries from that log again.
    is_relay = not voters.voters
    if is_relay:
        return _contents(remains, store_end or remains.base)
    node = remains.node
    # If the record with the server's id is lost, the membership file may still have the id. That
    # file lists the ids in one cluster, oldest first.
    if node is None and affiliation.cluster_id == voters.cluster_id and affiliation.ids:
        node = affiliation.ids[-1]
    if _is_only_voter(node, voters, settings.server_name):
        raise CorruptLog(f"{problem} {_NO_OTHER_COPY}")
    return LostJournal(node, voters.cluster_id, problem)


def _proved_contents(remains: Remains, store_end: BaseRecord | None) -> Recovered | None:
    """Return the journal's contents if invariant 1 allows the server to keep its id."""
    end = remains.end
    # If the end is unknown, the last writes may be lost, and a promise with them.
    if end is None or remains.node is None:
        return None
    if store_end is not None and store_end.position.index > end.index:
        return None  # The store proves that the journal was longer.
    if not end.index and remains.birth is None:
        return None  # The server may have accepted a proposal for a new cluster.
    # The journal's own base comes first, because it keeps more entries for lagging servers.
    bases = [remains.base] if store_end is None else [remains.base, store_end]
    for base in bases:
        # An unbroken chain up to the end proves the log. If entry 50 is destroyed and the store is
        # at entry 80, the chain from the store's position still does.
        if remains.last_after(position_of(base)) == end:
            return _contents(remains, base)
    return None


def _contents(remains: Remains, base: BaseRecord | None) -> Recovered:
    return Recovered(
        node=remains.node,
        cluster_name=remains.cluster_name,
        promised=remains.promised,
        entries=remains.entries_after(position_of(base)),
        birth=remains.birth or NO_BOOTSTRAP,
        torn=False,
        base=base,
    )


def _latest_voters(remains: Remains, store_end: BaseRecord | None) -> VoterSet | None:
    by_index = {
        entry.index: decode_voters(entry.payload)
        for entry in remains.entries.values()
        if entry.kind == EntryKind.VOTERS
    }
    for base in (remains.base, store_end):
        if base is not None:
            by_index[base.voters_index] = base.voters
    return by_index[max(by_index)] if by_index else None


def _is_only_voter(node: NodeId | None, voters: VoterSet, server_name: str) -> bool:
    if len(voters.voters) > 1:
        return False
    (voter,) = voters.voters
    if node is None:
        return voter.name == server_name  # Release 0.5 kept the id only in the journal.
    return voter.node == node


def _durable_store_end(data_dir: Path, limits: Limits) -> BaseRecord | None:
    """Sync the store, and describe its last entry. Return None if the store cannot be trusted."""
    store = data_dir / STORE_FILE
    if not store.exists():
        return None
    try:
        FileSnapshots(data_dir, limits).check_not_outvoted()
        with closing(StateMachine(str(store), limits)) as machine:
            position, time_us, voters = machine.position, machine.time_us, machine.voters
    except StoreDamaged:
        return None
    if voters is None:
        return None
    # The new journal may start at this position, so a power failure must not take the store back.
    for path in (store, data_dir / f"{STORE_FILE}-wal"):
        if path.exists():
            sync_file(path)
    sync_directory(data_dir)
    return BaseRecord(position, time_us, *voters)
