"""The choice among a peer's IPv4, routable IPv6 and link-local addresses.

On a dual-stack network, each beacon arrives from all of these. An endpoint uses the address with
the lowest `host_rank` that works, and treats the others as aliases of it.
"""

from distinv._util.hosts import host_rank
from distinv.config import Timing
from distinv.transport.api import Address

_BACKOFF_STEPS = 6


def compare(address: Address, other: Address | None) -> int:
    """Return a negative number if `address` is preferred, a positive one if `other` is, or 0."""
    return 0 if other is None else host_rank(address[0]) - host_rank(other[0])


class Preference:
    """Timers that decide when to leave a peer's address for one of another rank."""

    def __init__(self, timing: Timing, now: int) -> None:
        self._timing = timing
        self._turn_since = now
        """Time at which the handshake at the current address began."""
        self._failures = [0, 0, 0]
        """Number of turns in which no handshake was completed, by rank."""
        self._silent_since: int | None = None
        self._tries = 0
        self._try_at = 0

    def takes_turn(self, address: Address, current: Address | None, now: int) -> bool:
        """Return whether an unfinished handshake should move from `current` to `address`.

        The ranks take turns, best first. Every beacon would otherwise bring the handshake back to a
        preferred address that is blocked.
        """
        if current is not None:
            if not compare(address, current):
                return True  # The addresses of one rank share a turn.
            new, old = host_rank(address[0]), host_rank(current[0])
            if now - self._turn_since >= self._timing.suspect_floor_us:
                self._failures[old] += 1
                self._turn_since = now
            if (self._failures[new], new) > (self._failures[old], old):
                return False
        self._turn_since = now
        return True

    def is_first_turn(self, now: int) -> bool:
        """Return whether a handshake has just begun, and none has failed."""
        return now - self._turn_since < self._timing.suspect_floor_us and not any(self._failures)

    def silence_us(self, seen_here_at: int | None, now: int) -> int:
        """Note a datagram from an alias, and return for how long only aliases have been heard.

        The copies of a beacon arrive in any order, so one shortly before also ends the silence.
        """
        since = self._silent_since
        if since is None or (
            seen_here_at is not None and seen_here_at >= since - self._timing.suspect_floor_us
        ):
            self._silent_since = since = now
        return now - since

    def on_moved(self) -> None:
        self._silent_since = None

    def may_try_better(self, now: int) -> bool:
        """Return whether to test a preferred address. Tests back off, since it may be blocked."""
        if now < self._try_at:
            return False
        self._try_at = now + (self._timing.notice_us << min(self._tries, _BACKOFF_STEPS))
        self._tries += 1
        return True


class Strangers:
    """The best rank of each process that is reported in a notice, so that it is reported once."""

    def __init__(self, timing: Timing, size: int) -> None:
        self._kept_us = timing.link_idle_us
        self._size = size
        self._best: dict[int, tuple[Address, int]] = {}

    def is_alias(self, boot: int, address: Address, now: int) -> bool:
        """Return whether the process `boot` was recently heard at a preferred address."""
        best, seen_at = self._best.get(boot, (None, now))
        if compare(address, best) > 0 and now - seen_at < self._kept_us:
            return True
        self._best[boot] = (address, now)
        if len(self._best) > self._size:
            del self._best[next(iter(self._best))]
        return False
