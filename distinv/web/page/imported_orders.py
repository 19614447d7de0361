"""Find out whether the shop imports orders, in which case its staff need a rule for counting."""

from __future__ import annotations

from contextlib import suppress
from weakref import WeakKeyDictionary

from attrs import define

from distinv.client.live import LiveStock
from distinv.errors import DistinvError
from distinv.files.booking.marks import looks_marked
from distinv.web.page.visit import READ_TIMEOUT_S, Visit

_PAGE_ROWS = 1_000
_PAGES_MAX = 30
"""A search reads only the latest entries, so that the first view of a large shop stays quick."""


@define
class _Search:
    searched_to: int = 0
    """The seq up to which the ledger has been searched."""
    has_found: bool = False


_SEARCHES: WeakKeyDictionary[LiveStock, _Search] = WeakKeyDictionary()


async def imports_orders(visit: Visit, *, may_search: bool = True) -> bool:
    """Return whether an import has sold goods lately, through the page or in any other way."""
    search = _SEARCHES.setdefault(visit.stock, _Search())
    if may_search and not search.has_found:
        with suppress(DistinvError):  # The next view tries again.
            await _continue(search, visit)
    return search.has_found


async def _continue(search: _Search, visit: Visit) -> None:
    """Read the new ledger entries, newest first."""
    latest_seq = 0
    after = None
    for number in range(_PAGES_MAX):
        # Once the ledger has been searched, only a few entries are usually new.
        limit = 20 if search.searched_to and not number else _PAGE_ROWS
        page = await visit.client.ledger(
            newest_first=True, after=after, limit=limit, timeout=READ_TIMEOUT_S
        )
        latest_seq = latest_seq or page.as_of
        if any(entry.kind == "ship" and looks_marked(entry.note or "") for entry in page):
            search.has_found = True
            return
        after = page.next
        if after is None or any(entry.seq <= search.searched_to for entry in page):
            break
    search.searched_to = latest_seq
