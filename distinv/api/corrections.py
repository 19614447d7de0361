"""The warning for a sale that was reversed without a reason, and not restocked.

A plain `reverse` is a correction, so it leaves a level alone that has been counted since the sale.
If the caller meant a return, the goods are then on the shelf, but missing from the stock.
"""

from __future__ import annotations

import logging
from typing import Any, NamedTuple

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.errors import DistinvError
from distinv.inventory.protocol.commands import Reverse
from distinv.inventory.protocol.history import KIND_NAMES, SALE_KINDS
from distinv.model import Receipt

LOGGER = logging.getLogger("distinv.client")
SALES = frozenset(KIND_NAMES[kind] for kind in SALE_KINDS)
_SKUS_NAMED_MAX = 5


class _Reversed(NamedTuple):
    """The part of a reversed command that the warning is about."""

    sold_skus: set[str]
    """The SKUs that the command sold, or may have sold, and that were not restocked."""
    is_only_sale: bool
    """Whether the command moved no other stock, as far as is known."""


async def warn_if_not_restocked(backend: Backend, call: Call[Any], receipt: Receipt) -> None:
    """Log each plain `reverse` of a sale whose goods a count has kept out of the stock."""
    kept_out = {line.sku for line in receipt.already_counted if line.quantity > 0}
    if not kept_out:
        return
    for operation in call.operations:
        if not isinstance(operation, Reverse) or operation.about.reason:
            continue
        command = await _look_up(backend, operation.seq, kept_out)
        if command.sold_skus:
            # Another `reverse` is the right advice only if it would return nothing but the sale.
            can_repeat = command.is_only_sale and len(call.operations) == 1
            _warn(operation.seq, command.sold_skus, can_repeat=can_repeat)


async def _look_up(backend: Backend, seq: int, kept_out: set[str]) -> _Reversed:
    """Find out which of the SKUs in `kept_out` the command at `seq` sold. If in doubt, all."""
    try:
        page = await backend.query(query_builders.ledger(since=seq, until=seq, timeout=1))
    except DistinvError:  # The reversal has been applied, so its call must not fail here.
        return _Reversed(kept_out, is_only_sale=True)
    moves = [entry for entry in page if entry.kind != "already_counted"]
    sold = [entry.sku for entry in moves if entry.kind in SALES]
    is_only_sale = len(sold) == len(moves)
    if moves and not sold:
        return _Reversed(set(), is_only_sale)  # The command was not a sale.
    if page.next is not None:
        return _Reversed(kept_out, is_only_sale)  # Later pages may list any of the SKUs.
    return _Reversed(kept_out.intersection(sold), is_only_sale)


def _warn(seq: int, skus: set[str], *, can_repeat: bool) -> None:
    named = ", ".join(map(repr, sorted(skus)[:_SKUS_NAMED_MAX]))
    if len(skus) > _SKUS_NAMED_MAX:
        named += " and more"
    start_of_call = f"reverse({seq}" if can_repeat else "receive(lines"
    LOGGER.warning(
        "reversing seq %d did not restock %s, because the stock has been counted since the "
        'sale; if the goods came back, call %s, reason="returned"), or pass '
        "--reason returned on the command line",
        seq,
        named,
        start_of_call,
    )
