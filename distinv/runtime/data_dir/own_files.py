"""The names of all files and folders that a server creates in its data directory.

Invariant: a server moves and deletes only what this module lists. Anything else belongs to the
operator, even inside one of the server's folders, where release 0.5 may have moved it.
"""

import re
from contextlib import suppress
from pathlib import Path

from distinv.storage.segments import is_segment_file

JOURNAL = "journal"
BACKUPS_DISK = "backups-disk"
_SQLITE_SUFFIX = r"(-wal|-shm|-journal)?"
OUTGOING_SNAPSHOT = re.compile(rf"snapshot-[1-9]\d{{0,6}}\.sqlite3(\.part)?{_SQLITE_SUFFIX}")
"""The number counts the snapshots of one process, so a date is not such a number."""
_DATA_FILE = re.compile(
    rf"(store|incoming)\.sqlite3{_SQLITE_SUFFIX}"
    r"|store\.sqlite3(\.lock|-install)|incoming\.head|applied|outvoted|rolled-back(\.new)?"
    rf"|{OUTGOING_SNAPSHOT.pattern}"
)
"""The files that hold or describe the server's copy of the cluster's data."""
_PERMANENT_FILE = re.compile(
    r"lock|up-to-date"
    r"|(keyring|cluster-membership|never-vote|server-addresses|watched-copies|backups-disk)(\.new)?"
    r"|storage-name(\.new)?"
)
"""The files that stay when the server starts over."""

NEW_ARCHIVE = "archive.new"
UNFINISHED_ARCHIVE = re.compile(r"(?P<kind>dissolv|outdat)ing-(?P<id>[0-9a-f]{16})")
ARCHIVE = re.compile(r"(?P<kind>dissolv|outdat)ed-(?P<id>[0-9a-f]{16})(-\d+)?")
DAMAGED = re.compile(r"damaged-[12]")
UNCOMPARED = re.compile(r"uncompared-[0-9a-f]{8}")
CONTRADICTED = re.compile(r"contradicted-\d+")
_FOLDERS = (UNFINISHED_ARCHIVE, ARCHIVE, DAMAGED, UNCOMPARED, CONTRADICTED)

SUCCESSOR = "successor"
RELEASED = "released"
FAILED_READS = "failed-reads"
JOURNAL_PROBLEM = "journal-problem"
_MARKERS = (SUCCESSOR, FAILED_READS, RELEASED, JOURNAL_PROBLEM)
"""The files that describe a folder, in the order of their deletion.

The last one distinguishes the archive of a lost journal from that of a rolled-back disk.
"""


def is_own(name: str) -> bool:
    """Return whether a server creates a file or folder of this name in its data directory."""
    if name in (JOURNAL, NEW_ARCHIVE):
        return True
    return any(pattern.fullmatch(name) for pattern in (_DATA_FILE, _PERMANENT_FILE, *_FOLDERS))


def foreign_paths(data_dir: Path) -> list[Path]:
    """Return the entries of a data directory that the server has not created. Raises OSError."""
    return [path for path in sorted(data_dir.iterdir()) if not is_own(path.name)]


def folders(parent: Path, pattern: re.Pattern[str]) -> list[Path]:
    """Return the folders of one kind, sorted by name. Raises OSError."""
    named = [path for path in sorted(parent.iterdir()) if pattern.fullmatch(path.name)]
    return [path for path in named if _is_folder(path)]


def data_files(directory: Path) -> list[Path]:
    """Return the store's files and the journal's segments. Raises OSError."""
    files = [path for path in sorted(directory.iterdir()) if _DATA_FILE.fullmatch(path.name)]
    journal = directory / JOURNAL
    if journal.is_dir():
        files += [path for path in sorted(journal.iterdir()) if is_segment_file(path.name)]
    return files


def deletable_files(folder: Path) -> list[Path]:
    """Return the data files in one of the server's folders, if it exists. Raises OSError."""
    if not _is_folder(folder):
        return []
    # A link to a journal may lead to the one that is in use.
    return [path for path in data_files(folder) if not path.parent.is_symlink()]


def has_foreign_files(folder: Path) -> bool:
    """Return whether one of the server's folders holds anything else. Raises OSError."""
    own = {*deletable_files(folder), *(folder / name for name in _MARKERS)}
    if _is_folder(folder / JOURNAL):
        own.add(folder / JOURNAL)
    return any(path not in own for path in folder.rglob("*"))


def delete(folder: Path) -> None:
    """Delete the server's files in a folder, and the folder too unless it holds other files.

    Errors are ignored, because the files may be on a failing disk.
    """
    with suppress(OSError):
        for path in deletable_files(folder):
            with suppress(OSError):
                path.unlink()
        if not _is_folder(folder):
            return
        for buried in folders(folder, DAMAGED):
            delete(buried)
        with suppress(OSError):
            (folder / JOURNAL).rmdir()
        if all(path.name in _MARKERS for path in folder.iterdir()):
            for name in _MARKERS:
                (folder / name).unlink(missing_ok=True)
            folder.rmdir()


def _is_folder(path: Path) -> bool:
    """Return whether the server can have created a folder. It never creates links."""
    return path.is_dir() and not path.is_symlink()
