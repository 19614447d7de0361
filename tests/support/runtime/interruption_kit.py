"""Record every state that a killed server can leave in its data directory, and restore it.

SQLite's writes within one statement are not separated, and unsynced data is never lost.
"""

import io
import os
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

_FILE_MODULES = frozenset({"posix", "io", "_io", "_sqlite3"})
_FILE_TYPES = (io.FileIO, io.BufferedWriter, io.BufferedRandom, io.TextIOWrapper)
_READ_ONLY_CALLS = frozenset(
    {"fspath", "fstat", "getpid", "listdir", "lstat", "pread", "read", "scandir", "stat", "urandom"}
)
"""Frequent calls that cannot change a file. Any call that is not listed counts as an operation."""


class File(NamedTuple):
    content: bytes | None
    """None for a folder."""
    inode: int
    modified_ns: int


Tree = dict[str, File]
"""The files and folders below a directory, by relative path. A folder precedes its files."""


class Interruption(NamedTuple):
    operation: str
    """The last file operation that was completed, and its caller."""
    tree: Tree


def read_tree(directory: Path) -> Tree:
    tree = {}
    with os.scandir(directory) as entries:
        for entry in entries:
            stat, path = entry.stat(), Path(entry)
            if entry.is_dir():
                tree[entry.name] = File(None, stat.st_ino, stat.st_mtime_ns)
                tree |= {f"{entry.name}/{name}": file for name, file in read_tree(path).items()}
            else:
                tree[entry.name] = File(path.read_bytes(), stat.st_ino, stat.st_mtime_ns)
    return tree


def write_tree(directory: Path, tree: Tree) -> None:
    """Restore a tree with its hard links, and with the times by which archives are ordered."""
    directory.mkdir()
    first_links: dict[int, Path] = {}
    for name, file in tree.items():
        path = directory / name
        if file.content is None:
            path.mkdir()
        elif file.inode in first_links:
            path.hardlink_to(first_links[file.inode])
        else:
            path.write_bytes(file.content)
            first_links[file.inode] = path
    for name, file in tree.items():
        os.utime(directory / name, ns=(file.modified_ns, file.modified_ns))


@contextmanager
def recording(root: Path, victim: Path) -> Iterator[list[Interruption]]:
    """Read all of `root` after each operation that leaves `victim` in a new state.

    A profiler sees every call of a C function, so a new kind of operation cannot be missed. It
    sees only this thread, so use `run_without_threads`.
    """
    interruptions: list[Interruption] = []
    seen: list[dict[str, bytes | None]] = []
    contents: dict[bytes | None, bytes | None] = {}  # Equal files share their memory.

    def record(operation: str) -> None:
        state = _state_of(read_tree(victim))
        if state in reversed(seen):
            return
        seen.append(state)
        tree = {
            name: file._replace(content=contents.setdefault(file.content, file.content))
            for name, file in read_tree(root).items()
        }
        interruptions.append(Interruption(operation, tree))

    def on_event(frame: Any, event: str, function: Any) -> None:
        if event == "c_return" and _may_change_files(function):
            record(f"{function.__name__} in {_caller_in_package(frame)}")

    record("nothing")
    previous = sys.getprofile()
    sys.setprofile(on_event)
    try:
        yield interruptions
    finally:
        sys.setprofile(previous)


def _state_of(tree: Tree) -> dict[str, bytes | None]:
    """Return the contents that a restart depends on. SQLite rebuilds its shared memory."""
    return {name: b"" if name.endswith("-shm") else file.content for name, file in tree.items()}


def _may_change_files(function: Any) -> bool:
    if function.__name__ in _READ_ONLY_CALLS:
        return False
    owner = getattr(function, "__self__", None)
    if isinstance(owner, sqlite3.Cursor):
        owner = owner.connection
    if isinstance(owner, sqlite3.Connection):
        try:
            return not owner.in_transaction
        except sqlite3.ProgrammingError:  # The connection has just been closed.
            return True
    return function.__module__ in _FILE_MODULES or isinstance(owner, _FILE_TYPES)


def _caller_in_package(frame: Any) -> str:
    while frame.f_back and not frame.f_globals["__name__"].startswith("distinv."):
        frame = frame.f_back
    return f"{frame.f_globals['__name__']}.{frame.f_code.co_name}"
