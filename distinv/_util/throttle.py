"""A per-key rate limiter for a bounded number of keys."""

from collections.abc import Hashable


class Throttle:
    def __init__(self, interval_us: int, max_keys: int) -> None:
        self._interval_us = interval_us
        self._max_keys = max_keys
        self._allowed_at: dict[Hashable, int] = {}

    def __len__(self) -> int:
        return len(self._allowed_at)

    def allows(self, key: Hashable, now: int) -> bool:
        """Return whether the rate limit allows an event for this key. If so, start a new interval.

        New keys are rejected while the table is full. Only a faulty or hostile sender produces
        enough keys to fill it.
        """
        last = self._allowed_at.get(key)
        if last is not None and now - last < self._interval_us:
            return False
        if last is None and len(self._allowed_at) >= self._max_keys:
            oldest = min(self._allowed_at, key=self._allowed_at.__getitem__)
            if now - self._allowed_at[oldest] < self._interval_us:
                return False
            del self._allowed_at[oldest]
        self._allowed_at[key] = now
        return True
