"""The checksum over a whole backup or archive. docs/extend/storage.md describes the format.

The checksum is in unused bytes of SQLite's header, so the file stays an ordinary database. Its
marker is a special value in both copies of SQLite's change counter. Damage to one copy leaves the
other. Opening the file as a store, with any release, changes both in one transaction.
"""

import hashlib
import os
from io import BufferedIOBase
from pathlib import Path

from distinv._util.disk.failing_reads import naming
from distinv._util.disk.paths import real_path
from distinv._util.long_work.progress import report
from distinv.errors import StoreDamaged

_HEADER_BYTES = 100
_FORMAT, _WITHOUT_WAL = slice(18, 20), b"\1\1"
_COUNTER, _COUNTER_COPY, _MARKER = slice(24, 28), slice(92, 96), b"\xff" * 4
_CHECKSUM, _CHECKSUM_BYTES = slice(72, 92), 20


def write_checksum(path: Path) -> None:
    """Add the checksum to a closed copy of a store, without syncing. Raises OSError."""
    if Path(f"{path}-wal").exists():  # SQLite does not report a checkpoint that fails on closing.
        raise OSError("the copy is incomplete, perhaps because the disk is full")
    with path.open("r+b") as file:
        header = bytearray(file.read(_HEADER_BYTES))
        header[_FORMAT] = _WITHOUT_WAL  # In WAL mode, a write might not change the counter.
        header[_COUNTER] = header[_COUNTER_COPY] = _MARKER
        header[_CHECKSUM] = _checksum(bytes(header), file)
        file.seek(0)
        file.write(header)


def verify_checksum(path: Path) -> bool:
    """Check a file's checksum, or return False if it has none. Raises StoreDamaged or OSError."""
    real = Path(real_path(path))
    # Closing a descriptor of an open store would release this process's SQLite locks.
    if not real.is_file() or all(Path(f"{real}-{each}").exists() for each in ("wal", "shm")):
        return False
    if not os.access(real, os.R_OK, effective_ids=os.access in os.supports_effective_ids):
        return False  # Opening the store fails too, with better advice.
    with naming(path), real.open("rb") as file:
        header = file.read(_HEADER_BYTES)
        # Either copy is enough, so that damage to one of them cannot turn the check off.
        if _MARKER not in (header[_COUNTER], header[_COUNTER_COPY]):
            return False
        if header[_CHECKSUM] != _checksum(header, file):
            raise StoreDamaged(
                f"{path} is damaged: its checksum does not match. Use another copy, or keep this "
                "file and run `distinv salvage`"
            )
    return True


def _checksum(header: bytes, rest: BufferedIOBase) -> bytes:
    report("computing the checksum")
    begun = hashlib.sha256(header[: _CHECKSUM.start] + header[_CHECKSUM.stop :])
    return hashlib.file_digest(rest, lambda: begun).digest()[:_CHECKSUM_BYTES]
