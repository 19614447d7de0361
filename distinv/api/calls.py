"""Command builders: one function per command, which turns Python arguments into a `Call`.

The builder holds the only signature and docstring of its command. It is public as
`distinv.calls.<name>`, and the methods at the end of this module, which the clients and the store
inherit, are derived from it. The first line of its docstring is also the OpenAPI summary.

To add a command, write its builder in `builders`, and list it here in `__all__`, `AsyncCommands`
and `BlockingCommands`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar, Unpack

import msgspec
from attrs import evolve

from distinv.api import query_builders
from distinv.api.arguments import (
    metadata_of,
    with_defaults,
)
from distinv.api.binding import AsyncMethod, blocking, described_as, value_type
from distinv.api.builders.base import IMPLICIT_TRUE as IMPLICIT_TRUE
from distinv.api.builders.base import Call as Call
from distinv.api.builders.base import CommandOptions as CommandOptions
from distinv.api.builders.base import check_key
from distinv.api.builders.catalog import (
    delete_item,
    delete_location,
    put_item,
    put_location,
    set_thresholds,
)
from distinv.api.builders.reservations import (
    amend,
    backorder,
    commit,
    extend,
    fulfill,
    release,
    reserve,
)
from distinv.api.builders.stock import (
    adjust,
    purchase,
    receive,
    reverse,
    set_on_hand,
    ship,
    transfer,
)
from distinv.api.builders.stocktakes import (
    apply_count,
    discard_count,
    open_count,
    record_count,
    remove_from_count,
)
from distinv.api.locations import warn_if_reopened, with_outcome
from distinv.api.values import (
    reading_replayed_result,
    receipt_of,
)
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import commands
from distinv.inventory.protocol.commands import Command, Operation
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import (
    Count,
    Receipt,
    Reservation,
)

if TYPE_CHECKING:  # `backend` imports this module.
    from distinv.api.backend import Backend

__all__ = [
    "Call",
    "adjust",
    "amend",
    "apply_count",
    "backorder",
    "commit",
    "delete_item",
    "delete_location",
    "discard_count",
    "execute",
    "extend",
    "fulfill",
    "open_count",
    "purchase",
    "put_item",
    "put_location",
    "receive",
    "record_count",
    "release",
    "remove_from_count",
    "reserve",
    "reverse",
    "set_on_hand",
    "set_thresholds",
    "ship",
    "transfer",
]

P = ParamSpec("P")
T = TypeVar("T")


# --- Compound commands ------------------------------------------------------------------------


def execute(ops: Iterable[Call[Any]], **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Apply several operations in order, as one atomic command.

    Args:
        ops: Calls built with the functions in `distinv.calls`. They must not have their own
            idempotency keys.
        **options: See `CommandOptions`. `reason`, `reference`, `note`, `occurred_at` and `late` are
            defaults for operations that do not set them.

    Returns:
        One receipt for the whole command.

    Raises:
        DistinvError: An operation was rejected, so none was applied. This is the error of the first
            rejected operation, whose index is in `error.operation`.
    """
    common = metadata_of(options)
    commands.check_metadata(common)
    operations: list[Operation] = []
    by_default: list[str] = []
    for call in ops:
        if not isinstance(call, Call):
            raise InvalidRequest(f"execute takes calls such as receive(...), not {call!r:.60}.")
        if call.idempotency_key is not None:
            raise InvalidRequest(
                "Pass the idempotency key to execute, not to one of its operations."
            )
        operations.extend(
            msgspec.structs.replace(operation, about=with_defaults(operation.about, common))
            for operation in call.operations
        )
        by_default += call.sellable_by_default
    key, command = options.get("idempotency_key"), Command(tuple(operations))
    if key is not None:
        check_key(key)
    commands.check_command(command)
    return Call(command.operations, key, receipt_of, tuple(by_default))


def together(operations: Sequence[Operation], idempotency_key: str | None) -> Call[Accepted]:
    """Combine already validated operations into one call that returns the raw outcome.

    Unlike `execute`, this avoids building a receipt with hundreds of levels. Raises TooManyLines.
    """
    commands.check_line_count(operations)
    return Call(tuple(operations), idempotency_key, lambda accepted, key: accepted)


# --- Derived methods --------------------------------------------------------------------------

BUILDERS: dict[str, Callable[..., Call[Any]]] = {
    name: globals()[name] for name in __all__ if name != "Call"
}


def _method(build: Callable[P, Call[T]]) -> AsyncMethod[P, T]:
    """Turn a command builder into an async method that builds the command and sends it."""

    async def command(
        self: AsyncCommands, /, *args: Any, timeout: float | None = None, **kwargs: Any
    ) -> Any:
        call = build(*args, **kwargs)
        if call.sellable_by_default:
            value, accepted = await self._backend.send(with_outcome(call), timeout)
            warn_if_reopened(call, accepted)
            return value
        value = await self._backend.send(call, timeout)
        if isinstance(value, (Reservation, Count)) and value.replayed:
            if isinstance(call.operations[0], commands.FulfillLines):
                return value  # Its version identifies the shipment for `reverse`.
            # A replay returns the result of the first attempt. Read the current state, because the
            # reservation or stocktake may have ended, and its units may have been sold since.
            get = (
                query_builders.get_count
                if isinstance(value, Count)
                else query_builders.get_reservation
            )
            with reading_replayed_result(call.idempotency_key):
                now: Any = await self._backend.query(get(value.id, timeout=timeout))
            return evolve(now, replayed=True)
        return value

    method: AsyncMethod[P, T] = described_as(build, command, value_type(build))
    return method


class AsyncCommands:
    """Command methods of the asynchronous clients."""

    _backend: Backend

    put_item = _method(put_item)
    delete_item = _method(delete_item)
    set_thresholds = _method(set_thresholds)
    put_location = _method(put_location)
    delete_location = _method(delete_location)
    receive = _method(receive)
    ship = _method(ship)
    purchase = _method(purchase)
    adjust = _method(adjust)
    set_on_hand = _method(set_on_hand)
    transfer = _method(transfer)
    reverse = _method(reverse)
    reserve = _method(reserve)
    backorder = _method(backorder)
    amend = _method(amend)
    extend = _method(extend)
    commit = _method(commit)
    release = _method(release)
    fulfill = _method(fulfill)
    open_count = _method(open_count)
    record_count = _method(record_count)
    remove_from_count = _method(remove_from_count)
    apply_count = _method(apply_count)
    discard_count = _method(discard_count)
    execute = _method(execute)


class BlockingCommands:
    """Command methods of the blocking clients and the store."""

    put_item = blocking(AsyncCommands.put_item)
    delete_item = blocking(AsyncCommands.delete_item)
    set_thresholds = blocking(AsyncCommands.set_thresholds)
    put_location = blocking(AsyncCommands.put_location)
    delete_location = blocking(AsyncCommands.delete_location)
    receive = blocking(AsyncCommands.receive)
    ship = blocking(AsyncCommands.ship)
    purchase = blocking(AsyncCommands.purchase)
    adjust = blocking(AsyncCommands.adjust)
    set_on_hand = blocking(AsyncCommands.set_on_hand)
    transfer = blocking(AsyncCommands.transfer)
    reverse = blocking(AsyncCommands.reverse)
    reserve = blocking(AsyncCommands.reserve)
    backorder = blocking(AsyncCommands.backorder)
    amend = blocking(AsyncCommands.amend)
    extend = blocking(AsyncCommands.extend)
    commit = blocking(AsyncCommands.commit)
    release = blocking(AsyncCommands.release)
    fulfill = blocking(AsyncCommands.fulfill)
    open_count = blocking(AsyncCommands.open_count)
    record_count = blocking(AsyncCommands.record_count)
    remove_from_count = blocking(AsyncCommands.remove_from_count)
    apply_count = blocking(AsyncCommands.apply_count)
    discard_count = blocking(AsyncCommands.discard_count)
    execute = blocking(AsyncCommands.execute)
