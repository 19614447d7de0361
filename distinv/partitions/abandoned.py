"""Background task that finishes the orders of crashed callers, so that their stock is not blocked.

An attempt counts as abandoned when two consecutive scans find it open. The scan interval is at
least as long as an attempt's time limit, so an order that could still succeed is never aborted.
"""

from collections.abc import Callable
from functools import partial
from random import uniform

import anyio

from distinv.client.driver import LOGGER
from distinv.client.window import run_in_window
from distinv.config import SECOND
from distinv.errors import DistinvError, OutcomeUnknown, PermissionDenied, Unavailable
from distinv.partitions.finishing import (
    OrderAttempt,
    attempt_of,
    finish_reachable,
    open_reservations,
)
from distinv.partitions.layout import LayoutVerifier
from distinv.partitions.ordering import TTL_US
from distinv.partitions.requests import PartitionRequests, try_each

SCAN_INTERVAL_S = (TTL_US / SECOND, 1.5 * TTL_US / SECOND)
"""Range of the scan interval, which is randomized so that clients do not all scan at once."""


class AbandonedOrders:
    def __init__(
        self, new_requests: Callable[[], PartitionRequests], layout: LayoutVerifier
    ) -> None:
        """Each call to `new_requests` must return an object with a new deadline."""
        self._new_requests = new_requests
        self._layout = layout
        self._seen: set[OrderAttempt] = set()
        """Attempts that were open at the last scan."""
        self._reported: set[OrderAttempt] = set()
        """Attempts whose error has already been logged."""
        self._newest: dict[int, int] = {}
        """Highest reservation id that a scan has found, by partition."""
        self._skip: dict[int, int] = {}
        """Reservation id at which the next scan starts, by partition. The scan reads only higher
        ids.
        """

    async def run(self) -> None:
        """Scan periodically until cancelled."""
        while True:
            await anyio.sleep(uniform(*SCAN_INTERVAL_S))
            await self.scan()

    async def scan(self) -> None:
        """Scan all partitions, and finish any order attempt that has been open since the previous
        scan.
        """
        found, errors = await try_each(self._new_requests().numbers, self._open_attempts)
        attempts = {attempt for in_partition in found.values() for attempt in in_partition}
        abandoned = sorted(attempts & self._seen, key=lambda attempt: attempt.reference)
        await run_in_window(partial(self._finish, down=frozenset(errors)), abandoned)
        self._seen = attempts
        self._reported &= attempts

    async def _open_attempts(self, number: int) -> list[OrderAttempt]:
        """Return the open order attempts in a partition. Ordinary reservations are ignored."""
        requests = self._new_requests()
        await self._layout.check(requests, [number])
        rows = await open_reservations(requests, number, self._skip.get(number))
        count = len(requests.numbers)
        attempts: dict[int, OrderAttempt] = {}
        for row in rows:
            if attempt := attempt_of(row.reference, row.id, count):
                attempts[row.id] = attempt
        # This scan may miss reservations made while it runs, so skip only ids that predate it.
        newest = self._newest.get(number, 0)
        before_open_attempts = [reservation_id - 1 for reservation_id in attempts]
        self._skip[number] = min([newest, *before_open_attempts])
        self._newest[number] = max([newest, *[row.id for row in rows]])
        return [*attempts.values()]

    async def _finish(self, attempt: OrderAttempt, down: frozenset[int]) -> None:
        """Finish an attempt in the partitions that are not `down`, and log the result."""
        if attempt.numbers[0] in down:
            return  # Only the partition of the primary reservation can decide the order.
        try:
            sold = await finish_reachable(self._new_requests(), attempt, down)
        except Unavailable, OutcomeUnknown, PermissionDenied:
            # Leave the order to the next scan, or to a client that has the right to sell at its
            # location.
            return
        except DistinvError as error:
            if attempt not in self._reported:
                self._reported.add(attempt)
                LOGGER.error("cannot finish order %s: %s", attempt.reference, error)
        else:
            outcome = "sold" if sold else "not sold"
            LOGGER.info("finished abandoned order %s: %s", attempt.reference, outcome)
