"""Create a shared log from a backup or a stopped server, by writing a snapshot and then the header.

As with any restore, the result is a new cluster. An existing log is never overwritten, and the
source is not modified.
"""

from collections.abc import Iterable
from contextlib import aclosing, closing
from datetime import datetime
from pathlib import Path

import anyio.to_thread
from attrs import evolve

from distinv._util.disk.scratch import scratch_dir
from distinv._util.entropy import random_id
from distinv._util.long_work.progress import report
from distinv.errors import ConfigError, LogUnavailable
from distinv.inventory.database.snapshot import Snapshot, write_snapshot
from distinv.plugins.manager import Plugins
from distinv.runtime.maintenance.new_cluster import copy_for_cluster, name_for
from distinv.runtime.maintenance.recovery import copy_everything
from distinv.runtime.maintenance.stores import BackupInfo, reporting_os_errors
from distinv.sharedlog import records, snapshots
from distinv.sharedlog.api import VALUE_BYTES_MAX, LogFactory, SharedLog
from distinv.sharedlog.risks import check_safe_to_create


async def restore_to_log(
    path: Path,
    log: str | LogFactory,
    *,
    cluster_name: str | None = None,
    keep_numbers: bool = False,
    until: int | datetime | None = None,
    plugins: Iterable[object] = (),
) -> BackupInfo:
    """Create the shared log `log` from a backup or from the file of an `InventoryStore`.

    For `keep_numbers` and `until`, see `restore.restore`.

    Raises:
        ConfigError: The log already exists, its service can lose records, or the backup is missing.
        StorageError: The backup is empty or damaged.
        LogUnavailable: The log service failed. The call can be retried.
    """
    if not path.is_file():
        raise ConfigError(f"the backup {path} does not exist")
    with reporting_os_errors(path):
        header = records.Header(name_for(path, cluster_name), random_id(), restored=True)
    chosen = Plugins(plugins).log(log, header.cluster_name)
    taken = ConfigError(
        f"{chosen.label} already exists and was not changed; to create a new log, append "
        "#NEW-NAME to the URL, and start the servers with the same URL"
    )
    async with aclosing(await chosen.open()) as opened:
        if await opened.get(records.HEADER) is not None:
            raise taken
        await check_safe_to_create(opened, chosen.label, accepts_loss=chosen.accepts_loss)
        with scratch_dir() as folder:
            snapshot, info = await anyio.to_thread.run_sync(
                _prepare, path, folder, header, keep_numbers, until
            )
            with closing(snapshot):
                if not await _begin(opened, header, snapshot):
                    raise taken
    return evolve(info, path=path)


async def recover_to_log(
    data_dir: Path, log: str | LogFactory, *, plugins: Iterable[object] = ()
) -> BackupInfo:
    """Create the shared log `log` from a stopped server's store and journal."""
    with scratch_dir() as folder:
        store = await anyio.to_thread.run_sync(copy_everything, data_dir, folder)
        return evolve(await restore_to_log(store, log, plugins=plugins), path=data_dir)


def _prepare(
    path: Path,
    folder: Path,
    header: records.Header,
    keep_numbers: bool,
    until: int | datetime | None,
) -> tuple[Snapshot, BackupInfo]:
    with reporting_os_errors(folder):
        store = folder / "store"
        info = copy_for_cluster(path, store, header.voters, keep_numbers=keep_numbers, until=until)
        return write_snapshot(str(store), folder / "snapshot"), info


async def _begin(log: SharedLog, header: records.Header, snapshot: Snapshot) -> bool:
    """Upload the snapshot and the header. Return False if another process created the log first."""

    def read(offset: int, size: int) -> bytes:
        report("uploading", offset, snapshot.size_bytes)
        return snapshot.read(offset, size)

    upload = snapshots.SnapshotUpload(log, snapshot.head, read, VALUE_BYTES_MAX)
    while not upload.is_complete:
        await upload.put_chunk()
    if not await upload.publish():
        raise LogUnavailable("the log service lost a chunk of the snapshot; try again")
    # A log with records is in use, and must not get this header. Otherwise the first header wins,
    # so only reading it back shows whose log this is.
    if not await log.last_index():
        await log.put(records.HEADER, records.encode(header))
    return await log.get(records.HEADER) == records.encode(header)
