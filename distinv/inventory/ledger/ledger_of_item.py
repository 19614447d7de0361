"""Finding the commands that moved one SKU, with a bounded cost for each page.

Chains lead backward, so the walk to the start of a page can exceed the page's budget. The server
then keeps the walk, and continues it for the next page. That request may reach another server, so
the page also scans a part of the ledger. Its cursor therefore always advances.

Some programs read only one page. Each phase of a page therefore also continues until it has covered
commands with `Limits.page_scan_rows` lines in all.
"""

from collections.abc import Iterator
from typing import TypeAlias

import msgspec

from distinv.config import Limits
from distinv.inventory.ledger.ledger_lines import Excerpt, count_lines
from distinv.inventory.ledger.ledger_walk import Walk
from distinv.inventory.protocol.history import DEFAULT_REASONS, KIND_NAMES
from distinv.inventory.protocol.queries import LedgerQuery
from distinv.inventory.protocol.query_results import LedgerRow
from distinv.inventory.state.tables import Tables

Entries: TypeAlias = list[tuple[int, LedgerRow]]
"""Entries of one command, each with its index among all entries of that command."""

BLOCK_LINES = 6
"""Cost of decompressing a block, expressed as the equivalent number of scanned lines."""
_FIRST_PAGE_BUDGETS = 2
_SCAN_SHARE = 4
"""A page whose walk is too long gets its budget divided by this for scanning."""

_encode = msgspec.msgpack.Encoder().encode


class ItemHistory:
    """The history of a SKU, for the duration of one request."""

    def __init__(self, tables: Tables, query: LedgerQuery, limits: Limits) -> None:
        assert query.sku is not None
        self._database = tables.database
        self._ledger = tables.ledger
        self._query = query
        self._sku = query.sku
        self._key = (query.sku,) if query.location is None else (query.sku, query.location)
        self._budget = _budget_of(query, limits)
        self._cost_limit = self._ledger.read_cost + self._budget
        self._phase_lines = limits.page_scan_rows
        self._lines_left = self._phase_lines
        self._begun = None if query.after is None else query.after[0]
        self._excerpts: dict[int, Excerpt] = {}
        """The commands that the walk has visited for this page, which need no second read."""
        # The walk leaves the cache, so that an error cannot leave half of a step there.
        self._walk = self._ledger.walks.pop(self._key)
        if query.after is None:
            self._walk = None

    @property
    def is_spent(self) -> bool:
        return self._lines_left <= 0 and self._ledger.read_cost >= self._cost_limit

    def commands(self, first: int, last: int) -> Iterator[tuple[int, Entries]]:
        """Yield the seq and entries of each command that may match, in the query's order."""
        if first > last:
            return iter(())
        if self._query.newest_first:
            return self._newest_first(first, last)
        return self._oldest_first(first, last)

    def keep_for_next_page(self) -> None:
        if self._walk is not None:
            self._ledger.walks.put(self._key, self._walk, self._walk.size_bytes)

    def _oldest_first(self, first: int, last: int) -> Iterator[tuple[int, Entries]]:
        while first <= last:  # A kept walk lacks the latest commands, which need a second one.
            if self._walk is None or self._walk.last < first:
                self._walk = self._new_walk(last)
            walk = self._walk
            # The oldest command is found last, so the walk must pass the whole range before
            # anything is listed. Getting down to `last` and on to `first` are separate phases.
            if not (self._reach(walk, last + 1) and self._reach(walk, first)):
                yield from self._scan(first, last)
                return
            self._begin_filling(self._budget // 2)
            for seq in reversed(walk.found(first, last)):
                yield seq, self._entries_at(seq)
            first = walk.last + 1

    def _newest_first(self, first: int, last: int) -> Iterator[tuple[int, Entries]]:
        # A kept walk has not collected the commands after its own `last`.
        if self._walk is None or self._walk.last < last:
            self._walk = self._new_walk(last)
        walk = self._walk
        if not self._reach(walk, last + 1):
            yield from self._scan(first, last)
            return
        self._begin_filling(self._budget // 2)
        for seq in walk.found(first, last):
            yield seq, self._entries_at(seq)
        while (seq := walk.next_seq) >= first:
            yield seq, _entries_of(self._step(walk))

    def _scan(self, first: int, last: int) -> Iterator[tuple[int, Entries]]:
        self._begin_filling(self._budget // _SCAN_SHARE)
        encoded = _encode(self._sku)
        rows = self._ledger.reader.rows(first, last, newest_first=self._query.newest_first)
        for seq, _, _, body in rows:
            self._cost_limit -= 1
            if encoded in body:  # This may be any text, so it only rules out the other rows.
                yield seq, self._entries_at(seq)
            else:
                self._cover(seq, count_lines(seq, body))
                yield seq, []

    def _begin_filling(self, cost: int) -> None:
        """Begin the phase that fills the page, and allow it at least this cost."""
        self._lines_left = self._phase_lines
        self._cost_limit = max(self._cost_limit, self._ledger.read_cost + cost)

    def _entries_at(self, seq: int) -> Entries:
        return _entries_of(self._excerpt(seq))

    def _excerpt(self, seq: int) -> Excerpt | None:
        excerpt = self._excerpts.get(seq) or self._ledger.lines.excerpt(seq, self._sku)
        if excerpt is not None:
            self._cover(seq, excerpt.row_lines)
        return excerpt

    def _cover(self, seq: int, lines: int) -> None:
        if seq != self._begun:  # The previous page has counted that command.
            self._lines_left -= 1 + lines

    # --- walking ------------------------------------------------------------------------------

    def _new_walk(self, last: int) -> Walk:
        levels = self._database.levels.scan(self._key, self._key)
        heads = [(location, chain) for _, location, *_, chain in levels]
        return Walk(last, heads, self._database.state.salvage.seq)

    def _reach(self, walk: Walk, seq: int) -> bool:
        """Visit all commands from `seq` on. Return False if the budget does not suffice."""
        self._lines_left = self._phase_lines
        reader = self._ledger.reader
        while walk.unstarted or walk.next_seq >= seq:
            if self.is_spent:
                return False
            blocks_before = reader.blocks_read
            if walk.unstarted:
                self._start_level(walk)
            else:
                self._step(walk)
            self._lines_left -= (reader.blocks_read - blocks_before) * BLOCK_LINES
        return True

    def _start_level(self, walk: Walk) -> None:
        cost_before = self._ledger.index_cost
        location, latest = walk.unstarted.pop()
        walk.follow(location, self._start_of(location, latest, walk.last))
        self._lines_left -= self._ledger.index_cost - cost_before

    def _start_of(self, location: str, latest: int, last: int) -> int:
        """Return a movement of a level that leads quickly to all those up to `last`."""
        if latest <= last:
            return latest
        # The level has moved after `last`. To skip those movements, start at `last` if that command
        # moved the level, or else at a sample soon after it.
        if self._ledger.has_changed(self._sku, location, last, moved=True):
            return last
        return self._ledger.sample_after(self._sku, location, last, latest, moved=True) or latest

    def _step(self, walk: Walk) -> Excerpt | None:
        excerpt = self._excerpt(walk.next_seq)
        if excerpt is None:
            earlier = self._ledger.reader.last_record(walk.next_seq - 1)
            walk.skip_missing(0 if earlier is None else earlier.seq)
        else:
            walk.visit(excerpt)
            self._excerpts[excerpt.seq] = excerpt
        return excerpt


def _budget_of(query: LedgerQuery, limits: Limits) -> int:
    """Return the cost that a page may have.

    Some callers, including released clients, read only the first page and rely on its being full.
    It therefore gets more.
    """
    if query.after is not None:
        return limits.page_scan_rows
    return limits.page_scan_rows * _FIRST_PAGE_BUDGETS


def _entries_of(excerpt: Excerpt | None) -> Entries:
    """Return an excerpt's share of the `ledger_rows` of its command."""
    entries: Entries = []
    if excerpt is None:
        return entries
    for found in excerpt.lines:
        if not found.is_movement:
            continue
        about = excerpt.about(found)
        row = LedgerRow(
            excerpt.seq,
            excerpt.time_us,
            found.line.sku,
            found.line.location,
            found.line.delta,
            found.line.on_hand,
            KIND_NAMES[found.kind],
            about.reason or DEFAULT_REASONS[found.kind],
            about.reference,
            excerpt.actor,
            about.note,
            about.occurred_at_us,
        )
        entries.append((found.number, row))
    return entries
