"""Ownership of the files that root creates in a data directory.

These files must belong to the user that runs the server, or the server cannot open them. systemd
does not fix their ownership if the `StateDirectory` itself already has the right owner. Errors are
ignored, because some file systems and containers do not let root change owners.
"""

from __future__ import annotations

import os
import re
import stat
from contextlib import suppress
from pathlib import Path

_SERVER_FILES = re.compile(
    r"lock|applied|keyring|journal|store\.sqlite3.*|incoming\.\w+|(dissolv|outdat)(ed|ing)-[\w-]+"
)


def inherit_owner(data_dir: Path) -> None:
    """Make the owner of `data_dir` own the server's files. Other files are not changed."""
    with suppress(OSError):
        for path in data_dir.iterdir():
            if _SERVER_FILES.fullmatch(path.name):
                give(path, like=data_dir)


def give(path: Path, *, like: Path) -> None:
    """Make the owner of `like` own every file under `path` that root currently owns.

    Nothing happens unless the process runs as root. Nothing happens either if `like` is a shared
    directory such as /tmp.
    """
    with suppress(OSError):
        owner = like.stat()
        if owner.st_uid != 0 and os.geteuid() == 0 and not owner.st_mode & stat.S_ISVTX:
            _change_tree(path, owner)


def _change_tree(path: Path, owner: os.stat_result) -> None:
    """Change ownership recursively, without following symlinks or changing hard-linked files."""

    def change(name: Path | str, parent: int | None = None) -> None:
        found = os.stat(name, dir_fd=parent, follow_symlinks=False)
        if found.st_uid == 0 and (stat.S_ISDIR(found.st_mode) or found.st_nlink == 1):
            os.chown(name, owner.st_uid, owner.st_gid, dir_fd=parent, follow_symlinks=False)

    if stat.S_ISDIR(path.lstat().st_mode):
        for _, directories, files, parent in os.fwalk(path, topdown=False):
            for name in (*directories, *files):
                change(name, parent)
    change(path)
