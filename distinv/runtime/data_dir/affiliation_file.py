"""The `cluster-membership` file, which keeps a server's `Affiliation` when its journal is gone.

cluster <16 hex digits>
server <16 hex digits>    one line for each id, oldest first
"""

import re
from pathlib import Path

from distinv.entry import NodeId
from distinv.errors import StorageError
from distinv.runtime.data_dir.small_files import save_text
from distinv.server.peers.affiliation import Affiliation
from distinv.storage.failures import disk_failure

AFFILIATION_FILE = "cluster-membership"
_ID = "[0-7][0-9a-f]{15}"
_CONTENT = re.compile(rf"cluster {_ID}\n(server {_ID}\n)*")


def save_affiliation(data_dir: Path, affiliation: Affiliation) -> None:
    """Replace the file atomically and durably. Raises StorageError."""
    lines = [f"cluster {affiliation.cluster_id:016x}\n"]
    lines += [f"server {node:016x}\n" for node in affiliation.ids]
    save_text(data_dir / AFFILIATION_FILE, "".join(lines))


def read_affiliation(data_dir: Path) -> Affiliation | None:
    """Return the saved affiliation, or None if there is no file. Raises StorageError."""
    path = data_dir / AFFILIATION_FILE
    try:
        text = path.read_text("ascii", "replace")
    except FileNotFoundError:
        return None
    except OSError as error:
        raise disk_failure(path, error) from error
    if not _CONTENT.fullmatch(text):
        raise StorageError(
            f"{path} is damaged, so this server does not know its cluster. Start the cluster's "
            "other servers, and then this one with an empty data directory"
        )
    cluster_id, *ids = [int(line.split()[1], 16) for line in text.splitlines()]
    return Affiliation(cluster_id, tuple(map(NodeId, ids)))
