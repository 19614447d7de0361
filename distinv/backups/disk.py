"""Notice that the disk of the backups is not mounted, also after a restart.

Such a disk leaves an empty mount point, in which the backups would seem to succeed. The file
`backups-disk` in the data directory therefore lists the folders that were seen on another disk.
"""

from __future__ import annotations

import errno
import logging
import os
from pathlib import Path

from distinv._util.paths import real_path
from distinv.errors import StorageError
from distinv.runtime.data_dir.own_files import BACKUPS_DISK
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json

LOGGER = logging.getLogger("distinv")


class DiskMissing(OSError):
    """The folder of the backups is no longer on the disk on which it was seen."""


class BackupDisk:
    def __init__(self, data_dir: Path, folder: Path) -> None:
        self._file = data_dir / BACKUPS_DISK
        self._folder = folder
        self._unsaved: dict[str, str] = {}
        """The mount point of each folder, while the file cannot be written."""

    def check(self, *, is_on_data_disk: bool) -> None:
        """Raise DiskMissing if the folder has lost its disk, and otherwise remember that disk."""
        saved = read_checked_json(self._file, dict[str, str]) or {}
        known = saved | self._unsaved
        # The next start may use another path to the folder, or a link may vanish with its disk.
        names = [_text(real_path(self._folder)), _text(os.path.abspath(self._folder))]
        mount_point = _text(_mount_point(self._folder))
        for name in names:
            if name not in known:
                continue
            # If the data has a disk of its own, the empty mount point is on a third one.
            is_unmounted = Path(mount_point) in Path(known[name]).parents
            if is_on_data_disk or is_unmounted:
                raise self._missing(is_saved=name in saved)
        if is_on_data_disk:
            return
        known |= dict.fromkeys(names, mount_point)
        if known != saved:
            self._save(known)

    def _save(self, mount_points: dict[str, str]) -> None:
        try:
            save_checked_json(self._file, mount_points)
        except StorageError as error:
            if not self._unsaved:
                LOGGER.warning("a missing backup disk may go unnoticed after a restart: %s", error)
            self._unsaved = mount_points
        else:
            self._unsaved = {}

    def _missing(self, *, is_saved: bool) -> DiskMissing:
        remedy = f"delete {self._file}" if is_saved else "restart the server"
        reason = (
            "its disk is no longer mounted; connect it. If you have moved the backups or the data "
            f"on purpose, {remedy}"
        )
        return DiskMissing(errno.ENODEV, reason, str(self._folder))


def _mount_point(folder: Path) -> Path:
    path = Path(real_path(folder))
    while path != path.parent and not os.path.ismount(path):
        path = path.parent
    return path


def _text(path: Path | str) -> str:
    """Return a path in a form that JSON can hold, even if its bytes are not UTF-8."""
    return os.fsencode(path).decode(errors="backslashreplace")
