"""The `never-vote` file, which exists while a server must not be promoted automatically.

server <16 hex digits> since <index of a voter set>
"""

import re
from pathlib import Path

from distinv._util.disk.durable import sync_path
from distinv.entry import NodeId
from distinv.runtime.data_dir.small_files import save_text
from distinv.storage.failures import disk_failure

ABSTENTION_FILE = "never-vote"
_CONTENT = re.compile(r"server (?P<node>[0-9a-f]{16}) since (?P<since>\d{1,19})\n")


def save_abstention(data_dir: Path, node: NodeId, since: int | None) -> None:
    """Durably replace the file, or delete it if `since` is None. Raises StorageError."""
    path = data_dir / ABSTENTION_FILE
    if since is not None:
        save_text(path, f"server {node:016x} since {since}\n")
        return
    try:
        path.unlink(missing_ok=True)
        sync_path(data_dir)
    except OSError as error:
        raise disk_failure(path, error) from error


def read_abstention(data_dir: Path, node: NodeId) -> int | None:
    """Return the saved index, or None if there is no file.

    The index is 0 if the file is damaged or the server has a new id. The server then abstains
    unless its log shows that it votes.
    """
    try:
        text = (data_dir / ABSTENTION_FILE).read_text("ascii", "replace")
    except FileNotFoundError:
        return None
    except OSError:
        return 0
    saved = _CONTENT.fullmatch(text)
    if saved is None or int(saved["node"], 16) != node:
        return 0
    return int(saved["since"])
