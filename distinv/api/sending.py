"""`send`, through which the methods of the clients and the store send their commands.

A method builds a `Call` with its builder in `calls`, and passes it to `send`. An ordinary order
goes straight to `Backend.send`. The other branches handle count sheets, replayed results and
the messages of some rejections.
"""

from typing import Any, cast

from attrs import evolve

from distinv.api import query_builders
from distinv.api.arguments import Timeout
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.api.count_sheets import is_sheet, record_sheet
from distinv.api.open_orders import explain_open_orders
from distinv.api.refused_corrections import explain_sold_units
from distinv.api.replayed_reservations import check_replayed_receipt, check_replayed_reservation
from distinv.api.values import reading_replayed_result
from distinv.errors import CountBelowCommitted, InsufficientStock
from distinv.inventory.protocol import commands
from distinv.model import Count, Receipt, Reservation


async def send[T](backend: Backend, call: Call[T], timeout: Timeout) -> T:
    """Send the command of a method, and return the method's result."""
    try:
        if is_sheet(call):
            return cast(T, await record_sheet(backend, call, timeout))
        value = await backend.send(call, timeout)
    except (InsufficientStock, CountBelowCommitted) as error:
        await explain_open_orders(backend, call.operations, error, timeout)
        explain_sold_units(call.operations, error)
        raise
    if isinstance(value, Receipt) and value.replayed:
        await check_replayed_receipt(backend, call.operations, value, timeout)
    if isinstance(value, (Reservation, Count)) and value.replayed:
        return cast(T, await _refreshed(backend, call, value, timeout))
    return value


async def send_record(backend: Backend, call: Call[Receipt], timeout: Timeout) -> Receipt:
    """Like `send`, for `expect` and `dispatch`, whose builders allow a missing reference."""
    commands.check_operation(call.operations[0])
    return await send(backend, call, timeout)


async def _refreshed(
    backend: Backend, call: Call[Any], replayed: Reservation | Count, timeout: Timeout
) -> Reservation | Count:
    """Return the current state of a replayed result.

    A replay returns the result of the first attempt, but the reservation or stocktake may have
    ended, and its units may have been sold since.
    """
    operation = call.operations[0]
    if isinstance(operation, commands.FulfillLines):
        return replayed  # Its version identifies the shipment for `reverse`.
    with reading_replayed_result(call.idempotency_key):
        if isinstance(replayed, Count):
            count = await backend.query(query_builders.get_count(replayed.id, timeout=timeout))
            return evolve(count, replayed=True)
        current = await backend.query(query_builders.get_reservation(replayed.id, timeout=timeout))
    check_replayed_reservation(call.operations, current)
    return evolve(current, replayed=True)
