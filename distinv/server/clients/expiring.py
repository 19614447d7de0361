"""The credentials in use that have expired or will expire soon, for the log and the metrics."""

from attrs import frozen

from distinv._util.throttle import Throttle
from distinv.config import SECOND

_DAY_US = 86_400 * SECOND
NOTICE_US = 14 * _DAY_US
"""Time before a credential's expiry from which its use is reported."""
_NAMES_MAX = 1_000


@frozen
class _Use:
    expires_us: int
    time_us: int


class ExpiringCredentials:
    """Remembers the last use of each such credential for a day. All times are log times."""

    def __init__(self) -> None:
        self._uses: dict[str, _Use] = {}
        """The last use of each name, oldest first."""
        self._warnings = Throttle(_DAY_US, 2 * _NAMES_MAX)

    def record_use(self, name: str, expires_us: int, now_us: int) -> bool:
        """Record a request. Return whether a warning is due: daily, and at once after expiry."""
        self.forget(name)
        if len(self._uses) >= _NAMES_MAX:
            self.forget(next(iter(self._uses)))
        self._uses[name] = _Use(expires_us, now_us)
        has_expired = now_us >= expires_us
        return self._warnings.allows((name, has_expired), now_us)

    def forget(self, name: str) -> None:
        self._uses.pop(name, None)

    def remaining_us(self, now_us: int) -> dict[str, int]:
        """Return the time left for each name that was used in the last day. It can be negative."""
        return {
            name: use.expires_us - now_us
            for name, use in self._uses.items()
            if now_us - use.time_us < _DAY_US
        }
