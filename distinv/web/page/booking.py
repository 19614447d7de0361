"""A command as the page shows it: its movements, and whether the page has undone it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from attrs import frozen

from distinv.api.corrections import SALES
from distinv.client.client import InventoryClient
from distinv.model import LedgerEntry, Line, Receipt

_PAGE_ROWS = 250
_TIMEOUT_S = 2.0


@frozen
class Booking:
    seq: int
    entries: list[LedgerEntry] | None = None
    """The command's movements, or None if they cannot be read."""
    is_undone: bool = False
    counted_since: Sequence[str] = ()
    """SKUs whose stock the undo left unchanged, because a later count had corrected it."""
    undo_key: str | None = None

    @property
    def lines(self) -> list[Line]:
        """The total change of each level."""
        return [Line(sku, delta, at) for (sku, at), delta in _changes(self.entries or []).items()]

    @property
    def skus(self) -> list[str]:
        return list(dict.fromkeys(entry.sku for entry in self.entries or ()))

    @property
    def locations(self) -> list[str]:
        """The locations, with the source of a transfer first."""
        entries = sorted(self.entries or (), key=lambda entry: entry.delta > 0)
        return list(dict.fromkeys(entry.location for entry in entries))

    @property
    def is_sale(self) -> bool:
        return bool(self.entries) and all(entry.kind in SALES for entry in self.entries or ())


async def read_booking(client: InventoryClient, seq: int, *, is_undone: bool = False) -> Booking:
    """Read a command from the ledger. Its notice may be reopened after the command was undone."""
    entries = [each for each in await _entries(client, seq) if each.kind != "already_counted"]
    # An undo can itself be undone. The command then counts again, and needs a new undo key.
    chain = [seq]
    while isinstance(undo := await client.resolve(_key_of(chain[-1]), timeout=_TIMEOUT_S), Receipt):
        if undo.seq <= chain[-1]:  # Another program has used the key.
            break
        chain.append(undo.seq)
    if len(chain) % 2:
        return Booking(seq, entries, is_undone, undo_key=_key_of(chain[-1]))
    undone = await _entries(client, chain[-1])
    counted = [(each.sku, each.location) for each in undone if each.kind == "already_counted"]
    # A reversed count can have such an entry, and still change the stock.
    changes = _changes(undone)
    kept = dict.fromkeys(sku for sku, location in counted if not changes[sku, location])
    return Booking(seq, entries, True, list(kept))


def _changes(entries: list[LedgerEntry]) -> Counter[tuple[str, str]]:
    changes: Counter[tuple[str, str]] = Counter()
    for each in entries:
        changes[each.sku, each.location] += each.delta
    return changes


async def _entries(client: InventoryClient, seq: int) -> list[LedgerEntry]:
    # Servers of earlier releases do not know `until`.
    entries: list[LedgerEntry] = []
    after = None
    while True:
        page = await client.ledger(since=seq, after=after, limit=_PAGE_ROWS, timeout=_TIMEOUT_S)
        entries += [entry for entry in page if entry.seq == seq]
        if (after := page.next) is None or any(entry.seq > seq for entry in page):
            return entries


def _key_of(seq: int) -> str:
    """Return the idempotency key of a command's undo. All visitors use the same key."""
    return f"page-undo-{seq}"
