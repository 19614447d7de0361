"""Deal with a log entry on which the state machine crashes, which is always a bug in distinv.

Such an entry stops every server that applies it, on every start. `salvage` saves the state just
before the entry, and the other tools raise `ReplayFailed`, which refers to `salvage`.
"""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from attrs import frozen

from distinv._util.long_work.progress import tracked
from distinv.entry import Entry, EntryKind
from distinv.errors import StorageError, UpgradeNeeded
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import decode_command
from distinv.wire.batch import CloseSession, OpenCommand, SessionCommand, decode_batch

_MISUSE_OF_SQLITE = (sqlite3.IntegrityError, sqlite3.InterfaceError, sqlite3.ProgrammingError)


class ReplayFailed(StorageError):
    """The state machine crashed while it applied the journal."""


@frozen
class Crash:
    index: int
    """Index of the first entry that cannot be applied."""
    error: str


@frozen
class OmittedCommand:
    """A command in the journal that a salvaged store lacks."""

    entry: int
    time_us: int
    key: str
    """The idempotency key, or "" if the application gave none."""
    content: str


@contextmanager
def reporting_crashes() -> Iterator[None]:
    """Convert a crash of the state machine in the block into ReplayFailed."""
    try:
        yield
    except Exception as error:
        if not _is_bug(error):
            raise
        raise ReplayFailed(
            f"an entry of the journal cannot be applied ({error!r}), which is a bug in distinv. "
            "Keep the data directory, and stop its server. `distinv salvage DIR --to FILE` then "
            "saves everything before that entry, and lists the commands that it omits"
        ) from error


def _is_bug(error: Exception) -> bool:
    if isinstance(error, StorageError):
        return isinstance(error.__cause__, _MISUSE_OF_SQLITE)
    return not isinstance(error, OSError | MemoryError | UpgradeNeeded)


def find_crash(store: Path, entries: Sequence[Entry]) -> Crash | None:
    """Try the entries that follow a private store's position, without changing the store."""
    if not entries:
        return None
    crash = _try(store, entries, write_each=False)
    if crash is None:
        return None
    # The crash may have come from writing the rows of any earlier entry.
    return _try(store, entries, write_each=True) or crash


def _try(store: Path, entries: Sequence[Entry], *, write_each: bool) -> Crash | None:
    machine = StateMachine(str(store), is_private=True)
    try:
        for entry in tracked("trying the journal", entries, lambda: len(entries)):
            try:
                machine.apply(entry)
                if write_each or entry is entries[-1]:
                    machine.state_digest()  # This writes the changed rows, but does not commit.
            except Exception as error:
                if not _is_bug(error):
                    raise
                return Crash(entry.index, repr(error))
    finally:
        machine.abandon()
    return None


def commands_in(entries: Sequence[Entry]) -> Iterator[OmittedCommand]:
    """Describe the commands of these entries, apart from those that open or close a session."""
    for entry in entries:
        if entry.kind != EntryKind.COMMANDS:
            continue
        try:
            described = list(_describe(entry))
        except Exception:  # The bug may be in the decoder.
            described = [("", "commands that cannot be decoded")]
        for key, content in described:
            yield OmittedCommand(entry.index, entry.time_us, key, content)


def _describe(entry: Entry) -> Iterator[tuple[str, str]]:
    """Yield the idempotency key and the content of each command."""
    for logged in decode_batch(entry.payload):
        if isinstance(logged, OpenCommand | CloseSession):
            continue
        if not isinstance(logged, SessionCommand):
            yield "", repr(logged)
        elif logged.command:  # An empty command only cancels its number.
            command = decode_command(logged.command)
            yield command.key or "", ", ".join(map(repr, command.operations))
