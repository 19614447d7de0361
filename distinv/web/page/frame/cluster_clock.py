"""The cluster's time, which the page passes on to the browser.

The browser dates each scan and booking, and the servers compare that time with their ledger. A few
seconds decide whether a sale precedes a count, so neither the phone's clock nor this host's is good
enough.
"""

import time

import anyio

from distinv._util import clock
from distinv.client.client import InventoryClient
from distinv.config import SECOND
from distinv.errors import DistinvError

_COMPARE_EVERY_S = 10
_STATUS_TIMEOUT_S = 0.25
"""A status query waits for every server, so one that is down must not delay the page for long."""


class ClusterClock:
    """Estimates the cluster time from this host's uptime, so that it keeps running in an outage."""

    def __init__(self) -> None:
        self._offset_us: int | None = None
        """The cluster time minus the uptime."""
        self._compared_at = 0.0

    def now_us(self) -> int:
        """Return the cluster time, or this host's time until a leader has answered."""
        if self._offset_us is None:
            return time.time_ns() // 1_000
        return _uptime_us() + self._offset_us

    async def synchronize(self, client: InventoryClient) -> None:
        """Compare the estimate with the leader's time, unless that was done recently."""
        # The wall clock also notices a suspension on systems whose uptime omits it.
        if abs(time.time() - self._compared_at) < _COMPARE_EVERY_S:
            return
        self._compared_at = time.time()
        asked_us = _uptime_us()
        offset_us = self.now_us() - asked_us
        leader_us = await _leader_time_us(client)
        if not leader_us:
            return
        # The leader read its clock between the request and the response. An estimate within those
        # bounds is kept, so that a slow response cannot spoil a good one.
        lowest_us = leader_us - _uptime_us()
        highest_us = leader_us - asked_us
        self._offset_us = min(max(offset_us, lowest_us), highest_us)


async def _leader_time_us(client: InventoryClient) -> int:
    """Return the time that a command would get now, or 0 if no server reports it."""
    try:
        replies = await client.status(digest=False, timeout=_STATUS_TIMEOUT_S)
    except DistinvError:
        return 0
    # A shared log has no leader, and each of its relays dates commands by its own clock.
    return max(reply.clock_us if reply.role == "relay" else reply.time_us for reply in replies)


def _uptime_us() -> int:
    return int(anyio.current_time() * SECOND) + clock.slept_us()
