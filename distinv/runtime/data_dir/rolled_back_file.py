"""The `rolled-back` file, which keeps a server closed once its data is known to be an older copy.

No server deletes the file. `restore` and `recover` create a data directory without it.
"""

import os
from pathlib import Path
from shlex import quote

from distinv.errors import StorageError
from distinv.runtime.data_dir.small_files import save_text
from distinv.runtime.data_dir.storage_file import describe_plugin

ROLLED_BACK_FILE = "rolled-back"


def save_rolled_back(data_dir: Path, evidence: str) -> None:
    """Create the file, with a note for a person who finds it. Raises StorageError."""
    save_text(data_dir / ROLLED_BACK_FILE, f"{evidence}\n")


def check_not_rolled_back(data_dir: Path, cluster_name: str) -> None:
    """Raise StorageError if the file exists."""
    if os.path.exists(data_dir / ROLLED_BACK_FILE):
        raise rolled_back_error(data_dir, cluster_name)


def rolled_back_error(data_dir: Path, cluster_name: str) -> StorageError:
    folder = quote(str(data_dir))
    remedy = f"run `distinv recover --data {folder} --force {quote(cluster_name)}`"
    if describe_plugin(data_dir):  # `recover` can read only the built-in journal.
        remedy = f"run `distinv backup FILE --data {folder}`, and restore that file"
    return StorageError(
        f"{data_dir} was rolled back to an older copy: it lacks commands that this server has "
        "confirmed. The server stays closed, because it could sell the same goods again. Copying "
        f"newer files over it is not enough, because its file {ROLLED_BACK_FILE!r} remains. Move "
        "the whole directory aside, and then put back the current one or restore a backup with "
        f"`distinv restore`. To accept the loss instead, {remedy}. If another server has the "
        'current data, first see "Rolled-back disk" in docs/run/troubleshooting.md'
    )
