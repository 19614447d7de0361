"""The cluster, the goods and the tills that the measurements of the `till` part share."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from time import time_ns

from attrs import Factory, define

from distinv import InventoryClient, calls
from distinv.config import SECOND
from distinv.testing.processes import ServerFailed, ServerProcesses

SKUS = [f"SKU-{number:03}" for number in range(200)]
BAG = "BAG"
"""Every receipt has one bag, so the stock of bags tells how many receipts are booked."""
ON_HAND = 10_000_000
DAY_S = 86_400


def lines_of(number: int) -> dict[str, int]:
    return {BAG: 1, SKUS[2 * number % len(SKUS)]: 1, SKUS[(2 * number + 1) % len(SKUS)]: 2}


@define
class Clock:
    """A till's clock. Until the first booking, setting it back makes new receipts that old."""

    behind_s: float = 0

    def __call__(self) -> int:
        return time_ns() // 1_000 - round(self.behind_s * SECOND)


@define
class Shop:
    servers: ServerProcesses
    office: InventoryClient
    _till_numbers: Iterator[int] = Factory(count)

    async def stock_up(self) -> None:
        await self.office.execute([calls.put_item(sku) for sku in (BAG, *SKUS)])
        await self.office.receive(dict.fromkeys((BAG, *SKUS), ON_HAND))

    def new_journal(self) -> Path:
        """Return an unused path, whose stem is an unused name for a till."""
        return self.servers.directory.resolve() / f"till-{next(self._till_numbers)}.db"

    async def booked(self) -> int:
        """Return the number of receipts that all tills have booked."""
        level = await self.office.level(BAG)
        return ON_HAND - level.on_hand

    async def check_booked(self, expected: int) -> None:
        booked = await self.booked()
        if booked != expected:
            raise ServerFailed(f"the tills have booked {booked} receipts instead of {expected}")

    @contextmanager
    def outage(self) -> Iterator[None]:
        for server in self.servers.servers:
            server.pause()
        try:
            yield
        finally:
            for server in self.servers.servers:
                server.resume()
