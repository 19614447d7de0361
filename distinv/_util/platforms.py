"""Platform check. Clients run anywhere, but storing data requires POSIX locks and syncs."""

from __future__ import annotations

import sys

from distinv.errors import ConfigError


def require_posix() -> None:
    """Raise ConfigError on Windows."""
    if sys.platform == "win32":
        raise ConfigError(
            "only clients run on Windows: use Linux for servers and for anything that opens a "
            "data directory or a store file"
        )
