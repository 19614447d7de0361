"""Counts the requests of a till's ordinary receipts, and the log entries of its waiting ones."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from benchmarks.shop.till_shop import BAG, DAY_S, Clock, Shop, lines_of
from distinv.client.session import ClientSession
from distinv.sync import InventoryClient, Till
from distinv.testing.processes import ServerFailed

OUTAGES_S = {"10 seconds": 10, "5 minutes": 300, "30 minutes": 1_800, "a day": DAY_S}
"""The ages of the receipts."""
SYNCS = 10


@contextmanager
def counting() -> Iterator[Callable[[], int]]:
    """Yield a function that returns the number of this process's commands and queries so far."""
    submit, query = ClientSession.submit, ClientSession.query
    with (
        patch.object(ClientSession, "submit", autospec=True, side_effect=submit) as commands,
        patch.object(ClientSession, "query", autospec=True, side_effect=query) as queries,
    ):
        yield lambda: commands.call_count + queries.call_count


def till_opener(shop: Shop, inventory: InventoryClient, clock: Clock) -> Callable[[], Till]:
    """Return a function that opens the same new till each time. Only `sync` makes it book."""
    journal = shop.new_journal()
    return lambda: Till(inventory, journal.stem, journal=journal, background=False, clock=clock)


async def online(shop: Shop, inventory: InventoryClient, receipts: int) -> float:
    """Return the requests per receipt of a till that has booked its first one."""
    open_till = till_opener(shop, inventory, Clock())
    with open_till() as till:
        till.sell("first", lines_of(0))
        till.sync()
        earlier = await shop.booked()
        with counting() as requests:
            for number in range(receipts):
                till.sell(number, lines_of(number))
                till.sync()
    await shop.check_booked(earlier + receipts)
    return requests() / receipts


async def after_outage(
    shop: Shop, inventory: InventoryClient, receipts: int, age_s: float, *, restarts: bool
) -> float:
    """Return the requests per receipt, including those that a till makes only once."""
    earlier = await shop.booked()
    clock = Clock(behind_s=age_s)
    open_till = till_opener(shop, inventory, clock)
    with ExitStack() as stack:
        till = stack.enter_context(open_till())
        till.sync()  # The till knew the inventory before the outage.
        requests = stack.enter_context(counting())
        for number in range(receipts):
            till.sell(number, lines_of(number))
        clock.behind_s = 0
        if restarts:
            till.close()
            till = stack.enter_context(open_till())
        till.sync()
    await shop.check_booked(earlier + receipts)
    return requests() / receipts


async def entries_while_waiting(shop: Shop, inventory: InventoryClient) -> dict[str, int]:
    """Return the log entries that `SYNCS` further attempts add, before and after a restart."""
    open_till = till_opener(shop, inventory, Clock())
    entries = {}
    with open_till() as till:
        for number in range(10):
            till.sell(f"catalog-{number}", {"UNKNOWN": 1})
            till.take_back(f"sale-{number}", {BAG: 1}, sale="distinv-till:absent:1")
        till.sync()
        entries["running"] = await _entries_of_syncs(shop, till)
    with open_till() as till:
        entries["restarted"] = await _entries_of_syncs(shop, till)
    return entries


async def _entries_of_syncs(shop: Shop, till: Till) -> int:
    before = await shop.servers.wait_converged()
    for _ in range(SYNCS):
        till.sync()
    after = await shop.servers.wait_converged()
    causes = {receipt.waits_for for receipt in till.unbooked()}
    if causes != {"catalog", "sale"}:
        raise ServerFailed(f"the receipts wait for unexpected causes: {sorted(causes)}")
    return after[0].applied - before[0].applied
