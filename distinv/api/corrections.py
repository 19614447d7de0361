"""The warning for a sale that was reversed without a reason, and not restocked."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.errors import DistinvError
from distinv.inventory.protocol.commands import Reverse
from distinv.inventory.protocol.history import KIND_NAMES, SALE_KINDS
from distinv.model import Receipt

LOGGER = logging.getLogger("distinv.client")
SALES = frozenset(KIND_NAMES[kind] for kind in SALE_KINDS)


async def warn_if_not_restocked(backend: Backend, call: Call[Any], receipt: Receipt) -> None:
    """Log each plain `reverse` of a sale whose goods a count has kept out of the stock."""
    kept_out = {line.sku for line in receipt.already_counted if line.quantity > 0}
    plain = [op.seq for op in call.operations if isinstance(op, Reverse) and not op.about.reason]
    for seq in plain if kept_out else ():
        skus, can_repeat = kept_out, len(call.operations) == 1
        # The command has been applied, so it must not fail here. If in doubt, warn.
        with suppress(DistinvError):
            page = await backend.query(query_builders.ledger(since=seq, until=seq, timeout=1))
            moves = [each for each in page if each.kind != "already_counted"]
            sold = [each.sku for each in moves if each.kind in SALES]
            can_repeat &= len(sold) == len(moves)
            if page.next is None or (moves and not sold):
                skus = kept_out.intersection(sold)
        if skus:
            LOGGER.warning(
                "reversing seq %d did not restock %s, because the stock has been counted since the "
                'sale; if the goods came back, call %s, reason="returned"), or pass '
                "--reason returned on the command line",
                seq,
                ", ".join(map(repr, sorted(skus)[:5])) + (" and more" if len(skus) > 5 else ""),
                f"reverse({seq}" if can_repeat else "receive(lines",
            )
