"""The empty `up-to-date` file, whose modification time tells a backup how old a server's data is.

The server renews that time while it keeps up with its cluster. The file therefore ages if the
server is cut off, falls behind, hangs or stops. A cluster's only voter has no such file, because
nothing can happen without it.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from distinv._util.disk.permissions import PRIVATE
from distinv.runtime.maintenance.ownership import give

if TYPE_CHECKING:
    from distinv.server.engine import Engine

UP_TO_DATE_FILE = "up-to-date"
_NEVER_S = 946_684_800
"""The year 2000. `tar` warns about the time 0, and a ZIP file cannot store it."""


class UpToDateFile:
    """Writes the file. Errors are ignored, because the server itself does not need it."""

    def __init__(self, data_dir: Path) -> None:
        self._path = data_dir / UP_TO_DATE_FILE
        self._previous_commit: int | None = None

    def next_write(self, engine: Engine) -> Callable[[], None]:
        """Sample the server's progress, and return the blocking call that records it."""
        if list(engine.node.voters) == [engine.node.self_id]:
            return self._delete
        if self._keeps_up(engine):
            return self._renew
        return self._create

    def _keeps_up(self, engine: Engine) -> bool:
        if not engine.applier.is_informed:
            self._previous_commit = None
            return False
        commit = engine.applier.known_commit
        # A busy server is always a few entries behind, so it has until the next sample.
        due = commit if self._previous_commit is None else self._previous_commit
        self._previous_commit = commit
        return engine.node.applied >= due

    def _create(self) -> None:
        """Create a missing file with the time that means "never"."""
        with suppress(OSError):
            self._path.touch(PRIVATE, exist_ok=False)
            os.utime(self._path, (_NEVER_S, _NEVER_S))
            give(self._path, like=self._path.parent)

    def _renew(self) -> None:
        self._create()
        with suppress(OSError):
            os.utime(self._path)

    def _delete(self) -> None:
        with suppress(OSError):
            self._path.unlink()


def up_to_date_at_us(data_dir: Path) -> int | None:
    """Return the file's time, or None if it is missing, as up to release 0.7. Raises OSError."""
    try:
        return (data_dir / UP_TO_DATE_FILE).stat().st_mtime_ns // 1_000
    except FileNotFoundError:
        return None
