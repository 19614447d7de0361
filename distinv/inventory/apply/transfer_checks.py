"""The checks that deliveries and transfers share with purchase orders and shipments."""

from operator import attrgetter

from distinv.config import SECOND
from distinv.inventory.apply import shortfalls
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    check_available,
    first_shortage_rejection,
    shortage_rejection,
    shortages,
)
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.rejections import Reason
from distinv.wire.versions import Since

_AHEAD_MAX_US = 24 * 3_600 * SECOND
"""A wrong time zone, or the end of the day, can put the time of an arrival this far ahead."""


def check_has_arrived(transaction: Transaction, about: Metadata) -> None:
    """Reject a request to receive or transfer goods whose stated time is over a day ahead."""
    if transaction.has_happened or transaction.protocol < Since.NO_FUTURE_ARRIVALS:
        return
    time_us = about.occurred_at_us
    if time_us is not None and time_us > transaction.time_us + _AHEAD_MAX_US:
        raise OperationRejected(Reason.NOT_ARRIVED)


def check_departure(transaction: Transaction, removed: shortfalls.Units, destination: str) -> None:
    """Check or cover the units that leave a location for another one."""
    if transaction.has_happened:
        # An unsellable source, such as a truck, never gets a shortfall. Otherwise a delivery that
        # is received twice would put goods on sale that do not exist.
        if all(cell.location.sellable for cell, _ in removed):
            shortfalls.cover(transaction, removed)
        else:
            check_available(removed)
    elif transaction.protocol < Since.TRANSFERS_SPARE_BACKORDERS:
        check_available(removed)
    elif transaction.tables.location(destination).sellable:
        _check_spares_backorders(removed)
    else:
        check_available(removed)  # Broken goods must leave the shelf, even if customers wait.


def _check_spares_backorders(removed: shortfalls.Units) -> None:
    short = shortages(removed, attrgetter("available"))
    if not short:
        return
    if all(quantity <= cell.free for cell, quantity in removed):
        raise first_shortage_rejection(Reason.NEEDED_BY_BACKORDERS, short)
    raise shortage_rejection(short)
