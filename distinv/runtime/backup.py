"""The public names for backing up and restoring a data directory."""

from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.restore import restore

__all__ = ["back_up", "restore"]
