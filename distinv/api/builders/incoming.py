"""Builders of the commands for purchase orders and goods in transit."""

from datetime import date, datetime
from typing import Literal, Unpack

from attrs import evolve
from msgspec.structs import replace

from distinv.api.arguments import as_happened, exact_int, flag, metadata_of, rows_of, text, text_id
from distinv.api.builders.base import Call, CommandOptions, call_of
from distinv.api.values import receipt_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import commands
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.model import Lines, Receipt

__all__ = ["close_incoming", "dispatch", "expect"]


def expect(
    lines: Lines,
    *,
    location: str | None = None,
    supplier: str | None = None,
    due: date | None = None,
    update: bool = False,
    if_version: int | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Record a purchase order, whose number is the `reference`.

    The goods are `incoming`, but cannot be sold until you `receive` them.

    Args:
        lines: All ordered quantities, including those that have arrived.
        location: Location that expects the goods. The default for a new order is "main".
        supplier: Name of the supplier.
        due: Day on which the goods should arrive.
        update: If the order exists, state all of it again, and reopen it. Units that were received
            still count. An omitted location, supplier or date keeps its value.
        if_version: Like `update`, but only if the order still has this `version`, which each
            delivery changes too. An order that does not exist has version 0.
        **options: See `CommandOptions`. `reference` is required.

    Raises:
        AlreadyExists: The reference belongs to a shipment, or to an order and `update` is false.
        ItemDiscontinued: The order has more of a discontinued item than before.
        StaleVersion: The order has another version than `if_version`.
        UnknownItem: An item does not exist.
        UnknownLocation: The location does not exist.
    """
    terms = rows_of(lines), text(location), text(supplier), _day(due)
    about = metadata_of(options)
    operation: commands.Operation = commands.Expect(*terms, flag("update", update), about)
    if if_version is not None:
        operation = commands.ExpectIfVersion(*terms, exact_int(if_version), about)
    return _call_of_record(operation, options)


def dispatch(
    lines: Lines,
    source: str,
    destination: str,
    *,
    due: date | None = None,
    happened: bool = False,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Send goods to another location. Nobody can sell them until you `receive` them there.

    Args:
        lines: Quantities to send. The lines must not specify a location.
        source: Location that the goods leave.
        destination: Location that expects them.
        due: Day on which the goods should arrive.
        happened: Report that the goods have already left, as for `transfer`.
        **options: See `CommandOptions`. `reference` is required, and names the shipment.

    Raises:
        AlreadyExists: The reference is in use.
        InsufficientStock: Too few units are available at the source.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
    """
    about = as_happened(metadata_of(options), happened)
    operation = commands.Dispatch(rows_of(lines), text(source), text(destination), _day(due), about)
    return _call_of_record(operation, options)


def close_incoming(
    incoming: str,
    *,
    goods: Literal["lost", "returned"] | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Stop expecting the rest of a purchase order or a shipment. Repeating this changes nothing.

    Args:
        incoming: Reference of the purchase order or shipment.
        goods: Required for goods in transit. "lost" writes them off, and "returned" puts them back
            at their source.
        **options: See `CommandOptions`.

    Raises:
        UnknownIncoming: There is no such record.
        Rejected: `goods` is missing for goods in transit, or is given for a purchase order.
        AnswerNeeded: A count at the source may include the returned goods, as for `receive`.
    """
    reference = text_id(incoming)
    about = metadata_of(options)
    operation: commands.Operation
    if goods is None:
        operation = commands.CloseOrder(reference, about)
    elif goods == "returned":
        operation = commands.CloseAsReturned(reference, about)
    elif goods == "lost":
        about = replace(about, reason=about.reason or "shrinkage")
        operation = commands.CloseAsLost(reference, about)
    else:
        raise InvalidRequest(f"goods must be 'lost' or 'returned', not {goods!r:.60}.")
    return call_of(operation, options, receipt_of)


def _call_of_record(operation: commands.Operation, options: CommandOptions) -> Call[Receipt]:
    """Like `call_of`, but leave the reference to `execute` or `send_record` if it is missing."""
    about = replace(operation.about, reference=operation.about.reference or "placeholder")
    call = call_of(replace(operation, about=about), options, receipt_of)
    return evolve(call, operations=(operation,))


def _day(due: date | None) -> int | None:
    if due is None:
        return None
    if not isinstance(due, date) or isinstance(due, datetime):
        raise error_of(Reason.DUE)
    return due.toordinal()
