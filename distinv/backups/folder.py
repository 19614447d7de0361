"""The files of one server's daily backups. All methods that touch the disk raise OSError.

A file's name has everything that rotation needs, because copying a folder changes the files' times:

    shop-2027-01-04-081500-3d9d9a4510d491ee-5b1c09aa-seq48210.backup

The parts are the cluster's name, the local time, the cluster's id, the start of the server's id and
the seq. Invariant: rotation deletes only files with this pattern, and with the name and both ids of
the running server. Renaming a file therefore exempts it.
"""

import errno
import re
import shutil
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from attrs import frozen

from distinv.inventory.database.file import sync_directory
from distinv.inventory.database.read_only import side_file

ROTATED_MAX = 14
_TIME_FORMAT = "%Y-%m-%d-%H%M%S"
_NAME = re.compile(
    r"(?P<name>.+)-(?P<time>\d{4}-\d\d-\d\d-\d{6})-(?P<cluster>[0-9a-f]{16})-(?P<node>[0-9a-f]{8})"
    r"-seq(?P<seq>\d+)(?P<kept>\.kept)?\.backup"
)
_CLUSTER_NAME_CHARS_MAX = 40
_SPARE_BYTES_MAX = 10**9


@frozen(order=True)
class BackupFile:
    """Files sort by seq first, because a wrong clock can misdate them."""

    seq: int
    taken_at: datetime
    path: Path
    is_kept: bool
    """Whether the file is exempt from rotation."""


@frozen
class BackupFolder:
    path: Path
    cluster_name: str
    cluster_id: int
    node_id: int

    @property
    def _cluster(self) -> str:
        return f"{self.cluster_id:016x}"

    @property
    def _node(self) -> str:
        return f"{self.node_id:016x}"[:8]

    def new_path(self, seq: int, now: datetime) -> Path:
        name = safe_name(self.cluster_name)
        time = now.astimezone().strftime(_TIME_FORMAT)
        return self.path / f"{name}-{time}-{self._cluster}-{self._node}-seq{seq}.backup"

    def create(self) -> None:
        """Create the folder but not its parents, whose absence suggests an unplugged disk."""
        if not self.path.parent.is_dir():
            reason = "the directory does not exist; connect its disk, or create it"
            raise FileNotFoundError(errno.ENOENT, reason, str(self.path.parent))
        self.path.mkdir(mode=0o700, exist_ok=True)

    def _names(self) -> list[re.Match[str]]:
        """Return the parsed names of the backups of all clusters that have this one's name."""
        matches = [_NAME.fullmatch(path.name) for path in self.path.iterdir()]
        return [each for each in matches if each and each["name"] == safe_name(self.cluster_name)]

    def has_other_cluster(self) -> bool:
        return any(name["cluster"] != self._cluster for name in self._names())

    def files(self) -> list[BackupFile]:
        """Return this server's backups of its cluster, oldest first."""
        files = []
        for name in self._names():
            if name["cluster"] != self._cluster or name["node"] != self._node:
                continue
            with suppress(ValueError):  # A name with an impossible date is not one of ours.
                taken_at = datetime.strptime(name["time"], _TIME_FORMAT).astimezone()
                path = self.path / name.string
                files.append(BackupFile(int(name["seq"]), taken_at, path, bool(name["kept"])))
        return sorted(files)

    def rotated_files(self) -> list[BackupFile]:
        return [file for file in self.files() if not file.is_kept]

    def keep_all(self) -> None:
        """Exempt the existing backups from rotation.

        The newest comes last, so that after a crash it still shows that the data lacks its history.
        """
        for file in self.rotated_files():
            file.path.rename(file.path.with_suffix(".kept.backup"))
        sync_directory(self.path)

    def rotate(self, new: Path) -> None:
        """Delete the oldest backups, now that `new` has been verified and synced."""
        older = [file for file in self.rotated_files() if file.path != new]
        newest_first = older[::-1]
        for file in newest_first[ROTATED_MAX - 1 :]:
            file.path.unlink(missing_ok=True)

    def is_on_disk_of(self, data_dir: Path) -> bool:
        """Return whether the folder is on the same disk, or would be if it were created."""
        existing = next(path for path in (self.path, *self.path.parents) if path.exists())
        return existing.stat().st_dev == data_dir.stat().st_dev

    def check_room(self, store: Path, *, is_default: bool) -> None:
        """Raise OSError unless a copy of the store fits, and leaves enough room for its server."""
        store_bytes = store.stat().st_size
        with suppress(FileNotFoundError):
            store_bytes += side_file(store, "-wal").stat().st_size
        disk = shutil.disk_usage(self.path)
        spare_bytes = 0
        # The subvolumes of one disk have different device numbers, but report the same size.
        if self.is_on_disk_of(store.parent) or disk.total == shutil.disk_usage(store.parent).total:
            # The server needs room to grow, and room for a snapshot of its store.
            spare_bytes = min(disk.total // 10, _SPARE_BYTES_MAX) + store_bytes
        if is_default:  # Nobody has chosen this disk for backups, so they must not fill it.
            spare_bytes = max(spare_bytes, 2 * store_bytes)
        needed_bytes = store_bytes + spare_bytes
        if disk.free < needed_bytes:
            reason = (
                f"the disk is too full ({needed_bytes / 1e6:,.1f} MB needed, "
                f"{disk.free / 1e6:,.1f} MB free); free some space, or choose another disk with "
                "--backups DIR"
            )
            raise OSError(errno.ENOSPC, reason, str(self.path))


def safe_name(cluster_name: str) -> str:
    """Return a cluster's name in a form that is valid in any file name and in an HTTP header."""
    return re.sub(r"^-|[^A-Za-z0-9-]", "_", cluster_name[:_CLUSTER_NAME_CHARS_MAX])
