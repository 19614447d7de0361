"""Shared helpers for storage tests: small journals and fault-injecting file systems."""

import errno
from collections.abc import Callable
from pathlib import Path

from attrs import define, field

from distinv.storage.api import Recovered
from distinv.storage.files import Files
from distinv.storage.format import SECTOR_BYTES
from distinv.storage.journal import Journal
from distinv.testing.conformance.storage_fixtures import Contents, contents_of

SMALL_SEGMENT = 8 * SECTOR_BYTES


class QuickFiles(Files):
    """File operations that skip syncs, since these tests crash processes, not machines."""

    def sync(self, descriptor: int) -> None:
        pass

    def sync_data(self, descriptor: int) -> None:
        pass

    def sync_directory(self, path: Path) -> None:
        pass


@define(eq=False)
class CrashingFiles(QuickFiles):
    """Simulates a torn write: a commit writes only the sectors that `survives` selects."""

    survives: Callable[[int], bool] | None = None
    """Called with the position of each sector within its write."""
    sectors_lost: int = 0
    sectors_kept: int = 0

    def write(self, descriptor: int, data: bytes, offset: int) -> None:
        if self.survives is None or offset < SECTOR_BYTES or not any(data):
            super().write(descriptor, data, offset)
            return
        self.sectors_lost = self.sectors_kept = 0
        for part in range(len(data) // SECTOR_BYTES):
            if self.survives(part):
                start = part * SECTOR_BYTES
                super().write(descriptor, data[start : start + SECTOR_BYTES], offset + start)
                self.sectors_kept += 1
            else:
                self.sectors_lost += 1
        raise OSError(errno.EIO, "crashed while writing")


@define(eq=False)
class KeepingFiles(CrashingFiles):
    """Records segment removals without performing them, so a test can stop after any of them."""

    removed: list[Path] = field(factory=list)

    def remove(self, path: Path) -> None:
        if path.suffix == ".segment":
            self.removed.append(path)
        else:
            super().remove(path)


@define(eq=False)
class FailingFiles(QuickFiles):
    """Fails the operations in `failing` with the given errno, and records all calls in `calls`."""

    failing: dict[str, int] = field(factory=dict)
    calls: list[tuple[str, object]] = field(factory=list)

    def _call(self, name: str, what: object) -> None:
        self.calls.append((name, what))
        if name in self.failing:
            number = self.failing[name]
            raise OSError(number, errno.errorcode[number])

    def write(self, descriptor: int, data: bytes, offset: int) -> None:
        self._call("write", descriptor)
        super().write(descriptor, data, offset)

    def write_zeros(self, descriptor: int, offset: int, end: int) -> None:
        self._call("write_zeros", descriptor)
        super().write_zeros(descriptor, offset, end)

    def sync(self, descriptor: int) -> None:
        self._call("sync", descriptor)

    def sync_data(self, descriptor: int) -> None:
        self._call("sync_data", descriptor)

    def sync_directory(self, path: Path) -> None:
        self._call("sync_directory", path)

    def replace(self, source: Path, target: Path) -> None:
        self._call("replace", target)
        super().replace(source, target)

    def remove(self, path: Path) -> None:
        if path.suffix == ".segment":
            self._call("remove", path)
        super().remove(path)


def journal(path: Path, files: Files | None = None, segment_bytes: int = SMALL_SEGMENT) -> Journal:
    return Journal(path, segment_bytes=segment_bytes, files=files or QuickFiles())


def reopened(path: Path, segment_bytes: int = SMALL_SEGMENT) -> tuple[Journal, Recovered]:
    """Open the journal in `path`, and return it with its recovered state."""
    storage = journal(path, segment_bytes=segment_bytes)
    return storage, storage.recover()


def segment_names(path: Path) -> list[int]:
    """Return the numbers of the segment files in a data directory."""
    return [int(file.stem) for file in sorted((path / "journal").glob("*.segment"))]


def read_back(path: Path) -> tuple[Contents, bool]:
    """Return a journal's contents, and whether its last write is torn."""
    storage, recovered = reopened(path)
    try:
        return contents_of(recovered), recovered.torn
    finally:
        storage.close()


def overwrite(segment, offset, data):
    with segment.open("r+b") as file:
        file.seek(offset)
        file.write(data)
