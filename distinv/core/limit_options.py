"""A server's options for the shared limits. `server/log/cluster_settings.py` has the rules."""

from __future__ import annotations

from typing import NamedTuple

from distinv.config import Limits
from distinv.wire.messages import Beacon
from distinv.wire.shared_limits import Limit, encode_limits
from distinv.wire.versions import Since


class LimitOptions(NamedTuple):
    """A server's own limits, combined with those that its store records."""

    wanted: Limits
    """The recorded limits with the `pending` changes."""
    pending: tuple[Limit, ...] | None = None
    """The options that would change a recorded limit, or None if no limits are recorded yet."""

    def excludes(self, beacon: Beacon) -> bool:
        """Return whether this server and the beacon's sender must ignore each other.

        Differences are harmless once the log has limits, unless a server would impose its own.
        """
        is_recorded = self.pending is not None or beacon.pending_limits is not None
        if is_recorded and beacon.newest_protocol >= Since.LIMIT_CHANGES:
            return False
        is_reported = beacon.newest_protocol >= Since.LIMITS_REPORTED
        return is_reported and beacon.limits != encode_limits(self.wanted)
