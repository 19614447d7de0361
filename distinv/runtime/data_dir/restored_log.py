"""Moves the log of a restored data directory from the built-in journal to a storage plugin."""

from contextlib import suppress
from pathlib import Path

from attrs import evolve

from distinv.entry import NodeId
from distinv.runtime.data_dir.own_files import JOURNAL
from distinv.runtime.data_dir.storage_file import StorageName, save_storage, wrong_storage
from distinv.storage.api import IdentityRecord, PromiseRecord, Recovered, Storage
from distinv.storage.failures import disk_failure
from distinv.storage.files import Files
from distinv.storage.scan import scan
from distinv.storage.segments import drop_segments, segment_numbers


def move_restored_log(
    data_dir: Path, storage: Storage, chosen: StorageName, empty: Recovered
) -> Recovered:
    """Fill an empty storage from an unused journal, if there is one, and return its contents.

    Raises StorageError, or ConfigError if a server has used the journal.
    """
    files, journal = Files(), data_dir / JOURNAL
    if not journal.is_dir():
        return empty
    try:
        state = scan(files, journal).state
        node, name, base = state.node, state.cluster_name, state.base
        if node is None or name is None:
            return empty
        if base is None or state.last != base.position:
            raise wrong_storage(data_dir, chosen)
        storage.commit([IdentityRecord(node, name), PromiseRecord(state.promised), base])
        save_storage(data_dir, chosen)
        drop_segments(files, journal, segment_numbers(files, journal))
    except OSError as error:
        raise disk_failure(data_dir, error) from error
    with suppress(OSError):  # The plugin may keep its own files in this folder.
        journal.rmdir()
    return evolve(empty, node=NodeId(node), cluster_name=name, promised=state.promised, base=base)
