"""The progress of data that needs more than one segment, in one direction of a link."""


class TransferProgress:
    """Only new data counts. A peer that cannot hear us keeps retransmitting old data."""

    __slots__ = ("_began_at", "_slow_us", "advanced_at", "is_open", "slow_at")

    def __init__(self, slow_us: int) -> None:
        """A transfer is *slow* once it has lasted for `slow_us`."""
        self.is_open = False
        """Whether a part has arrived, and the rest has not."""
        self.advanced_at = 0
        """Time at which a part of any transfer last arrived."""
        self.slow_at = 0
        """Time at which a part of a slow transfer last arrived."""
        self._began_at = 0
        self._slow_us = slow_us

    @property
    def is_slow(self) -> bool:
        """Whether a slow transfer is open."""
        return self.is_open and self.slow_at > self._began_at

    def advance(self, now: int) -> None:
        """Record the arrival of a part, which opens a transfer if none is open."""
        self.advanced_at = now
        if not self.is_open:
            self.is_open = True
            self._began_at = now
        elif now - self._began_at >= self._slow_us:
            self.slow_at = now

    def finish(self, now: int) -> None:
        """Record the arrival of the last part."""
        self.advance(now)
        self.is_open = False
