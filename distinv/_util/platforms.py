"""Clients run everywhere. What keeps files needs the locks and syncs of a POSIX system."""

from __future__ import annotations

import sys

from distinv.errors import ConfigError


def require_posix() -> None:
    """Raises ConfigError on Windows."""
    if sys.platform == "win32":
        raise ConfigError(
            "only clients run on Windows: run servers, and whatever opens their files or a store's "
            "file, on Linux"
        )
