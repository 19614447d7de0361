"""The state of a server's daily backups, for its live page and its status."""

from datetime import datetime

import msgspec


class BackupStatus(msgspec.Struct, frozen=True):
    folder: str = ""
    """The directory of the backups, or "" if the server takes none."""
    last_at: datetime | None = None
    """The time of the newest backup, if one is known."""
    overdue_at: datetime | None = None
    """The time by which the next backup should exist."""
    problem: str = ""
    """The reason why the latest attempt failed, or "" if it did not."""
    errno: int | None = None
    """The operating system's code for `problem`, by which the page translates it."""
    is_on_data_disk: bool = False
    has_other_cluster: bool = False
    """Whether the folder has backups of another cluster of this name, such as a lost one."""
    kept: int = 0
    """Number of backups that are exempt from rotation, because the data lacks their history."""
    has_lost_history: bool = False
    """Whether backups have been made exempt since the server started."""
    is_disk_missing: bool = False
    """Whether the folder used to be on another disk, which no longer seems to be mounted."""

    def is_overdue(self, now: datetime) -> bool:
        return self.overdue_at is not None and now > self.overdue_at

    def alarm(self, now: datetime) -> str:
        """Return a message if the backup has failed or is overdue, and otherwise ""."""
        if self.problem:
            return f"the daily backup has failed: {self.problem}"
        if self.is_overdue(now):
            return f"the daily backup to {self.folder} is overdue; see the server's log"
        return ""
