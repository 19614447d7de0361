"""A clock that skips the pauses of a history, because an idle server would tick through them."""

from datetime import datetime, timedelta

import anyio
import pytest

from distinv._util import clock
from distinv.config import SECOND
from distinv.runtime import driver

_START = datetime(2026, 3, 2, 8)


class SkippingClock:
    """Follows the event loop's virtual time. A skip looks like a suspended machine."""

    def __init__(self) -> None:
        self._skipped_us = 0

    def replace_system_clock(self, patch: pytest.MonkeyPatch) -> None:
        for module in "time", "distinv.api.backend":
            patch.setattr(f"{module}.time_ns", lambda: self._now_us() * 1_000)
        for module in driver, clock:
            patch.setattr(module, "slept_us", lambda: self._skipped_us)
        patch.setattr(driver, "calendar_us", self._now_us)
        patch.setattr(driver, "_CLOCK_US", 0)

    def _now_us(self) -> int:
        return int((_START.timestamp() + anyio.current_time()) * SECOND) + self._skipped_us

    def now(self) -> datetime:
        """Return the current minute, because the page's forms take no seconds."""
        return datetime.fromtimestamp(self._now_us() // SECOND).astimezone().replace(second=0)

    def skip(self, minutes: int) -> None:
        end = self.now() + timedelta(minutes=minutes, seconds=1)
        self._skipped_us += int(end.timestamp()) * SECOND - self._now_us()
