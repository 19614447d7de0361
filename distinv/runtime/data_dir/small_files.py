"""Saving and reading the small text files of a data directory."""

import zlib
from pathlib import Path

import msgspec

from distinv._util.disk.durable import replacement
from distinv._util.disk.permissions import create_private, keep_mode
from distinv.runtime.maintenance.ownership import give
from distinv.storage.failures import disk_failure


def save_text(path: Path, text: str) -> None:
    """Replace a file atomically and durably. Raises StorageError."""
    try:
        with replacement(path, name=f"{path.name}.new") as new:
            create_private(new)
            new.write_text(text, "utf-8")
            if path.exists():
                keep_mode(new, path.stat())
            give(new, like=path.parent)
    except OSError as error:
        raise disk_failure(path, error) from error


def checksum(text: str) -> int:
    return zlib.crc32(text.encode("utf-8", "replace"))


def save_checked_json(path: Path, value: object) -> None:
    """Save a line with a checksum, and then `value` as JSON. Raises StorageError."""
    body = msgspec.json.encode(value).decode() + "\n"
    save_text(path, f"{checksum(body):08x}\n{body}")


def read_checked_json[T](path: Path, kind: type[T]) -> T | None:
    """Return the saved value, or None if the file is missing, unreadable or damaged."""
    try:
        expected, _, body = path.read_text("utf-8", "replace").partition("\n")
        if expected != f"{checksum(body):08x}":
            return None
        return msgspec.json.decode(body, type=kind)
    except OSError, msgspec.DecodeError:
        return None
