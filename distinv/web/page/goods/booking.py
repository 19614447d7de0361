"""A command as the page shows it: its movements, and whether the page has undone it."""

from collections import Counter
from collections.abc import Mapping, Sequence

from attrs import Factory, evolve, frozen

from distinv.api import paging
from distinv.api.backend import backend_of
from distinv.api.history.names import SALE_ENTRY_KINDS
from distinv.api.history.reading import read_command
from distinv.api.history.reversals import read_reversals
from distinv.client.client import InventoryClient
from distinv.files.booking.documents.records import record_named
from distinv.model import TRANSIT, Incoming, Item, LedgerEntry, Line, Receipt
from distinv.web.page.frame.visit import Visit
from distinv.web.page.goods.booked_rows import SIDE_EFFECTS, BookedRow, read_rows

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
    already_counted: Sequence[str] = ()
    """SKUs whose stock the command left unchanged, because a count included the movement."""
    rows: Sequence[BookedRow] = ()
    undo_rows: Sequence[BookedRow] = ()
    items: Mapping[str, Item] = Factory(dict)
    """The items in the units of the command, if `with_booked_items` has looked them up."""
    against: Incoming | None = None
    """The purchase order or shipment that the command has changed, if it was looked up."""

    @property
    def notice_rows(self) -> list[BookedRow]:
        """The rows of the command or of its undo. Those that change a shortfall come first."""
        rows = self.undo_rows if self.is_undone else self.rows
        return sorted(rows, key=lambda row: not row.shortfall_change)

    @property
    def lines(self) -> list[Line]:
        """The total change of each level."""
        changes = _changes(self.entries or [])
        return [Line(sku, delta, location) for (sku, location), delta in changes.items()]

    @property
    def skus(self) -> list[str]:
        return list(dict.fromkeys(entry.sku for entry in self.entries or ()))

    @property
    def locations(self) -> list[str]:
        """The locations, with the source of a transfer first."""
        # The correction of a counted delivery would list its destination among the sources.
        entries = sorted(
            self.entries or (), key=lambda entry: (entry.kind == "already_counted", entry.delta > 0)
        )
        return list(dict.fromkeys(entry.location for entry in entries))

    @property
    def moved_in(self) -> Counter[str]:
        """The units that were received or moved, including those that a count contained."""
        units = Counter[str]()
        for entry in self.entries or ():
            if entry.kind in ("receive", "transfer") and entry.delta > 0:
                units[entry.sku] += entry.delta
        return units

    @property
    def is_dispatch(self) -> bool:
        return any(
            entry.kind == "transfer" and entry.location == TRANSIT and entry.delta > 0
            for entry in self.entries or ()
        )

    @property
    def is_delivery(self) -> bool:
        """Whether goods were received against `against`, and not sent, lost or returned."""
        if self.against is None or self.is_dispatch or not self.moved_in:
            return False
        return self.locations[-1] != self.against.source

    @property
    def is_sale(self) -> bool:
        return bool(self.entries) and all(
            entry.kind in SALE_ENTRY_KINDS for entry in self.entries or ()
        )

    def may_be_undone_by(self, visit: Visit) -> bool:
        """Return whether there is anything to undo, and the visitor's credential allows it."""
        if self.is_undone or self.entries == []:
            return False
        rights = ("count", "sell") if self.is_sale else ("count",)
        return any(visit.may(right, self.locations) for right in rights)


def show_notice(visit: Visit, booking: Booking | None) -> None:
    """Choose the command that the "Booked" notice describes, whichever view is rendered."""
    visit.template_values["noticed_booking"] = booking


async def read_booking(client: InventoryClient, seq: int, *, is_undone: bool = False) -> Booking:
    """Read a command from the ledger. Its notice may be reopened after the command was undone."""
    all_entries = await _entries(client, seq)
    entries = [entry for entry in all_entries if entry.kind not in SIDE_EFFECTS]
    rows = await read_rows(backend_of(client), all_entries)
    undos = await _undos_of(client, seq)
    last_seq = undos[-1] if undos else seq
    # An undo can itself be undone. The command then counts again, and needs a new undo key.
    if len(undos) % 2 == 0:
        return Booking(
            seq,
            entries,
            is_undone,
            undo_key=_key_of(last_seq),
            already_counted=_left_unchanged(all_entries),
            rows=rows,
        )
    booking = Booking(seq, entries, is_undone, rows=rows)
    reversal = (await read_reversals(backend_of(client), [seq], _TIMEOUT_S)).get(seq)
    if booking.is_sale and reversal is not None:
        # An undone sale counts again in part if an earlier return of it is undone.
        changes = _changes(entries).items()
        if any(reversal.units_at(*level, change) < -change for level, change in changes):
            return booking  # It has no `undo_key`, because the shared one is used up.
        last_seq = reversal.seq
    undo_entries = await _entries(client, last_seq)
    return Booking(
        seq,
        entries,
        is_undone=True,
        counted_since=_left_unchanged(undo_entries),
        rows=rows,
        undo_rows=await read_rows(backend_of(client), undo_entries),
    )


async def with_record(client: InventoryClient, booking: Booking) -> Booking:
    """Add the purchase order or shipment that a booking has changed."""
    entries = booking.entries or ()
    if not any(entry.kind == "receive" or entry.location == TRANSIT for entry in entries):
        return booking
    backend = backend_of(client)
    command = await read_command(backend, booking.seq)
    for effect in command.effects if command else ():
        if effect.incoming_reference:
            record = await record_named(backend, effect.incoming_reference, timeout=_TIMEOUT_S)
            return evolve(booking, against=record)
    return booking


async def _undos_of(client: InventoryClient, seq: int) -> list[int]:
    """Return the seqs of the page's undo of a command, of the undo of that undo, and so on."""
    undos: list[int] = []
    while True:
        undo = await client.resolve(_key_of(seq), timeout=_TIMEOUT_S)
        if not isinstance(undo, Receipt):
            return undos
        if undo.seq <= seq:  # Another program has used the key.
            return undos
        seq = undo.seq
        undos.append(seq)


def _left_unchanged(entries: list[LedgerEntry]) -> list[str]:
    """Return the SKUs whose stock a command did not change, because they were counted since."""
    changes = _changes([entry for entry in entries if entry.kind != "shortfall"])
    skus = [
        entry.sku
        for entry in entries
        # A reversed count can have such an entry, and still change the stock.
        if entry.kind == "already_counted" and not changes[entry.sku, entry.location]
    ]
    return list(dict.fromkeys(skus))


def _changes(entries: list[LedgerEntry]) -> Counter[tuple[str, str]]:
    changes: Counter[tuple[str, str]] = Counter()
    for entry in entries:
        changes[entry.sku, entry.location] += entry.delta
    return changes


async def _entries(client: InventoryClient, seq: int) -> list[LedgerEntry]:
    """Return all ledger entries of one command, which may span several pages."""
    # `until` would reject a seq that does not exist, which must give no entries here.
    entries: list[LedgerEntry] = []
    pages = paging.follow(
        lambda after: client.ledger(since=seq, after=after, limit=_PAGE_ROWS, timeout=_TIMEOUT_S)
    )
    async for page in pages:
        entries += [entry for entry in page if entry.seq == seq]
        if any(entry.seq > seq for entry in page):
            break
    return entries


def _key_of(seq: int) -> str:
    """Return the idempotency key of a command's undo. All visitors use the same key."""
    return f"page-undo-{seq}"
