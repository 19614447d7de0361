"""Fetch a backup into a temporary file of the live page, which may share a disk with a server."""

from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from distinv.backups.folder import safe_name
from distinv.client.client import InventoryClient

_SPARE_BYTES = 64 * 10**6
"""Disk space that a download leaves free, so that a server on the same disk can keep writing."""


class FetchedBackup(NamedTuple):
    file_name: str
    """The name to suggest to the visitor's browser."""
    is_empty: bool


async def fetch_backup(client: InventoryClient, path: Path) -> FetchedBackup:
    """Write a verified backup to `path`. Raises the errors of `download_backup`."""
    # The page is only a client, so it loads the server's code only when it needs to.
    from distinv.runtime.maintenance.doubts import has_items
    from distinv.runtime.maintenance.download import download_leaving_room
    from distinv.runtime.maintenance.stores import read_with

    backup = await download_leaving_room(client, path, spare_bytes=_SPARE_BYTES)
    file_name = f"{safe_name(backup.cluster_name)}-{datetime.now():%Y-%m-%d}-seq{backup.seq}.backup"
    is_empty = bool(backup.warning) and not read_with(path, has_items)
    return FetchedBackup(file_name, is_empty)
