"""Finishes orders in the background whose caller has crashed, so that their units come free.

An attempt counts as abandoned when two scans in a row have found it open. The scans are further
apart than an attempt has time to be decided, so no order that could still be sold is aborted.
"""

from __future__ import annotations

from collections.abc import Callable
from random import uniform

import anyio

from distinv.client.driver import LOGGER
from distinv.config import SECOND
from distinv.errors import DistinvError, OutcomeUnknown, PermissionDenied, Unavailable
from distinv.partitions.finishing import Attempt, attempt_of, finish_reachable, open_reservations
from distinv.partitions.layout import Layout
from distinv.partitions.ordering import TTL_US
from distinv.partitions.requests import Requests, try_each

SCAN_INTERVAL_S = (TTL_US / SECOND, 1.5 * TTL_US / SECOND)
"""Chosen at random in this range, so that clients that start together do not scan together."""


class AbandonedOrders:
    def __init__(self, new_requests: Callable[[], Requests], layout: Layout) -> None:
        """`new_requests` returns them with a new deadline."""
        self._new_requests = new_requests
        self._layout = layout
        self._seen: set[Attempt] = set()
        """Open at the last scan."""
        self._reported: set[Attempt] = set()
        """Their error is in the log."""
        self._newest: dict[int, int] = {}
        """By partition: the highest id of a reservation that a scan has found."""
        self._skip: dict[int, int] = {}
        """By partition: up to this id no reservation of an order is open."""

    async def run(self) -> None:
        """Until it is cancelled."""
        while True:
            await anyio.sleep(uniform(*SCAN_INTERVAL_S))
            await self.look()

    async def look(self) -> None:
        """Scan all partitions, and finish what was open the last time too."""
        found, errors = await try_each(self._new_requests().numbers, self._scan)
        attempts = {attempt for each in found.values() for attempt in each}
        for attempt in sorted(attempts & self._seen, key=lambda each: each.reference):
            await self._finish(attempt, frozenset(errors))
        self._seen = attempts
        self._reported &= attempts

    async def _scan(self, number: int) -> list[Attempt]:
        """The open attempts. The application's own reservations are skipped once they are known."""
        requests = self._new_requests()
        await self._layout.check(requests, [number])
        rows = await open_reservations(requests, number, self._skip.get(number))
        count = len(requests.numbers)
        attempts = {row.id: a for row in rows if (a := attempt_of(row.reference, row.id, count))}
        # Only a reservation that was there before this scan began cannot have been missed by it.
        newest = self._newest.get(number, 0)
        self._skip[number] = min([newest, *[each - 1 for each in attempts]])
        self._newest[number] = max([newest, *[row.id for row in rows]])
        return [*attempts.values()]

    async def _finish(self, attempt: Attempt, down: frozenset[int]) -> None:
        if attempt.numbers[0] in down:
            return
        try:
            sold = await finish_reachable(self._new_requests(), attempt, down)
        except (Unavailable, OutcomeUnknown, PermissionDenied):
            return  # for the next scan, or for a client that may sell at its location
        except DistinvError as error:
            if attempt not in self._reported:
                self._reported.add(attempt)
                LOGGER.error("the order %s cannot be finished: %s", attempt.reference, error)
        else:
            outcome = "sold" if sold else "not sold"
            LOGGER.info("finished the abandoned order %s: %s", attempt.reference, outcome)
