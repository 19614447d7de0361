"""Flow control of a snapshot transfer: the number of bytes that a receiver may request ahead.

The window is the recent delivery rate times the sum of the round-trip time and `QUEUE_US`, much as
in BBR (Cardwell et al., 2016). It grows until the path is full, and then keeps about `QUEUE_US` of
data waiting at the bottleneck. Heartbeats and client traffic share that queue, so they are delayed
by the same small amount on a link of any speed.
"""

from collections import deque

from distinv.wire.link import SNAPSHOT_WINDOW_CHUNKS

WINDOW_CHUNKS = SNAPSHOT_WINDOW_CHUNKS
"""Maximum size of the window, in chunks. By default, this sustains the full pace up to 160 ms."""
PIECES_PER_CHUNK = 32
"""A request is for at least this fraction of a chunk, and is rate-limited accordingly."""
QUEUE_US = 40_000
"""Queueing delay that a transfer may cause. It exceeds a server's turn, which delays a response."""

_REQUESTS = 4
"""Minimum number of requests per window, so that the path is not idle between two responses."""
_SAMPLES = 32
"""Number of responses to remember. A lost datagram delays several, so only the best one counts."""
_GROWTH_MAX = 2


class SnapshotWindow:
    """The window for one sender. It starts at its minimum."""

    def __init__(self, chunk_bytes: int) -> None:
        self._chunk_bytes = chunk_bytes
        self._floor_bytes = max(chunk_bytes // PIECES_PER_CHUNK, 1) * _REQUESTS
        self.size_bytes = self._floor_bytes
        self._samples: deque[tuple[int, int]] = deque(maxlen=_SAMPLES)
        self._round_trip_us = 0

    @property
    def request_bytes(self) -> int:
        """The number of bytes to ask for in the next request."""
        return min(self.size_bytes // _REQUESTS, self._chunk_bytes)

    def on_response(self, outstanding_bytes: int, latency_us: int) -> None:
        """Record a response to a request that brought the outstanding bytes to the given number."""
        latency_us = max(latency_us, 1)
        self._samples.append((outstanding_bytes, latency_us))
        if self.size_bytes == self._floor_bytes:
            # Any remaining delay is not caused by this transfer. The route may have changed.
            self._round_trip_us = min(latency for _, latency in self._samples)
        self._round_trip_us = min(self._round_trip_us, latency_us)
        target_us = self._round_trip_us + QUEUE_US
        best = max(
            min(size * target_us // latency, size * _GROWTH_MAX) for size, latency in self._samples
        )
        self.size_bytes = max(self._floor_bytes, min(best, WINDOW_CHUNKS * self._chunk_bytes))
