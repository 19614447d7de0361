"""Disk-full faults, implemented with a small tmpfs and a ballast file."""

import os
import shutil
from contextlib import suppress
from itertools import count
from pathlib import Path

from distinv.testing.torture.faults.privileges import (
    name_of,
    require_root,
    run_command,
    try_command,
)

_STEPS_BYTES = (1 << 20, 1 << 16, 1 << 12)


class SmallDisk:
    """A tmpfs that is created by `mount` and removed by `close`."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._ballast = path / "ballast"

    @classmethod
    def mount(cls, path: Path, size_bytes: int) -> SmallDisk:
        """Create the directory `path` and mount a tmpfs on it. May raise NotPermitted."""
        require_root("mount")
        path.mkdir(parents=True, exist_ok=True)
        options = f"size={size_bytes},mode=0700"
        run_command("mount", "-t", "tmpfs", "-o", options, name_of("disk"), str(path))
        return cls(path)

    def fill(self) -> None:
        """Use up all remaining space."""
        with self._ballast.open("ab") as file:
            for step_bytes in _STEPS_BYTES:
                size = os.fstat(file.fileno()).st_size
                with suppress(OSError):  # No space is left for a step of this size.
                    for offset in count(size, step_bytes):
                        os.posix_fallocate(file.fileno(), offset, step_bytes)

    def free(self) -> None:
        """Release the space taken by `fill`."""
        self._ballast.unlink(missing_ok=True)

    def close(self, *, keep: bool) -> None:
        """Unmount the tmpfs, even if files on it are still open.

        With `keep`, its contents are first copied to a sibling directory with the suffix `.disk`.
        """
        if keep:
            self.free()
            shutil.copytree(self.path, self.path.with_name(f"{self.path.name}.disk"))
        try_command("umount", "--lazy", str(self.path))
