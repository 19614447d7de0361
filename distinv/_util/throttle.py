"""A rate limit for each of a bounded number of keys."""

from __future__ import annotations

from collections.abc import Hashable


class Throttle:
    def __init__(self, interval_us: int, most: int) -> None:
        self._interval_us = interval_us
        self._most = most
        self._said: dict[Hashable, int] = {}

    def __len__(self) -> int:
        return len(self._said)

    def allows(self, about: Hashable, now: int) -> bool:
        """Whether the interval for this key is over; then the next one begins.

        While more than `most` keys are in use, further ones are refused: so many come from a faulty
        or hostile sender.
        """
        last = self._said.get(about)
        if last is not None and now - last < self._interval_us:
            return False
        if last is None and len(self._said) >= self._most:
            oldest = min(self._said, key=self._said.__getitem__)
            if now - self._said[oldest] < self._interval_us:
                return False
            del self._said[oldest]
        self._said[about] = now
        return True
