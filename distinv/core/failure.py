"""Failure detection that distinguishes a failed leader from a slow local process.

`FailureDetector` is adaptive: its timeout is three times the mean interval between the leader's
messages, limited by a floor and a ceiling. This is the simplest form of Chen, Toueg and Aguilera
(2002).

`LocalHealth` lengthens the timeout while this process is running late, as in Lifeguard (Dadgar,
Phillips and Currey, 2017), so that a pause of the local event loop is not mistaken for a failure of
the leader.
"""

from distinv.config import Timing

_WEIGHT = 8
"""Smoothing factor for the mean heartbeat interval. Each new sample has a weight of 1/8."""

_TIMES_MEAN = 3
_SCORE_MAX = 4


class LocalHealth:
    """Rates how late this process has been running its timers, from 0 (on time) to 4 (repeatedly
    late).
    """

    def __init__(self, timing: Timing) -> None:
        self._late_us = timing.heartbeat_us
        self._decay_us = timing.suspect_ceiling_us
        self.score = 0
        self._worsened_at = 0

    def observe(self, due: int, now: int) -> int:
        """Record that a timer ran at `now` when it was scheduled for `due`. Return the delay if it
        is excessive, otherwise 0.
        """
        late_us = now - due
        if late_us > self._late_us:
            self.score = min(_SCORE_MAX, self.score + 1)
            self._worsened_at = now
            return late_us
        if self.score and now - self._worsened_at > self._decay_us:
            self.score -= 1
            self._worsened_at = now
        return 0


class FailureDetector:
    """Monitors the heartbeats of one leader."""

    def __init__(self, timing: Timing, health: LocalHealth) -> None:
        self._timing = timing
        self._health = health
        self._mean_us = timing.heartbeat_us
        self.last_heard: int | None = None
        self.refused_at: int | None = None
        """Time at which the kernel reported that the leader's process is gone. A later heartbeat
        clears it.
        """

    def reset(self) -> None:
        """Forget all measurements, because the leader has changed."""
        self._mean_us = self._timing.heartbeat_us
        self.last_heard = None
        self.refused_at = None

    def heard(self, now: int) -> None:
        if self.last_heard is not None:
            interval = min(now - self.last_heard, self._timing.suspect_ceiling_us)
            self._mean_us += (interval - self._mean_us) // _WEIGHT
        self.last_heard = now
        self.refused_at = None

    def discount_pause(self, late_us: int, now: int) -> None:
        """Discount a pause of this process from the leader's silence."""
        if self.last_heard is not None:
            self.last_heard = min(self.last_heard + late_us, now)

    @property
    def timeout_us(self) -> int:
        """Duration of silence after which the leader is suspected."""
        timing = self._timing
        adaptive_us = max(timing.suspect_floor_us, _TIMES_MEAN * self._mean_us)
        # Each point of this process's own lateness lengthens the timeout by 50 %.
        stretched_us = (adaptive_us * (2 + self._health.score)) // 2
        return min(timing.suspect_ceiling_us, stretched_us)

    def deadline(self) -> int | None:
        """Return the time at which the leader will be suspected, or None if there is no leader."""
        if self.last_heard is None:
            return None
        late_at = self.last_heard + self.timeout_us
        return late_at if self.refused_at is None else min(late_at, self.refused_at)

    def hears(self, now: int) -> bool:
        deadline = self.deadline()
        return deadline is not None and now < deadline
