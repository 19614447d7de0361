"""Timers for retries, for detecting an unresponsive server, and for probing a new leader."""

from random import Random

from distinv.config import SECOND, Timing

DOUBLINGS_MAX = 3
_REPAIR_ROUND_TRIPS = 16
"""Round trips for which TCP may deliver nothing, after it has overrun the buffer of a slow line."""
_EARLY_PROBE_PAUSE_US = SECOND
"""Minimum time between two early probes, so that slow responses cause little further traffic."""


def grace_us(timing: Timing, round_trip_us: int = 0) -> int:
    """Return the length of a silence that is normal during a long poll or within a large message.

    By default this is 420 ms. A long poll then needs only one ping, and the client still leaves a
    dead server within a second. `round_trip_us` adds the time for repairing losses on a long path.
    """
    repair_us = min(_REPAIR_ROUND_TRIPS * round_trip_us, 2 * timing.client_answer_us)
    return timing.client_silence_us * 7 // 5 + repair_us


class Backoff:
    """Exponential backoff with full jitter.

    See Brooker, "Exponential Backoff and Jitter", AWS, 2015.
    """

    __slots__ = ("_ceiling_us", "_floor_us", "_random", "failures")

    def __init__(self, random: Random, floor_us: int, ceiling_us: int) -> None:
        self.failures = 0
        """Number of attempts since the last success. The caller must reset it to 0 after a
        success.
        """
        self._random = random
        self._floor_us = floor_us
        self._ceiling_us = ceiling_us

    def pause_us(self) -> int:
        """Return a random delay of up to the current limit, which doubles with each call."""
        return self._random.randrange(self._span_us() + 1)

    def interval_us(self) -> int:
        """Return a random delay between half the current limit and the full limit.

        Unlike `pause_us`, this avoids retries in quick succession.
        """
        span = self._span_us()
        return span // 2 + self._random.randrange(span // 2 + 1)

    def _span_us(self) -> int:
        span = min(self._ceiling_us, self._floor_us << min(self.failures, 32))
        self.failures += 1
        return span


class SilenceDetector:
    """Failure detector for the current server, active while a response is pending.

    It decides when to ping the server and when to give up on it. `ServerWatch` sends the pings.

    If a server answers after the client has given up on it, the server was merely overloaded. The
    detector then doubles its timeout and its ping interval. Without this backoff, thousands of
    clients that start at once would keep the server busy with their pings.
    """

    def __init__(self, timing: Timing) -> None:
        self.pending_since: int | None = None
        """Time when the client began to wait for a response, or None. Unrelated messages do not
        reset this time.
        """
        self.timeout_us = timing.client_silence_us
        """Time to wait for a silent server before giving up on it."""
        self.round_trip_us = 0
        """The shortest round trip to the current server, or 0 if it is unknown."""
        self.is_urgent = True
        """Whether the server owes a prompt response, unlike during a long poll."""
        self._timing = timing
        self._interval_us = timing.client_ping_us
        self._pinged_at = 0
        self._probed = False
        self._probed_early_at = -_EARLY_PROBE_PAUSE_US
        self._doublings = 0

    def was_busy(self) -> None:
        """Double the timeouts, because a server that seemed to be down was only busy."""
        self._double(min(self._doublings + 1, DOUBLINGS_MAX))

    def answered(self) -> None:
        """Record that the server has answered, and move the timeouts one step back toward their
        defaults.
        """
        self.pending_since = None
        if self._doublings:
            self._double(self._doublings - 1)

    def _double(self, times: int) -> None:
        self._doublings = times
        self.timeout_us = self._timing.client_silence_us << times
        self._interval_us = self._timing.client_ping_us << times

    def start(self, now: int) -> None:
        """Record that a response from the current server is now pending."""
        self.pending_since = now
        self._probed = False

    def end(self) -> None:
        """Stop the timer, because the current server has changed."""
        self.pending_since = None

    def on_paused(self, now: int) -> None:
        """Restart the timer, because this process was paused and may have missed the response.

        See Dadgar, Phillips and Currey, "Lifeguard", 2017.
        """
        if self.pending_since is not None:
            self.pending_since = now

    def probes(self, since: int, now: int) -> bool:
        """Return whether to check that a silent server's port is still open.

        The port is checked once after two ping intervals, and possibly once before the first ping.
        """
        early_at = self._early_probe_at(since)
        is_due_early = early_at is not None and now >= early_at
        if is_due_early:
            self._probed_early_at = now
        if now - since < 2 * self._timing.client_ping_us:
            self._probed = False
            return is_due_early
        first, self._probed = not self._probed, True
        return first

    def _early_probe_at(self, since: int) -> int | None:
        """Return the time of the early probe, or None if a longer silence is normal.

        By default, this is just after the 50 ms in which a long turn gives a sign of life.
        """
        ping_us = self._timing.client_ping_us
        wait_us = self.round_trip_us + ping_us * 3 // 5
        if not self.is_urgent or self._doublings or wait_us >= ping_us:
            return None
        at = max(since + wait_us, self._probed_early_at + _EARLY_PROBE_PAUSE_US)
        # A later probe could still be running when the regular one is due, and would replace it.
        return at if at < since + ping_us else None

    def has_timed_out(self, since: int, now: int) -> bool:
        return now - since >= self.timeout_us

    def should_ping(self, since: int, now: int) -> bool:
        """Return whether to ping the server now."""
        if now < self._ping_at(since):
            return False
        self._pinged_at = now
        return True

    def _ping_at(self, since: int) -> int:
        """Return the time of the next ping. The interval is halved if the last ping was not
        answered.
        """
        if self._pinged_at > since:
            return self._pinged_at + self._interval_us // 2
        return since + self._interval_us

    def due_at(self, since: int) -> int:
        """Return the time of the next ping, probe or timeout."""
        first = min(self._ping_at(since), since + self.timeout_us)
        early_at = self._early_probe_at(since)
        if early_at is not None:
            first = min(first, early_at)
        return first if self._probed else min(first, since + 2 * self._timing.client_ping_us)


class LeaderProbe:
    """Timers for pinging the most recently reported leader until it answers.

    The router sends the pings.
    """

    def __init__(self, ping_us: int, named_us: int) -> None:
        self.waits_until: int | None = None
        """Deadline for the leader's reply. If no reply arrives by then, the client keeps using its
        current server.
        """
        self.ping_at: int | None = None
        """Time at which to ping the leader again, or None."""
        self.is_untried = False
        """True until the client sends its first request to the new leader.

        A rejection that arrives before then must come from an earlier leader.
        """
        self.first_ping_at: int | None = None
        """Time at which to send the first ping. If several leaders are reported by then, only the
        last one is pinged.
        """
        self._next_ping_after = 0
        self.resend = False
        """Whether to resend pending requests to the current server if the ping to the reported
        leader times out.
        """
        self._ping_us = ping_us
        self._named_us = named_us
        self._hint_at = 0
        """Unverified reports of a new leader are ignored until this time."""

    def on_hint(self, now: int, *, certain: bool) -> bool:
        """Record that a server reported a different leader, and return whether to act on the
        report.

        If the report has no ballot, `certain` is false. Such reports may be stale, so they are
        rate-limited. Otherwise, two servers that each name the other as leader would bounce
        requests back and forth at network speed.
        """
        if not certain:
            if now < self._hint_at:
                return False
            self._hint_at = now + self._ping_us
        self.is_untried = True
        return True

    def schedule_ping(self, now: int) -> None:
        """Schedule a ping to the reported leader. The ping is sent at the end of this turn.

        Pings are rate-limited, so that a faulty server cannot make this client flood other hosts by
        reporting them as leaders.
        """
        if self.first_ping_at is None:
            self.first_ping_at = max(now, self._next_ping_after)

    def take_due_ping(self, now: int) -> bool:
        """Return whether the scheduled ping is due, and clear it if so."""
        if self.first_ping_at is None or now < self.first_ping_at:
            return False
        self.first_ping_at = None
        self._next_ping_after = now + self._named_us
        return True

    def wait(self, now: int, *, resend: bool) -> None:
        """Start waiting for the leader's reply."""
        self.waits_until = now + self._ping_us
        self.resend = resend

    def schedule_next_ping(self, now: int) -> None:
        """Schedule another ping, since a single ping may be lost."""
        self.ping_at = now + self._ping_us // 2

    def stop(self) -> None:
        """Stop waiting and pinging, because the current server has changed or was lost."""
        self.waits_until = self.ping_at = None

    def has_timed_out(self, now: int) -> bool:
        """Return whether the wait has just expired without a reply from the leader."""
        if self.waits_until is None or now < self.waits_until:
            return False
        self.waits_until = None
        return True
