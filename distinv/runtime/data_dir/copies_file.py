"""The `watched-copies` file, which keeps a server's `CopyRecords`: a checksum, and then JSON."""

from pathlib import Path

from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json
from distinv.server.peers.copy_records import NO_COPIES
from distinv.wire.messages import CopyRecords

COPIES_FILE = "watched-copies"


def save_copies(data_dir: Path, copies: CopyRecords) -> None:
    """Replace the file atomically and durably. Raises StorageError."""
    save_checked_json(data_dir / COPIES_FILE, copies)


def read_copies(data_dir: Path) -> CopyRecords:
    """Return the saved records. If the file is missing or damaged, other servers supply them."""
    return read_checked_json(data_dir / COPIES_FILE, CopyRecords) or NO_COPIES
