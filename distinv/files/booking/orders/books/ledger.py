"""Find out from the ledger what has been booked under the references of a file's orders.

Idempotency keys can expire, but the ledger does not, and it also has the sales that other programs
and earlier releases have booked.

Only booked references count. An undone delivery inherits its number, which an order may share.
"""

from collections import Counter
from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from hashlib import sha256
from itertools import batched, compress
from typing import Any

from attrs import evolve

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.entries import ledger_as_booked, search_each
from distinv.api.history.names import SALE_ENTRY_KINDS
from distinv.api.history.reading import (
    latest_seq,
    read_command,
)
from distinv.files.booking.history.marks import (
    ORDER_KEY,
    CommandOrigin,
    ImportMark,
    looks_marked,
    sender_of,
    undo_reference,
)
from distinv.files.booking.history.senders import Senders
from distinv.files.booking.orders.books.balance import Coverage, OrderBalance
from distinv.files.booking.orders.books.before_partitions import MoveIntoPartitions
from distinv.files.booking.orders.books.number_spellings import NumberSpellings
from distinv.files.booking.orders.books.reservations import (
    LOOKUPS_PER_PAGE,
    OPEN_STATES,
    OrderReservations,
)
from distinv.files.booking.orders.books.reversals import (
    BookedOperation,
    Chains,
    DatedLine,
    MovementKind,
)
from distinv.files.booking.orders.reading.days import says_shipped
from distinv.files.reading.rows.import_rows import LEFT
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.reasons import CANCELLED, CORRECTION, RETURNED, meaning_of
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import LedgerEntry

_ENTRIES_PER_COMMAND = 6
"""A high estimate of a command's ledger entries, because a scan that is given up is wasted."""
_RECENT_ENTRIES = 200
_REFERENCES_MAX = 500
"""Number of references whose raw entries or commands are in memory at once."""
_PARCELS_US = 90 * 86_400 * 10**6
"""The longest time that is expected between two parcels of an order without a reservation."""


def order_key(reference: str, state: Iterable[object] = ()) -> str:
    """Return the idempotency key for the command that follows a state of an order's entries.

    All imports that have seen the same entries choose the same key. Only one of their commands is
    applied, and the others must read its entries before they get another key.
    """
    return ORDER_KEY + sha256(repr((reference, *state)).encode()).hexdigest()[:32]


class BookedOrders:
    """The booked movements of a file's orders.

    A ledger entry does not say which command a reversal reverses, so reversals are also read from
    the history. Partitions have no common history, and there the entries must do.
    """

    def __init__(self, backend: Backend, listed: Container[str], *, has_locations: bool) -> None:
        self._backend = backend
        self._listed = listed
        """The references of the file's orders and returns."""
        self._has_locations = has_locations
        """Whether the file names locations."""
        self._entries: dict[str, list[BookedOperation]] = {}
        """The sales, returns and reversals under each reference, the oldest first."""
        self._chains = Chains()
        self._senders = Senders(backend)
        self._imports: set[str | None] = set()
        """Ids of the imports that have been found, but not yet checked for an undo."""
        self._undos_read_to: dict[str, int] = {}
        """The seq up to which the undo of each import has been read."""
        self._loaded_to: dict[str, int] = {}
        """For each loaded reference, a seq up to which all its entries are known."""
        self._cancellations: dict[str, set[str]] = {}
        """The imports that have recorded an unsold order as cancelled, by reference."""
        self._cancelled_us: dict[str, int] = {}
        """The time of each order's latest such record."""
        self._cancelled_seqs: dict[str, int] = {}
        """The seq of that record, even if it has been undone."""
        self._unlisted_marks: dict[str, set[ImportMark]] = {}
        """The records of orders that had only unlisted items, by reference."""
        self._spellings = NumberSpellings()
        """The ways in which recent sales write their numbers."""
        self._archived_to = 0
        self._begins_us: int | None = None
        """Time of the oldest entry that is not archived, if known."""
        self.move: MoveIntoPartitions | None = None
        """The move that left the older ledger behind, unless an archive hides even more."""
        self.reservations = OrderReservations(backend)
        self.waiting = self.reservations.waiting
        self._keys: dict[LevelKey, LevelKey] = {}
        """One shared copy of each level's key, to save memory."""

    # --- reading --------------------------------------------------------------------------------

    async def load(self, references: Collection[str], *, may_wait: bool = False) -> None:
        """Read all that is booked under these references, or under other spellings of them."""
        backend = self._backend
        oldest = await backend.query_page(
            lambda cursor: query_builders.ledger(after=cursor, limit=1), None
        )
        self._archived_to = oldest.archived_to
        # In this sequence, a reservation that is fulfilled meanwhile is not missed by both.
        await self.reservations.load(references, has_archive=self.has_archive)
        if not backend.is_partitioned:
            if may_wait:
                await self.reservations.load_released(set(references) - self.waiting.keys())
            self._begins_us = min([time_us_of(entry.at) for entry in oldest], default=None)
            self._spellings = NumberSpellings(await self._recent_references())
            spellings = [other for each in references for other in self._spellings.others(each)]
            references = {*references, *spellings}
        # A move into partitions is recognized by the ledger's first entry, which an archive hides.
        elif not self.has_archive:
            self.move = await MoveIntoPartitions.find(backend, oldest)
            if self.move is not None:
                self._begins_us = self.move.time_us
        await self._load_entries(references, command_count=oldest.as_of - oldest.archived_to)
        self._loaded_to |= dict.fromkeys(references, oldest.as_of)
        await self.load_reversals(self._possibly_reversed())

    async def _recent_references(self) -> list[str]:
        """Return the references of the latest sales, and of the waiting orders."""
        latest = ledger_as_booked(limit=_RECENT_ENTRIES, newest_first=True)
        entries = await self._backend.query(latest)
        sold = [entry.reference or "" for entry in entries if entry.kind in SALE_ENTRY_KINDS]
        return [*sold, *self.waiting]

    def _possibly_reversed(self) -> Iterable[tuple[int, str]]:
        """Yield a seq and a SKU from which to search for reversals under other references.

        These may have reversed a return, or what an undo has left of a sale. Ordinary sales are too
        many, and are searched only when a plan takes them back.
        """
        for movements in self._entries.values():
            for movement in movements:
                if movement.kind != "sale" or movement.import_id in self._chains.undone_imports:
                    since = min(movement.target or movement.seq, movements[0].seq)
                    for sku, _ in movement.deltas:
                        yield since, sku

    async def _load_entries(self, references: Collection[str], command_count: int) -> None:
        """Scan the ledger if that is cheaper than looking up each reference."""
        pages_left = len(references) // LOOKUPS_PER_PAGE
        expected_entries = command_count * _ENTRIES_PER_COMMAND
        # `pages_left` is the cost of the lookups, in pages. For 1,000 references that is 20, so the
        # ledger is scanned only if it probably has no more pages than that.
        if pages_left and expected_entries <= pages_left * LIMITS.page_rows:
            async for page in paging.pages(self._backend, ledger_as_booked):
                await self._add([entry for entry in page if entry.reference in references])
                if page.next is None:
                    await self._load_undos()
                    return
                pages_left -= 1
                if not pages_left:
                    break  # The commands have so many entries that lookups are cheaper after all.
        await self.refresh(references)

    async def load_reversals(self, sales: Iterable[tuple[int, str]]) -> None:
        """Find the reversals, under any reference, of the sales with these seqs and SKUs."""
        # One search per item is enough, from its earliest sale on.
        earliest = {sku: seq for seq, sku in sorted(sales, reverse=True)}
        first_seq = self._archived_to + 1
        await self._read_reversals(
            [{"sku": sku, "since": max(since, first_seq)} for sku, since in earliest.items()]
        )
        await self._load_undos()

    async def _load_undos(self) -> None:
        """Read the undo of each newly found import, which is not under the orders' references."""
        if self._backend.is_partitioned:
            return  # Partitions have no undo.
        undone = self._chains.undone_imports
        # Reading an undo can reveal further imports, which are then checked in the next round.
        while self._imports:
            found = sorted(filter(None, self._imports))
            self._imports.clear()
            unchecked = [import_id for import_id in found if import_id not in undone]
            undone.update(compress(unchecked, await self._backend.run_each(_has_undo, unchecked)))
            for import_id in found:
                if import_id in undone:
                    await self._read_undo(import_id)

    async def _read_undo(self, import_id: str) -> None:
        """Read what an undo has booked since the last call. Each refreshed order asks again."""
        after = self._undos_read_to.get(import_id)
        last_seq = await latest_seq(self._backend)
        since = None if after is None else after + 1
        await self._read_reversals([{"reference": undo_reference(import_id), "since": since}])
        self._undos_read_to[import_id] = last_seq

    async def _read_reversals(self, searches: Sequence[Mapping[str, Any]]) -> None:
        """Read the reversals among some ledger entries from the history, to learn their targets."""
        if self._backend.is_partitioned:
            return
        entries = await search_each(self._backend, searches, "reverse")
        await self._read_commands([entry.seq for entry in entries])

    async def refresh(self, references: Iterable[str]) -> None:
        """Read the entries with these references again, because others may have booked more."""
        # Nothing can be booked under an invalid reference, and the query would be rejected.
        valid = sorted({each for each in references if is_text(each, LIMITS.reference_chars, 1)})
        for part in batched(valid, _REFERENCES_MAX):
            early = {each: len(self._entries[each]) for each in filter(self.is_sold_early, part)}
            await self._reread(part)
            # Another import may have turned such a sale into the order's first reservation.
            changed = [each for each in early if len(self._entries.get(each, ())) > early[each]]
            for reference in changed:
                self.reservations.watch(reference)
            if changed:
                await self._reread(changed)
        await self._load_undos()

    async def _reread(self, references: Sequence[str]) -> None:
        await self.reservations.refresh(references)
        searches = [self._start_rereading(reference) for reference in references]
        await self._add(await search_each(self._backend, searches))

    def _start_rereading(self, reference: str) -> dict[str, Any]:
        """Forget the entries of a reference that are to be read again, and return their search."""
        movements = self._entries.pop(reference, [])
        loaded_to = self._loaded_to.get(reference)
        if loaded_to is None or not self._chains.undone_imports:
            return {"reference": reference}
        # One command of an undo has hundreds of orders, and each search would go through them all.
        if older := [movement for movement in movements if movement.seq <= loaded_to]:
            self._entries[reference] = older
        return {"reference": reference, "since": loaded_to + 1}

    async def _add(self, entries: Sequence[LedgerEntry]) -> None:
        """Record the entries that sell, return or cancel an order, and skip all others."""
        if not self._backend.is_partitioned:
            await self._read_commands([entry.seq for entry in entries if entry.kind == "reverse"])
        await self._senders.load(filter(self._needs_sender, entries))
        for entry in entries:
            reference = entry.reference or ""
            # A reversal is taken from the history, which names its target. With partitions, it goes
            # to the next branch, and counts as a plain return.
            if entry.kind == "reverse" and not self._backend.is_partitioned:
                self._add_reversals(reference, entry.seq)
            elif entry.kind in SALE_ENTRY_KINDS or await self._takes_goods_back(entry):
                await self._add_line(reference, entry)
            elif entry.kind == "adjust":
                await self._add_unsold(reference, entry)

    def _needs_sender(self, entry: LedgerEntry) -> bool:
        """Return whether an import may have sent an entry, and that matters to its order."""
        if not entry.note:
            return False  # An import leaves no operation without a note.
        # Releases before 0.3 named the import only in the key if the rows had their own notes.
        # That matters for an undo, which partitions do not have.
        if self._backend.is_partitioned:
            return looks_marked(entry.note)
        return entry.kind in SALE_ENTRY_KINDS or entry.kind in ("receive", "adjust")

    async def _sender_of(self, entry: LedgerEntry) -> CommandOrigin:
        """Find out whether an import has sent an entry, and remember to look for its undo."""
        if not self._needs_sender(entry):
            return CommandOrigin()
        sender = await self._senders.of(entry)
        self._imports.add(sender.import_id)
        return sender

    async def _takes_goods_back(self, entry: LedgerEntry) -> bool:
        """Return whether an entry returns goods, unlike a delivery with the order's number."""
        if entry.kind != "receive":
            return entry.kind == "reverse"
        if entry.reason != "correction":
            return meaning_of(entry.reason) == RETURNED
        # An import receives cancelled goods as a correction where it cannot reverse their sale.
        sender = await self._sender_of(entry)
        return sender.has_signed(entry.note or "")

    async def _add_unsold(self, reference: str, entry: LedgerEntry) -> None:
        """Record an adjustment if it is an import's entry for goods that it must not book.

        That entry keeps another export from selling a cancelled order or its unlisted items, or
        from putting goods back.
        """
        sender = await self._sender_of(entry)
        mark = sender.mark_of(_metadata_of(entry), is_sale=False)
        if units := mark.document.recorded_units:
            await self._add_line(reference, evolve(entry, delta=units))
            self._entries[reference][-1].is_only_recorded = True
        elif mark.is_cancellation:
            self._cancellations.setdefault(reference, set()).add(mark.import_id)
            self._cancelled_us[reference] = time_us_of(entry.at)
            self._cancelled_seqs[reference] = entry.seq
        elif mark.unlisted:
            self._unlisted_marks.setdefault(reference, set()).add(mark)

    def _add_reversals(self, reference: str, seq: int) -> None:
        """Add a command's reversals to an order, once, however many entries they have."""
        movements = self._entries.setdefault(reference, [])
        for movement in self._chains.commands.get(seq, []):
            self._imports.add(movement.import_id)
            # The command may also contain a sale, as in an exchange, and other orders' reversals.
            if movement.target and movement.reference == reference and movement not in movements:
                movements.append(movement)

    async def _add_line(self, reference: str, entry: LedgerEntry) -> None:
        """Add an entry to an order. The entries of one sale form a single movement."""
        movements = self._entries.setdefault(reference, [])
        about = _metadata_of(entry)
        if not movements or not _continues_sale(entry, movements[-1]):
            sender = await self._sender_of(entry)
            is_sale = entry.kind in SALE_ENTRY_KINDS
            movement = _movement(entry.seq, time_us_of(entry.at), about, sender, is_sale=is_sale)
            # A sale across partitions fulfills only its own internal reservations.
            is_internal = self._backend.is_partitioned and bool(movement.import_id)
            movement.is_parcel = entry.kind == "fulfill" and not is_internal
            movement.has_left |= movement.is_parcel
            movements.append(movement)
        level = entry.sku, entry.location
        movements[-1].deltas[self._keys.setdefault(level, level)] += entry.delta
        # The lines of one sale can have different times, and a count may fall between them.
        if about.occurred_at_us != movements[-1].occurred_us:
            movements[-1].other_times += (DatedLine(level, entry.delta, about.occurred_at_us),)

    async def _read_commands(self, seqs: Iterable[int]) -> None:
        """Read the sales and reversals of some commands, and of the commands that they reverse."""
        known = self._chains.commands
        while unread := sorted(
            {seq for seq in seqs if seq > self._archived_to and seq not in known}
        ):
            for part in batched(unread, _REFERENCES_MAX):
                commands = await self._backend.run_each(read_command, part)
                for seq, command in zip(part, commands, strict=True):
                    self._add_command(seq, command)
            # An undo reverses a whole import, most of which may not concern this file.
            seqs = [each.target for seq in unread for each in known[seq] if each.kind != "undo"]

    def _add_command(self, seq: int, command: PastCommand | None) -> None:
        chains = self._chains
        movements: list[BookedOperation] = []
        chains.commands[seq] = movements
        if command is not None:
            sender = sender_of(command)
            self._imports.add(sender.import_id)
            movements += _sales_and_reversals(command, sender)
        for movement in movements:
            if movement.target:
                chains.reversals.setdefault(movement.target, []).append(movement)

    # --- results --------------------------------------------------------------------------------

    def has(self, reference: str) -> bool:
        """Return whether an order has any movement or reservation."""
        return reference in self._entries or self.reservations.has_any(reference)

    def has_more_than_a_backorder(self, reference: str) -> bool:
        return reference in self._entries or bool(self.reservations.others(reference))

    def is_sold_early(self, reference: str) -> bool:
        """Return whether only imports that had no sign of shipping have sold an order."""
        sales = [each for each in self._entries.get(reference, ()) if each.kind == "sale"]
        if not sales or reference in self.waiting:
            return False
        return all(sale.is_signed and not sale.has_left for sale in sales)

    def levels_of(self, reference: str) -> set[LevelKey]:
        """Return the levels that an order has changed."""
        return {level for movement in self._entries.get(reference, ()) for level in movement.deltas}

    def sales_of(self, reference: str, level: LevelKey) -> list[BookedOperation]:
        """Return an order's sales from a level, including reversed and undone ones."""
        movements = self._entries.get(reference, ())
        return [each for each in movements if each.kind == "sale" and each.deltas[level] < 0]

    def is_undone(self, movement: BookedOperation) -> bool:
        return movement.import_id in self._chains.undone_imports

    def with_reversals(self, sales: Sequence[BookedOperation]) -> set[BookedOperation]:
        """Return some sales, their reversals, the reversals of those, and so on."""
        return set(sales).union(*map(self._chains.reversals_from, sales))

    def has_put_back(self, reference: str) -> bool:
        """Return whether an import has restocked cancelled goods of an order."""
        movements = self._entries.get(reference, ())
        return any(each.is_put_back and not self.is_undone(each) for each in movements)

    def last_booked_us(self, reference: str) -> int:
        """Return when an order was last booked or recorded as cancelled, or else 0."""
        times_us = [movement.time_us for movement in self._entries.get(reference, ())]
        return max([*times_us, self._cancelled_us.get(reference, 0)])

    def unlisted_items(self, reference: str) -> set[str]:
        """Return the SKUs without which an order was booked, unless that has been undone."""
        skus = set(self.waiting[reference].memo.unlisted if reference in self.waiting else ())
        if not any(movement.unlisted for movement in self._entries.get(reference, ())):
            return skus
        balance = self.balance(reference)
        movements = [*balance.sold_by, *balance.returned_by]
        return skus | {sku for movement in movements for sku in movement.unlisted}

    def unlisted_marks(self, reference: str) -> list[ImportMark]:
        """Return the records that an order had only unlisted items, except undone ones."""
        marks = self._unlisted_marks.get(reference, ())
        return [mark for mark in marks if mark.import_id not in self._chains.undone_imports]

    def is_cancelled(self, reference: str) -> bool:
        """Return whether an import has found the order cancelled before any had sold it."""
        return bool(self._cancellations.get(reference, set()) - self._chains.undone_imports)

    def respellings(self, reference: str) -> list[str]:
        """Return the booked references that write the same number differently, such as `0017`.

        A spreadsheet drops leading zeros, and the order would then be sold again as `17`.
        """
        spellings = self._spellings.others(reference)
        return [other for other in spellings if other in self._entries or other in self.waiting]

    def only_movement(self, reference: str) -> BookedOperation | None:
        """Return an order's movement if it has exactly one, of which nothing was reversed.

        Such an order can be compared with the file directly, without the cost of a balance.
        """
        movements = self._entries.get(reference, [])
        if len(movements) != 1 or movements[0].seq in self._chains.reversals:
            return None
        return movements[0]

    @property
    def has_archive(self) -> bool:
        """Whether old history has been archived, so that the ledger may lack booked orders."""
        return self._archived_to > 0

    @property
    def is_complete(self) -> bool:
        """Whether the ledger has every booking. What a move left behind counts as archived."""
        return not self.has_archive and self.move is None

    def may_be_archived(self, occurred_us: int | None) -> bool:
        """Return whether the archived history could contain an event of this time."""
        if self.is_complete:
            return False
        # If either time is unknown, nothing proves that the event is later than the archive.
        if occurred_us is None or not self._begins_us:
            return True
        return occurred_us <= self._begins_us

    def next_key(self, reference: str) -> str:
        """Return the key for an order's next command. Each command or undo changes the key."""
        state = self.reservations.state_of(reference)
        if reference in self._cancelled_seqs:
            state.append(("cancelled", self._cancelled_seqs[reference]))
        movements = self._entries.get(reference)
        if not movements:
            return order_key(reference, state)
        # With partitions, a seq alone does not identify a command.
        stamps = sorted({(movement.seq, movement.time_us) for movement in movements})
        seqs = {movement.seq for movement in movements}
        targets = {movement.target for movement in movements}
        undo_seqs = []
        for seq in seqs | targets:
            for reversal in self._chains.reversals.get(seq, ()):
                if reversal.kind == "undo":
                    undo_seqs.append(reversal.seq)
        return order_key(reference, [*stamps, *sorted(undo_seqs), *state])

    def balance(self, reference: str) -> OrderBalance:
        """Compute an order's balance from what has been loaded. The caller may change it."""
        balance = OrderBalance(self._has_locations, self._coverage(reference))
        # The undo of an entry of 0 units has no units that `parts_of` could match.
        movements = [
            movement
            for movement in self._entries.get(reference, ())
            if not (movement.is_only_recorded and self.is_undone(movement))
        ]
        balance.add(reference, self._chains.parts_of(reference, movements), self._listed)
        if reference in self.waiting:
            balance.reserved = self.waiting[reference].units
        for reservation in self.reservations.others(reference):
            if reservation.state in OPEN_STATES:
                for line in reservation.lines:
                    balance.open[line.sku] += line.quantity
        return balance

    def _coverage(self, reference: str) -> Coverage:
        """Judge whether the ledger has the `whole` order, or the archive has `cut` a part off.

        Units that the ledger lacks are safe to sell only if they cannot have left in an archived
        parcel.
        """
        if self.is_complete:
            return "whole"
        sales = [
            movement for movement in self._entries.get(reference, []) if movement.kind == "sale"
        ]
        # Any sale may be a later parcel, except the one with which an import began the order.
        if sales and sales[0].is_signed and not sales[0].is_amendment:
            return "whole"
        if self._has_archived_sale(reference, sales):
            return "cut"
        # Without a reservation that lists the parcels, an earlier one would leave no trace.
        is_untracked = sales and not self._fulfilled(reference)
        if is_untracked and self.may_be_archived(sales[0].time_us - _PARCELS_US):
            return "near"
        return "unsure"

    def _has_archived_sale(self, reference: str, sales: list[BookedOperation]) -> bool:
        """Return whether there is proof of a sale besides the `sales` that the ledger has."""
        sold = sum([sale.outgoing for sale in sales], Counter[LevelKey]())
        if self._fulfilled(reference) - sold:
            return True  # The reservations have shipped more.
        for movement in self._entries.get(reference, []):
            if 0 < movement.target <= self._archived_to and movement.incoming:
                return True  # Goods of an archived command have come back.
        # An amendment always follows a sale or a reservation.
        return bool(sales) and sales[0].is_amendment and not self.reservations.has_any(reference)

    def _fulfilled(self, reference: str) -> Counter[LevelKey]:
        """Return the units that an order's reservations have shipped, archived or not.

        Any excess over the ledger's sales proves that a parcel has been archived.
        """
        units: Counter[LevelKey] = Counter()
        for reservation in self.reservations.by_order.get(reference, {}).values():
            for line in reservation.fulfilled:
                units[line.sku, line.location or ""] += line.quantity
        return units


async def _has_undo(backend: Backend, import_id: str) -> bool:
    return await Senders(backend).has_undo(import_id)


def _metadata_of(entry: LedgerEntry) -> Metadata:
    """Return an entry's metadata as the history has it, so that one function reads both."""
    occurred_us = None if entry.occurred_at is None else time_us_of(entry.occurred_at)
    return Metadata(entry.reason, entry.reference or "", entry.note or "", occurred_us)


def _continues_sale(entry: LedgerEntry, movement: BookedOperation) -> bool:
    """Return whether an entry is a further line of a sale. Partitions can have equal seqs."""
    if entry.kind not in SALE_ENTRY_KINDS or movement.kind != "sale":
        return False
    return entry.seq == movement.seq and time_us_of(entry.at) == movement.time_us


def _sales_and_reversals(command: PastCommand, sender: CommandOrigin) -> Iterable[BookedOperation]:
    """Yield a movement for each operation of a command that sells or reverses goods."""
    for effect, restores in command.effects_with_restoring():
        # A reversal without lines only restates the totals of a restored command.
        is_reversal = effect.reverses and effect.lines
        if not is_reversal and not effect.is_sale:
            continue
        movement = _movement(
            command.seq, command.time_us, effect.about, sender, is_sale=effect.is_sale
        )
        for line in effect.lines:
            movement.deltas[line.sku, line.location] += line.delta
        if (totals := effect.reversed_so_far) is not None:
            movement.totals = Counter(totals)
        movement.target = effect.reverses
        movement.restores = restores
        yield movement


def _movement(
    seq: int, time_us: int, about: Metadata, sender: CommandOrigin, *, is_sale: bool
) -> BookedOperation:
    """Classify an operation, and return its movement without any lines yet.

    The kind matters if a file lists the order as sold: undone units are sold again, cancelled ones
    cause a question, and returned ones stay back.
    """
    mark = sender.mark_of(about, is_sale=is_sale)
    kind: MovementKind
    if is_sale:
        kind = "sale"
    elif sender.is_undoing(about):
        kind = "undo"
    elif mark.import_id and about.reason in (CORRECTION, CANCELLED):
        kind = "cancellation"
    else:
        kind = "return"
    return BookedOperation(
        seq,
        time_us,
        kind,
        about.reference,
        about.occurred_at_us,
        mark.import_id,
        mark.is_amendment,
        mark.day,
        mark.dated_text,
        is_signed=sender.has_signed(about.note),
        unlisted=mark.unlisted,
        has_left=is_sale and (mark.document.stage == LEFT or says_shipped(mark.day)),
        is_put_back=kind == "cancellation" and about.reason == CANCELLED,
        is_correction=not is_sale and about.reason in ("", CORRECTION),
    )
