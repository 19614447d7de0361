"""Counts how often a job waits for the servers, and the bytes that it receives.

    async with DistantCluster() as cluster, cluster.client() as inventory:
        with cluster.measure() as cost:
            await job(inventory)
    assert cost.trips <= 15

Mark the test with `pytest.mark.anyio`. In `tests/round_trips/`, it then runs in virtual time.
`cluster.blocking_client()` can be measured too, but its round trips take real time.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any

from attrs import define

from distinv import config
from distinv.testing.cluster import PORT, CutNetwork, MemoryCluster
from distinv.transport.api import Address

ROUND_TRIP_S = 0.05


@define
class Cost:
    trips: float = 0
    """The length of the longest chain of requests, each sent after a reply to the one before."""
    received: float = 0
    """The bytes that the clients have received."""


class _DistantNetwork(CutNetwork):
    """Delays the server's datagrams during a measurement."""

    def __init__(self) -> None:
        super().__init__()
        self.cost: Cost | None = None
        self.last_request_trip: float = 0

    def _carry(self, source: Address, target: Address, data: bytes) -> None:
        cost = self.cost
        carry = super()._carry
        if cost is None:
            carry(source, target, data)
            return
        if source[1] != PORT:
            self.last_request_trip = cost.trips + 1
            carry(source, target, data)
            return

        def arrive(trip: float) -> None:
            if self.cost is cost:
                cost.trips = max(cost.trips, trip)
                cost.received += len(data)
            carry(source, target, data)

        asyncio.get_running_loop().call_later(ROUND_TRIP_S, arrive, self.last_request_trip)


class DistantCluster(MemoryCluster):
    """One server, which is 50 ms away during `measure`. It needs asyncio."""

    def __init__(self, **settings: Any) -> None:
        self._line = _DistantNetwork()
        super().__init__(1, network=self._line, **{"config": config.lan(), **settings})

    @contextmanager
    def measure(self) -> Iterator[Cost]:
        self._line.last_request_trip = 0
        self._line.cost = Cost()
        try:
            yield self._line.cost
        finally:
            self._line.cost = None


async def check_growth(
    cost_at: Callable[[int], Awaitable[Cost]],
    sizes: tuple[int, int],
    *,
    trips: float | None = None,
    received: float | None = None,
) -> None:
    """Run a job at two sizes, and check the most that each additional row may cost."""
    small, large = [await cost_at(size) for size in sizes]
    rows = sizes[1] - sizes[0]
    found = f"{small} for {sizes[0]} rows, and {large} for {sizes[1]}"
    assert small.trips > 0, f"nothing was measured: {found}"
    if trips is not None:
        assert large.trips - small.trips <= trips * rows, f"too many round trips: {found}"
    if received is not None:
        assert large.received - small.received <= received * rows, f"too many bytes: {found}"
