"""Notice that the disk of the backups is not mounted, also after a restart.

Such a disk leaves an empty mount point, in which the backups would seem to succeed. In a container,
that folder even remains a mount point. A folder on another disk therefore gets a marker file, and
the file `backups-disk` in the data directory lists the folders that must have one.
"""

import errno
import logging
import os
from pathlib import Path

from distinv._util.disk.durable import sync_path
from distinv._util.disk.paths import real_path
from distinv.errors import StorageError
from distinv.runtime.data_dir.own_files import BACKUPS_DISK
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json

LOGGER = logging.getLogger("distinv")

MARKER = ".distinv-backups"


class DiskMissing(OSError):
    """The folder of the backups is no longer on the disk on which it was seen."""


class BackupDisk:
    def __init__(self, data_dir: Path, folder: Path) -> None:
        self._file = data_dir / BACKUPS_DISK
        self._folder = folder
        self._unsaved: dict[str, str] = {}
        """The entries of the file, while it cannot be written."""

    def check(self, *, is_on_data_disk: bool) -> None:
        """Raise DiskMissing if the folder has been seen on another disk, and lacks its marker."""
        known = self._saved() | self._unsaved
        entries = [known[name] for name in self._names() if name in known]
        if not entries or (self._folder / MARKER).exists():
            return
        # Release 1.1 listed a mount point and wrote no marker, so only its backups show the disk.
        is_from_release_1_1 = MARKER not in entries
        if is_from_release_1_1 and not is_on_data_disk and any(self._folder.glob("*.backup")):
            return
        reason = (
            "its disk is no longer mounted; connect it. If you have replaced the disk or emptied "
            f"the folder on purpose, create the empty file {self._folder / MARKER}"
        )
        raise DiskMissing(errno.ENODEV, reason, str(self._folder))

    def mark(self) -> None:
        """Mark the folder, which exists on another disk, and remember it. Raises OSError."""
        if not (self._folder / MARKER).exists():
            (self._folder / MARKER).touch()
            sync_path(self._folder)
        saved = self._saved()
        known = saved | dict.fromkeys(self._names(), MARKER)
        if known != saved:
            self._save(known)

    def _names(self) -> list[str]:
        # The next start may use another path to the folder, or a link may vanish with its disk.
        return [_text(real_path(self._folder)), _text(os.path.abspath(self._folder))]

    def _saved(self) -> dict[str, str]:
        return read_checked_json(self._file, dict[str, str]) or {}

    def _save(self, entries: dict[str, str]) -> None:
        try:
            save_checked_json(self._file, entries)
        except StorageError as error:
            if not self._unsaved:
                LOGGER.warning("a missing backup disk may go unnoticed after a restart: %s", error)
            self._unsaved = entries
        else:
            self._unsaved = {}


def _text(path: Path | str) -> str:
    """Return a path in a form that JSON can hold, even if its bytes are not UTF-8."""
    return os.fsencode(path).decode(errors="backslashreplace")
