"""The number of batches that an import keeps in flight.

Servers apply commands in order, so a sale waits for every batch that was sent before it. With one
batch in flight, the waiting sales go before the next batch, and the import still gets its turn
under any load. More batches are only worth their delay if they hide the latency of a slow link.

The batches cannot be made smaller instead, because reruns of earlier imports rely on their keys.
"""

from __future__ import annotations

from contextlib import suppress

from distinv._util.clock import monotonic_us
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.config import MILLISECOND
from distinv.errors import DistinvError
from distinv.files.booking.importing import IN_FLIGHT_MAX

_BATCH_US = 15 * MILLISECOND
"""Time for which a cheap batch keeps a server busy."""
_PROBES_MAX = 3
"""Number of round trips to measure, because a busy server looks like a slow link."""


async def batches_in_flight(backend: Backend) -> int:
    """Return how many batches it takes to keep the servers busy for a round trip."""
    batches = IN_FLIGHT_MAX
    with suppress(DistinvError):  # The batches have their own retries and errors.
        for _ in range(_PROBES_MAX):
            asked_at = monotonic_us()
            await backend.query(query_builders.unknown(skus=()))
            round_trip_us = monotonic_us() - asked_at
            batches = min(batches, 1 + round_trip_us // _BATCH_US)
            if batches == 1:
                break
    return batches
