"""The search for a SKU and a reference that the visitor may have typed in another case.

The servers index exact texts, and a scan of the whole ledger would be too slow. The page therefore
looks for the stored spelling first. The typed spelling wins if it exists, because texts that differ
only in case can name different orders or items.
"""

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from string import digits

from distinv.errors import InvalidSku
from distinv.inventory.protocol.checkout_references import CHECKOUT_PREFIX
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Cursor, LedgerEntry, Page, Reservation
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import Fetch, sku_filter
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit

type Search[T: (LedgerEntry, Reservation)] = Callable[
    [str | None, str | None, Cursor | None, int], Awaitable[Page[T]]
]
"""A `Fetch` that first takes an exact SKU and an exact reference."""

_ITEMS_SUGGESTED = 3
_SAMPLE_ROWS = 500
"""Number of rows at the start of a list whose references supply further spellings."""


def filtered[T: (LedgerEntry, Reservation)](visit: Visit, search: Search[T]) -> Fetch[T]:
    """Apply the parameters `sku` and `reference` to a search. Raises FormError."""
    typed_sku = sku_filter(visit)
    typed_reference = visit.query.get("reference", "").strip()
    exact: Fetch[T] | None = None

    async def fetch(after: Cursor | None, limit: int) -> Page[T]:
        nonlocal exact
        if exact is None:
            sku = await _stored_sku(visit, typed_sku)
            reference = await _stored_reference(search, sku, typed_reference)
            exact = partial(search, sku, reference)
        return await exact(after, limit)

    return fetch


async def _stored_sku(visit: Visit, typed: str | None) -> str | None:
    items = visit.stock.copy.items
    if typed is None or typed in items:
        return typed
    folded = typed.casefold()
    skus = [sku for sku in items if sku.casefold() == folded]
    with suppress(InvalidSku):  # A name need not be a valid SKU.
        history = await visit.client.ledger(
            sku=typed, limit=1, newest_first=True, timeout=READ_TIMEOUT_S
        )
        if history.items:
            return typed  # A deleted item had exactly this SKU.
    if not skus:
        raise FormError(_no_such_item(visit, typed))
    return min(skus)


def _no_such_item(visit: Visit, typed: str) -> str:
    """Say that a text is no SKU or barcode, and name the items that it may describe."""
    _ = visit.language
    problem = _("There is no such item.")
    _total, items = visit.stock.copy.find(typed, "all", 0, _ITEMS_SUGGESTED)
    if not items:
        return problem
    names = ", ".join(visit.name_of(item.sku) for item in items)
    advice = _("Enter a barcode or SKU, such as that of {names}.", names=names)
    return f"{problem} {advice}"


async def _stored_reference[T: (LedgerEntry, Reservation)](
    search: Search[T], sku: str | None, typed: str
) -> str | None:
    if not typed:
        return None
    common = [typed, typed.upper(), typed.lower(), typed.capitalize(), typed.title()]
    # "ß" becomes "SS", which could exceed the maximum length of a reference.
    common = [spelling for spelling in common if len(spelling) == len(typed)]
    if found := await _first_in_use(search, sku, common):
        return found
    sample = await search(sku, None, None, _SAMPLE_ROWS)
    references = [row.reference for row in sample if row.reference]
    sampled = _spellings_like(references, typed, common)
    return await _first_in_use(search, sku, sampled) or typed


def _spellings_like(references: list[str], typed: str, common: list[str]) -> list[str]:
    """Return the spellings of `typed` that stored references suggest, besides the `common` ones."""
    # Any "eBay-7" shows how to spell "ebay-501".
    prefix = typed.rstrip(digits)
    number = typed.removeprefix(prefix)
    prefixes = [reference.rstrip(digits) for reference in references]
    found = [known + number for known in prefixes if known.casefold() == prefix.casefold()]
    # A `Checkout` puts the name of its shop before the order number.
    for reference in references:
        if shop := re.match(f"{CHECKOUT_PREFIX}[^:]+:", reference):
            found += [shop[0] + spelling for spelling in common]
    return [spelling for spelling in found if len(spelling) <= LIMITS.reference_chars]


async def _first_in_use[T: (LedgerEntry, Reservation)](
    search: Search[T], sku: str | None, references: list[str]
) -> str | None:
    for reference in dict.fromkeys(references):
        page = await search(sku, reference, None, 1)
        if page.items or page.next is not None:
            return reference
    return None
