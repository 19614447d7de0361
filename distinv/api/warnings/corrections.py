"""The warnings for a reversal that was taken for a correction, although goods may have moved.

A correction leaves a level alone that has been counted since the mistake. If the caller meant a
customer's return, the goods are then missing from the stock. If the caller meant a return to a
supplier, they stay on sale.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.api.warnings.delivery import warn_caller
from distinv.errors import DistinvError, InvalidRequest
from distinv.inventory.protocol import causes, reasons
from distinv.inventory.protocol.commands import NeverLate, Reverse, ReverseLines
from distinv.inventory.protocol.history import KIND_NAMES, SALE_KINDS
from distinv.inventory.protocol.kinds import DERIVED_KINDS
from distinv.model import LedgerEntry, Receipt

SALES = frozenset(KIND_NAMES[kind] for kind in SALE_KINDS)
_DERIVED = frozenset(KIND_NAMES[kind] for kind in DERIVED_KINDS)
_SKUS_NAMED_MAX = 5

_NOT_RESTOCKED = (
    "reversing seq {seq} did not restock {skus}, because the stock has been counted since the "
    'sale; if the goods came back, call {start_of_call}, reason="returned"), or pass '
    "--reason returned on the command line"
)
_NOT_REMOVED = (
    "reversing seq {seq} did not remove {skus}, because the stock has been counted since the "
    "delivery; if the goods went back to the supplier after the count, undo this command by "
    'reversing seq {own_seq}, and remove them with adjust and the reason "returned"'
)


class _Original(NamedTuple):
    """The movements of a reversed command, as far as they could be read."""

    entries: list[LedgerEntry]
    is_complete: bool

    def skus_among(self, skus: set[str], matches: Callable[[LedgerEntry], bool]) -> set[str]:
        """Return those of the SKUs that have a matching entry. If in doubt, return all."""
        matching = {entry.sku for entry in self.entries if matches(entry)}
        if self.entries and not matching:
            return set()  # The command is of another kind.
        if self.is_complete:
            return skus & matching
        return skus


async def warn_of_doubtful_corrections(backend: Backend, call: Call[Any], receipt: Receipt) -> None:
    """Warn of each reversal that is a correction only by default, and that a count has absorbed."""
    kept_out = {line.sku for line in receipt.already_counted if line.quantity > 0}
    kept_in = {line.sku for line in receipt.already_counted if line.quantity < 0}
    is_alone = len(call.operations) == 1
    checks: list[Callable[[Backend], Awaitable[str | None]]] = []
    for operation in call.operations:
        if not isinstance(operation, Reverse | ReverseLines):
            continue
        if kept_out and isinstance(operation, Reverse) and not operation.about.reason:
            checks.append(partial(_sale_warning, operation.seq, kept_out, is_alone=is_alone))
        if kept_in and not _is_explicit(operation):
            checks.append(partial(_delivery_warning, operation.seq, kept_in, receipt))
    # The steps only return their warnings, so that these keep the order of the operations.
    for warning in await backend.run_each(lambda backend, check: check(backend), checks):
        if warning is not None:
            warn_caller(warning)


def _is_explicit(operation: Reverse | ReverseLines) -> bool:
    """Return whether the reversal of a delivery says whether goods moved."""
    about = operation.about
    meaning = reasons.meaning_of(about.reason)
    if meaning == reasons.CORRECTION or isinstance(about.stated_time, NeverLate):
        return True
    return meaning == reasons.RETURNED


async def _sale_warning(
    seq: int, kept_out: set[str], backend: Backend, *, is_alone: bool
) -> str | None:
    original = await _look_up(backend, seq, kept_out)
    skus = original.skus_among(kept_out, _is_sale)
    if not skus:
        return None
    # Another `reverse` is the right advice only if it would return nothing but the sale.
    can_repeat = is_alone and all(map(_is_sale, original.entries))
    start_of_call = f"reverse({seq}" if can_repeat else "receive(lines"
    return _NOT_RESTOCKED.format(seq=seq, skus=listed(skus), start_of_call=start_of_call)


async def _delivery_warning(
    seq: int, kept_in: set[str], receipt: Receipt, backend: Backend
) -> str | None:
    original = await _look_up(backend, seq, kept_in)
    skus = original.skus_among(kept_in, _is_delivery)
    if not skus:
        return None
    return _NOT_REMOVED.format(seq=seq, skus=listed(skus), own_seq=receipt.seq)


def _is_sale(entry: LedgerEntry) -> bool:
    return entry.kind in SALES


def _is_delivery(entry: LedgerEntry) -> bool:
    return entry.kind == "receive" and causes.RECEIVED in entry.breakdown


async def _look_up(backend: Backend, seq: int, skus: set[str]) -> _Original:
    """Read the command at `seq`, of which the entries for `skus` matter."""
    build = partial(query_builders.ledger, since=seq, until=seq, timeout=1)
    try:
        try:
            page = await backend.query(build())
            is_complete = page.next is None
        except InvalidRequest:  # A partitioned client needs a SKU to find the seq's partition.
            page = await backend.query(build(sku=min(skus)))
            is_complete = page.next is None and len(skus) == 1
    except DistinvError:  # The reversal has been applied, so its call must not fail here.
        return _Original([], is_complete=False)
    return _Original([entry for entry in page if entry.kind not in _DERIVED], is_complete)


def listed(skus: set[str]) -> str:
    named = ", ".join(map(repr, sorted(skus)[:_SKUS_NAMED_MAX]))
    if len(skus) > _SKUS_NAMED_MAX:
        named += " and more"
    return named
