"""Find, read and check the file of a store. All maintenance tools share these steps."""

from pathlib import Path

from attrs import frozen

from distinv._util.long_work.progress import report
from distinv.entry import Position
from distinv.errors import ConfigError, StoreDamaged
from distinv.inventory.database.contents import Database, StoreState, read_state
from distinv.inventory.database.file import is_half_replaced
from distinv.inventory.database.file_errors import reporting_os_errors
from distinv.inventory.database.inspection import find_damage, first_problem, read_with
from distinv.inventory.database.schema import check_copy
from distinv.inventory.state.digest import stock_digest
from distinv.runtime.data_dir.old_data import is_unfinished
from distinv.runtime.maintenance.rewind import Dropped
from distinv.runtime.snapshots import STORE_FILE

__all__ = [
    "DAMAGE_ADVICE",
    "BackupInfo",
    "check_file",
    "check_not_outvoted",
    "first_problem",
    "outvoted_problem",
    "read_with",
    "reporting_os_errors",
    "state_of",
    "store_in",
    "summarize",
]

DAMAGE_ADVICE = (
    "A server with peers repairs itself. Otherwise keep the files, and run `distinv salvage` or "
    "restore a backup"
)


@frozen
class BackupInfo:
    """Summary of a backup or of a restored store."""

    cluster_name: str
    seq: int
    """Seq of the last command."""
    time_us: int
    """Log time of the last entry, in microseconds since 1970."""
    position: Position
    """Position of the last log entry."""
    digest: str
    """The inventory digest at `seq`."""
    path: Path
    warning: str = ""
    """Reason why a backup may lack acknowledged commands."""
    dropped: Dropped | None = None
    """The history that a restore with `until` has left out."""
    note: str = ""
    """A circumstance that the operator should know of, although the backup may well be complete."""
    is_ambiguous: bool = False
    """Whether the source was found by a name that two serving clusters have. See `warning`."""
    original_name: str = ""
    """After a restore, the cluster name in the backup, or "" for the file of a store."""


def store_in(data_dir: Path) -> Path:
    """Return the path of the store. Raises ConfigError if it is missing or incomplete."""
    store = data_dir / STORE_FILE
    if is_unfinished(data_dir):
        raise ConfigError(
            f"the server crashed while archiving old data in {data_dir}; start the server once "
            "to finish archiving"
        )
    if is_half_replaced(store):
        raise ConfigError(
            f"a snapshot installation in {store} was interrupted by a crash; start the server "
            "once to finish it"
        )
    if not store.is_file():
        raise ConfigError(
            f"{data_dir} is not a server's data directory: it contains no {STORE_FILE}"
        )
    return store


def outvoted_problem(store: Path) -> str | None:
    """Describe a store that its peers contradicted. Such a store may pass every other check."""
    if store.name == STORE_FILE and (mark := store.with_name("outvoted")).exists():
        return f"a majority of the servers contradicted the store, as {mark} records"
    return None


def check_not_outvoted(store: Path) -> None:
    if problem := outvoted_problem(store):
        raise StoreDamaged(f"{store} cannot be used: {problem}. Use another server or a backup")


def check_file(path: Path, origin: Path, outcome: str) -> None:
    """Run every check on `path`, which is `origin` or a copy of it. Raises StorageError."""
    if (problem := outvoted_problem(origin) or find_damage(path, origin)) is not None:
        raise StoreDamaged(f"{origin} is damaged and {outcome} ({problem}). {DAMAGE_ADVICE}")


def state_of(store: Path) -> StoreState:
    def read(database: Database) -> StoreState:
        report("checking the file")
        check_copy(database, str(store))
        return read_state(database)

    return read_with(store, read)


def summarize(store: Path) -> BackupInfo:
    state, digest = read_with(
        store, lambda database: (read_state(database), stock_digest(database))
    )
    name = state.voters.cluster_name if state.voters is not None else ""
    return BackupInfo(name, state.seq, state.time_us, state.position, digest, store)
