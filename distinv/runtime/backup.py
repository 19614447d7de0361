"""The public names for backing up and restoring a data directory."""

from distinv.runtime.maintenance.backup import back_up, restore

__all__ = ["back_up", "restore"]
