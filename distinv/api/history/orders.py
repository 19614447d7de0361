"""The parcels, returns and cancelled lines of one order, read without a scan of the history."""

from collections import Counter
from contextlib import suppress

from attrs import Factory, define

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.names import RETURNED, SALE_ENTRY_KINDS
from distinv.api.history.reading import commands_after, read_command
from distinv.api.history.reversals import read_reversals
from distinv.api.history.stock import Moment, seq_at
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.causes import NOT_RESTOCKED
from distinv.inventory.protocol.reasons import CANCELLED, LOSS, TRANSFER, meaning_of
from distinv.model import LedgerEntry, Reservation

_COMMANDS_MAX = 100
"""More commands than this share a label such as "walk-in", and not the number of an order."""
_EARLY_COMMANDS = 200
"""No index lists a reservation's changes, so this many commands are read from its creation on."""


@define
class OrderHistory:
    """The parts of an order that are not archived. The counters have units by SKU."""

    parcels: list[LedgerEntry] = Factory(list)
    returns: list[LedgerEntry] = Factory(list)
    """The returns and undos of the parcels, and the undos of those."""
    shipped: Counter[str] = Factory(Counter)
    taken_back: Counter[str] = Factory(Counter)
    cancelled: Counter[str] = Factory(Counter)
    """The units that were taken off the reservation, and are no longer among its `lines`."""
    archived_to: int = 0


async def read_movements(backend: Backend, reference: str) -> OrderHistory:
    """Read the parcels and returns under a reference. A mere label has none."""
    page = await backend.query(query_builders.ledger(reference=reference, limit=paging.PAGE_ROWS))
    history = OrderHistory(archived_to=page.archived_to)
    if page.next is not None or len({entry.seq for entry in page}) > _COMMANDS_MAX:
        return history
    seqs = set()
    for entry in page:
        meaning = meaning_of(entry.reason)
        is_put_back = entry.kind == "receive" and meaning in (RETURNED, CANCELLED)
        if entry.kind in SALE_ENTRY_KINDS and meaning not in (LOSS, TRANSFER, RETURNED):
            history.parcels.append(entry)
            history.shipped[entry.sku] -= entry.delta
            seqs.add(entry.seq)
        elif is_put_back or (entry.kind == "reverse" and entry.reverses in seqs):
            history.returns.append(entry)
            history.taken_back[entry.sku] += entry.delta - entry.breakdown.get(NOT_RESTOCKED, 0)
            seqs.add(entry.seq)
    return history


async def read_order(backend: Backend, order: Reservation, timeout: float) -> OrderHistory:
    """Like `read_movements`, but also count cancelled units, and returns under other references."""
    history = await read_movements(backend, order.reference) if order.reference else OrderHistory()
    if backend.is_partitioned:  # Each partition has its own seqs.
        return history
    commands = await _read_commands(backend, {entry.seq for entry in history.parcels})
    # An import ships many orders at once, so only its reference ties a return to one of them.
    own = [command.seq for command in commands if _has_one_reference(command)]
    reversals = await read_reversals(backend, own, timeout)
    reversed_units = Counter[str]()
    for entry in history.parcels:
        if reversal := reversals.get(entry.seq):
            reversed_units[entry.sku] += reversal.units_at(entry.sku, entry.location, entry.delta)
    history.taken_back |= reversed_units
    if reversals and order.reference:  # A return can have the number of a credit note instead.
        seqs = {reversal.seq for reversal in reversals.values()}
        seqs.update(await backend.query(query_builders.reversals(order.reference)))
        seqs -= {entry.seq for entry in history.returns}
        for command in await _read_commands(backend, seqs):
            entries = [entry for entry in command.entries() if entry.kind == "reverse"]
            history.returns += [entry for entry in entries if entry.reverses in own]
    with suppress(InvalidRequest):  # The creation is archived.
        before = await seq_at(backend, Moment(time_us_of(order.created_at) - 1, is_time=True))
        if (limit := min(order.version - before, _EARLY_COMMANDS)) > 0:
            commands += await commands_after(backend, before, limit)
    history.cancelled = _most_ordered(order, commands)
    for line in (*order.lines, *order.fulfilled):
        history.cancelled -= {line.sku: line.quantity}
    # An import may ship the units that it takes off, instead of fulfilling the reservation.
    for entry in history.parcels:
        if entry.kind != "fulfill":
            history.cancelled -= {entry.sku: -entry.delta}
    return history


async def _read_commands(backend: Backend, seqs: set[int]) -> list[PastCommand]:
    return list(filter(None, await backend.run_each(read_command, sorted(seqs))))


def _has_one_reference(command: PastCommand) -> bool:
    """Return whether a command ships a single order, and perhaps goods without a reference."""
    references = {effect.about.reference for effect in command.effects if effect.is_sale}
    return len(references - {""}) == 1


def _most_ordered(order: Reservation, commands: list[PastCommand]) -> Counter[str]:
    most = Counter[str]()
    for command in commands:
        for effect in command.effects:
            if effect.reservation and effect.reservation.id == order.id:
                units = Counter[str]()
                for sku, _, quantity in (*effect.reservation.lines, *effect.reservation.fulfilled):
                    units[sku] += quantity
                most |= units
    return most
