"""Set aside the booked deliveries that no rule can match with a file.

Every delivery is compared with all of the last two weeks, and hardly ever resembles one. Proving
their senders and building their documents would take longer than the rest of a small import.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cached_property, partial
from itertools import groupby

from attrs import frozen

from distinv.api.backend import Backend
from distinv.api.history.latest import (
    BriefEntry,
    brief_entries_of,
    brief_entries_since,
    full_entries,
)
from distinv.api.history.names import UNDO_REFERENCE
from distinv.files.booking.documents.document import Document, Totals, added_up, total_of
from distinv.files.booking.documents.rules import repeats_half
from distinv.files.booking.history.booked_rows import undone_among
from distinv.files.booking.history.marks import UNNUMBERED, imported_kind, read_mark
from distinv.inventory.protocol.kits import Kits
from distinv.model import LedgerEntry


@frozen(kw_only=True)
class Screen:
    """The facts about a file that decide which booked imports can matter to it."""

    kind: str
    documents: Sequence[Document]
    locations: Collection[str]
    kits: Kits
    fresh_us: int
    """The file may correct any import since this time."""
    import_ids: Collection[str]
    """The imports that matter whatever their rows, such as earlier ones of the same file."""

    async def entries_in(self, backend: Backend, rows: Sequence[BriefEntry]) -> list[LedgerEntry]:
        """Return the reversals, and the whole of each import that may matter."""
        # The entries of an undo are read later, and only if its import matters.
        rows = [row for row in rows if not row.reference.startswith(UNDO_REFERENCE)]
        kept, overlapping = await backend.run_blocking(partial(self._sort, rows))
        # What a reversal or an undo has left of an import may resemble the file.
        if any(row.kind == "reverse" for row in rows):
            kept |= overlapping
        else:
            kept |= await undone_among(backend, overlapping - kept)
        return await backend.run_blocking(partial(_entries_of, rows, kept))

    async def numbers_in(
        self, backend: Backend, times_us: Mapping[int, int], found: Sequence[LedgerEntry]
    ) -> set[str]:
        """Return the numbers of the notes that the file may correct, among batches by their seq.

        Their import has some of the entries that were `found`, or else half of its rows recur.
        """

        async def read(backend: Backend, seqs: range) -> list[BriefEntry]:
            if len(seqs) == 1:  # A seq is found faster than a time.
                return await brief_entries_of(backend, seqs.start)
            rows = await brief_entries_since(backend, times_us[seqs.start], until=seqs[-1])
            return [row for row in rows if row.seq in seqs]

        by_import: defaultdict[str, list[BriefEntry]] = defaultdict(list)
        for rows in await backend.run_each(read, _ranges_of(times_us)):
            for _, alike in groupby(rows, lambda row: row.seq):
                batch = list(alike)
                by_import[read_mark(batch[0].note).import_id] += batch
        known = {read_mark(entry.note or "").import_id for entry in found}
        numbers: set[str] = set()
        for import_id, rows in by_import.items():
            totals = self._totals_of(rows)
            if import_id in known or (totals and repeats_half(self._totals.items(), totals)):
                numbers.update(row.reference for row in rows)
        return numbers - {"", UNNUMBERED}

    @cached_property
    def _totals(self) -> Totals:
        return total_of(self.documents)

    def _sort(self, rows: Sequence[BriefEntry]) -> tuple[set[str], set[str]]:
        """Return the ids of the imports that may matter, and of those with a level of the file."""
        kept = set(self.import_ids)
        replaced = set()
        by_document: defaultdict[tuple[str, str], list[BriefEntry]] = defaultdict(list)
        for note, alike in groupby(rows, lambda row: row.note):
            mark = read_mark(note)
            if mark.document.origin:
                kept |= {mark.import_id, mark.document.origin}
            replaced.add(mark.document.file.replaces)
            by_document[mark.import_id, mark.document.key] += alike
        changes = {change for new in self.documents for change in new.totals.items()}
        slots = {slot for new in self.documents for slot in new.slots}
        quantities = sorted(self._totals.values())
        overlapping = set()
        days = {new.day for new in self.documents if new.day}
        for (import_id, day), booked in by_document.items():
            if import_id in replaced:  # Nothing is left of it.
                continue
            totals = self._totals_of(booked)
            has_kits = any(row.sku in self.kits for row in booked)
            is_overlapping = not slots.isdisjoint(totals)
            may_resemble = is_overlapping and (len(totals) == 1 or repeats_half(changes, totals))
            is_near = day in days or booked[0].time_us >= self.fresh_us
            shares_half = is_overlapping and 2 * len(totals.keys() & slots) >= len(totals)
            may_be_corrected = is_near and (shares_half or sorted(totals.values()) == quantities)
            if has_kits or may_resemble or may_be_corrected:
                kept.add(import_id)
            elif is_overlapping:
                overlapping.add(import_id)
        return kept, overlapping

    def _totals_of(self, rows: Sequence[BriefEntry]) -> Totals:
        return added_up(
            (((row.sku, row.location), ""), row.delta)
            for row in rows
            if imported_kind(row.kind, row.delta) == self.kind and row.location in self.locations
        )


def _ranges_of(seqs: Iterable[int]) -> list[range]:
    """Join consecutive seqs, since a query costs more than the rows of a small note."""
    ranges: list[range] = []
    for seq in sorted(seqs):
        is_next = ranges and ranges[-1].stop == seq
        start = ranges.pop().start if is_next else seq
        ranges.append(range(start, seq + 1))
    return ranges


def _entries_of(rows: Sequence[BriefEntry], import_ids: Collection[str]) -> list[LedgerEntry]:
    kept: list[BriefEntry] = []
    for (kind, note), alike in groupby(rows, lambda row: (row.kind, row.note)):
        if kind == "reverse" or read_mark(note).import_id in import_ids:
            kept += alike
    return full_entries(kept)
