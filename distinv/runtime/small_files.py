"""Saving the small text files of a data directory."""

from __future__ import annotations

from pathlib import Path

from distinv._util.durable import replacement
from distinv.runtime.maintenance.ownership import give
from distinv.storage.failures import disk_failure


def save_text(path: Path, text: str) -> None:
    """Replace a file atomically and durably. Raises StorageError."""
    try:
        with replacement(path, name=f"{path.name}.new") as new:
            new.write_text(text, "utf-8")
            give(new, like=path.parent)
    except OSError as error:
        raise disk_failure(path, error) from error
