"""The number of batches that an import keeps in flight.

Servers apply commands in order, so a sale waits for every batch that was sent before it. With one
batch in flight, the waiting sales go before the next batch, and the import still gets its turn
under any load. More batches are only worth their delay if they hide the latency of a slow link.

The batches cannot be made smaller instead, because reruns of earlier imports rely on their keys.
"""

from collections import deque
from math import ceil

from distinv._util.clock import monotonic_us
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import DistinvError
from distinv.files.booking.jobs.importing import IN_FLIGHT_MAX

_ROUND_TRIPS = 3
"""The work to keep in flight, in round trips. Servers then idle for at most a third of the time."""
_PROBES_MAX = 3
"""Number of round trips to measure, because followers that still apply a batch look far away."""


class Pacing:
    """Adapts the number of batches in flight to the time that they take."""

    def __init__(self, backend: Backend) -> None:
        self.in_flight_max = 1
        self._backend = backend
        self._probes_left = _PROBES_MAX
        self._round_trips_us: list[int] = []
        self._sent: deque[tuple[int, int]] = deque()
        """For each batch in flight, the time when it was sent, and its place in the queue then."""

    def on_sending(self) -> None:
        self._sent.append((monotonic_us(), len(self._sent) + 1))

    async def on_completed(self) -> None:
        """Update `in_flight_max` after the oldest batch has completed."""
        sent_at, place = self._sent.popleft()
        batch_us = max(1, (monotonic_us() - sent_at) // place)
        # A probe is sent only while no batch is in flight, because it would otherwise measure the
        # wait for that batch. Further probes can only lower the estimate, so they stop at 1.
        while self._probes_left and not self._sent and self._batches_needed(batch_us) > 1:
            await self._measure_round_trip()
        self.in_flight_max = self._batches_needed(batch_us)

    def _batches_needed(self, batch_us: int) -> int:
        if not self._round_trips_us:
            return IN_FLIGHT_MAX
        needed = ceil(_ROUND_TRIPS * min(self._round_trips_us) / batch_us)
        return max(1, min(needed, IN_FLIGHT_MAX))

    async def _measure_round_trip(self) -> None:
        """Time a query that reads nothing. Like a command, it needs a quorum."""
        self._probes_left -= 1
        asked_at = monotonic_us()
        try:
            await self._backend.query(query_builders.unknown(skus=()))
        except DistinvError:  # The batches have their own retries and errors.
            self._probes_left = 0  # In an outage, each further probe would cost a whole timeout.
        else:
            self._round_trips_us.append(monotonic_us() - asked_at)
