"""Find the deliveries and adjustments of a file in the ledger."""

from collections import Counter
from collections.abc import Awaitable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from math import ceil

from attrs import Factory, define

from distinv._util.messages import Message
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.latest import BriefEntry, brief_entries_since, full_entries, latest_entries
from distinv.api.history.reading import archived_to, is_archived
from distinv.files.booking.counts.moved import own_time_us, span_of
from distinv.files.booking.documents.attempts import (
    Attempt,
    attempts_of,
    sent_batches,
    with_expired,
)
from distinv.files.booking.documents.corrected import FRESH_US, ComparedFile, ask_if_corrected
from distinv.files.booking.documents.document import Document, Moment, earliest_us, moment_of
from distinv.files.booking.documents.plan import Plan, Shelf, split
from distinv.files.booking.documents.rules import (
    RECENT_US,
    REPEATED_FILE,
    Numbers,
    Rules,
    skip_or_book,
)
from distinv.files.booking.documents.screening import Screen
from distinv.files.booking.history.booked_rows import (
    BookedRow,
    entries_of,
    rows_in,
    with_parts,
)
from distinv.files.booking.history.marks import UNNUMBERED, imported_kind, read_mark, recorded_name
from distinv.files.booking.report.rejected_lines import import_completed_by
from distinv.files.booking.stock.preview import sum_by_level
from distinv.files.booking.stock.rights import has_right
from distinv.files.formats.date_spellings import read_time
from distinv.files.questions import asking
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.files.words import scope_of, words_for
from distinv.inventory.protocol.kits import Kits
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import LedgerEntry, Receipt, datetime_of

_SAMPLED_ITEMS = 4
_SAMPLED_ENTRIES = 100
"""Numbered notes, and those of release 1.1, are looked for among these entries of a few items."""


@define(kw_only=True)
class _Leads:
    """The places in the ledger that may have a file's documents."""

    numbers: set[str]
    since_us: int
    """The start of the search for unnumbered notes."""
    seqs: set[int] = Factory(set)
    """The batches of release 1.1, which gave unnumbered rows no reference."""
    near: dict[int, int] = Factory(dict)
    """The time of each batch, by seq, in which the file may correct a note of another number."""


class Deliveries:
    """The documents of a file of the kind "receive" or "adjust"."""

    def __init__(
        self,
        backend: Backend,
        table: Table,
        rows: Iterable[ImportRow],
        zero_rows: Iterable[ImportRow],
        reference: str,
        kits: Kits,
    ) -> None:
        """`reference` is that of the rows that state none. This reads all rows, and so blocks."""
        self._backend = backend
        self._table = table
        self._kits = kits
        self._now_us = backend.clock_us()
        self._documents = split(self._with_keys(rows, reference))
        self.document_count = len(self._documents)
        keys = {(new.number, new.day) for new in self._documents}
        zeros = split(self._with_keys(zero_rows, reference))
        self._emptied = [new for new in zeros if (new.number, new.day) not in keys]
        """The documents whose quantities are all 0. They book nothing, but may be corrections."""
        self._all_documents = self._documents + self._emptied
        levels = [level for new in self._all_documents for (level, _), _ in new.rows]
        self._skus = list({sku: None for sku, _ in levels})
        self._locations = {location for _, location in levels}
        self.replaced: Sequence[BookedRow] = ()
        """The rows of the import that the file replaces, oldest first. Set them before `choose`."""
        self._part_of = import_completed_by(table)
        self.booked: list[BookedRow] = []

    def _with_keys(
        self, rows: Iterable[ImportRow], reference: str
    ) -> Iterator[tuple[str, Moment, ImportRow]]:
        for row in rows:
            written = row.day or self._table.dates.spans.day_of(row.line)
            moment = moment_of(written, own_time_us(self._table, row))
            if moment.clock:  # Only the day identifies a delivery.
                moment = Moment(moment.day)
            number = row.about.reference or reference
            yield "" if number == UNNUMBERED else number, moment, row

    def as_new(self) -> Plan:
        """Return the plan that books all rows."""
        plan = Plan(self._table.options.source_name)
        plan.add_new(self._documents)
        return plan

    def keep_spans(self, plan: Plan) -> None:
        """Give each corrected document the span of its original, unless it states another day."""
        by_day = {row.mark.document.key: row for row in self.replaced}
        by_key = {(row.entry.reference, row.mark.document.key): row for row in self.replaced}
        for new in self._documents:
            day = new.day
            if not day and len(by_day) == 1:
                (day,) = by_day
            undated = by_key.get((new.number, "")) or by_day.get("")
            if original := by_key.get((new.number, day)) or by_day.get(day):
                plan.keep_span(new, original)
            elif undated and self._covers(new, undated):
                plan.keep_span(new, undated)

    def _covers(self, new: Document, original: BookedRow) -> bool:
        """Return whether a document's date allows the whole span of a booked row."""
        _, row = new.rows[0]
        own = span_of(self._table, row)
        since_us = original.mark.document.since_us
        start_us = original.moved_us if since_us is None else since_us
        return own.is_of_a_day and own.start_us <= start_us and original.moved_us <= own.end_us

    async def choose(
        self, attempts: Sequence[Attempt], lines_by_batch: Sequence[Collection[int]], is_whole: bool
    ) -> tuple[Attempt, Plan]:
        """Choose between resuming the last attempt and starting the next. Raises AnswerNeeded.

        `lines_by_batch` has the valid lines of each batch.
        """
        backend = self._backend
        samples = await self._samples()
        first = await with_expired(backend, attempts[0], samples, self._skus)
        if first.expired:
            digest = first.import_id.partition("~")[0]
            attempts = await attempts_of(backend, digest, self._table.kind, [first])
        *begun, fresh = attempts

        def compare(chosen: Attempt) -> Awaitable[Plan]:
            return backend.run_blocking(partial(self._compare, attempts, chosen, is_whole=is_whole))

        if not begun:
            await self._load(samples, attempts)
            plan = await compare(fresh)
            await self._ask_about_archived(plan)
            return fresh, plan
        last = begun[-1]
        batches = dict(enumerate(lines_by_batch, 1))
        # The keys come first, so that the ledger has all rows of the batches that count as sent.
        sent = await sent_batches(backend, last.import_id, batches)
        await self._load(samples, attempts)
        own = [row for row in self.booked if row.mark.import_id == last.import_id]
        is_hidden = bool(last.expired) or self._lacks_rows(own, sent.values())
        retry = self.as_new()
        unsent: set[int] = set()
        for number, lines in batches.items():
            if number in last.expired:
                retry.leave_out(lines)
            elif not sent.get(number):
                unsent.update(lines)
        if unsent:
            plan = retry if is_hidden else await compare(last)
            if not unsent.issubset(plan.booked_lines()):
                plan.resume(self._documents, own)
                return last, plan
        if is_hidden:
            return (fresh, self.as_new()) if self._is_further_goods(last) else (last, retry)
        is_elsewhere = bool(own) and self._locations.isdisjoint(row.entry.location for row in own)
        if is_elsewhere and last.is_recent(self._now_us) and not self._table.options.replaces:
            return last, retry  # The keys of the batches reject it.
        return fresh, await compare(fresh)

    async def plan_for_id(
        self, attempt: Attempt, rows_by_batch: Sequence[Sequence[ImportRow]]
    ) -> Plan:
        """Return the plan for a file with an id, which only its own earlier run can have booked.

        Raises AnswerNeeded.
        """
        backend = self._backend
        plan = await backend.run_blocking(self.as_new)
        if not self._skus:
            return plan
        first = self._skus[0]
        samples = await latest_entries(backend.cluster_of(first), 0, _SAMPLED_ENTRIES, sku=first)
        batches = dict(enumerate(rows_by_batch, 1))
        last = attempt
        if not await sent_batches(backend, attempt.import_id, [1]):
            last = await with_expired(backend, attempt, samples, self._skus)
        if last.expired:
            # Once its keys had expired, release 1.1 let a job use an id for another file.
            for number, changes in last.expired.items():
                if not _has_changes(batches.get(number, ()), changes):
                    return plan
            if batches.keys() <= last.expired.keys() and self._is_further_goods(last):
                return plan
            plan.leave_out([row.line for number in last.expired for row in batches.get(number, ())])
        if last.begun_us is not None:
            rows = await rows_in(backend, samples)
            own = [row for row in rows if row.mark.import_id == last.import_id]
            plan.resume(self._documents, own)
        return plan

    async def _ask_about_archived(self, plan: Plan) -> None:
        """Ask about the documents that seem new, but whose day lies in the archived history."""
        days = {new.day: day for new in self._documents if (day := read_time(new.day))}
        archived = set()
        for cluster in dict.fromkeys(map(self._backend.cluster_of, self._skus)):
            if not days or not await archived_to(cluster):
                continue
            for name in sorted(days):
                if not await is_archived(cluster, days[name].period().start_us):
                    break
                archived.add(name)
        options = self._table.options
        questions = []
        for new in self._documents:
            lines = [row.line for _, row in new.rows]
            if new.day not in archived or plan.rest_of(lines[0]) is not None:
                continue
            given = (options.documents or {}).get(new.name) or options.answer_for_all
            if given == "skip":
                plan.leave_out(lines)
            elif given != "book":
                text = Message(
                    "the rows of {name!r} may have been booked in the archived history",
                    name=new.name,
                )
                questions.append(skip_or_book(REPEATED_FILE, new.name, text))
        if questions:
            raise asking(*questions)

    def levels_of(self, import_id: str) -> set[LevelKey]:
        """Return the levels that an import has booked. Call `choose` first."""
        return {row.level for row in self.booked if row.mark.import_id == import_id}

    def _lacks_rows(self, own: Sequence[BookedRow], receipts: Iterable[Receipt | None]) -> bool:
        """Return whether some batches are from release 1.1, archived, reversed, or too old."""
        moved = [receipt for receipt in receipts if receipt is None or receipt.levels]
        marked = [row for row in own if row.mark.document.version]
        if not any(row.units for row in marked):
            return bool(moved)
        if self._backend.is_partitioned:  # Each partition has its own seqs.
            return len(marked) < len(own)
        seqs = {row.entry.seq for row in marked}
        return any(receipt is None or receipt.seq not in seqs for receipt in moved)

    def _is_further_goods(self, last: Attempt) -> bool:
        """Ask about a finished import of the same file, of which only the keys are known."""
        assert last.begun_us is not None
        if last.is_recent(self._now_us):
            return False
        options = self._table.options
        if given := (options.documents or {}).get("file") or options.answer_for_all:
            return given == "book"
        text = Message(
            "these rows resemble those that import {import_id} booked on {day}",
            import_id=last.import_id,
            day=f"{datetime_of(last.begun_us).astimezone():%F}",
        )
        raise asking(skip_or_book(REPEATED_FILE, "file", text))

    async def _load(self, samples: Iterable[LedgerEntry], attempts: Sequence[Attempt]) -> None:
        """Fill `booked` with the rows that the file may repeat or correct."""
        backend = self._backend
        leads = self._leads_in(samples, {attempt.import_id for attempt in attempts})
        by_seq = [{"since": seq, "until": seq} for seq in sorted(leads.seqs)]
        entries = await entries_of(backend, [*_by_reference(leads.numbers), *by_seq])
        screen = self._screen_for(entries, attempts)
        if not backend.is_partitioned:  # Each partition has its own seqs.
            numbers = await screen.numbers_in(backend, leads.near, entries)
            entries += await entries_of(backend, _by_reference(numbers - leads.numbers))
        unnumbered: list[BriefEntry] = []
        for cluster in dict.fromkeys(map(backend.cluster_of, self._skus)):
            unnumbered += await brief_entries_since(cluster, leads.since_us, reference=UNNUMBERED)
        entries += await screen.entries_in(backend, unnumbered)
        rows = with_parts(await rows_in(backend, list(dict.fromkeys(entries))), self._kits)
        source = self._table.options.source_name
        self.booked = [row for row in rows if row.mark.document.source == source]

    def _leads_in(self, samples: Iterable[LedgerEntry], own_ids: Collection[str]) -> _Leads:
        """Work out from the file and the sampled entries where to search the ledger."""
        unnumbered = [new for new in self._all_documents if not new.number]
        versions = {new.version for new in unnumbered}
        days = {new.day for new in self._all_documents if new.day}
        leads = _Leads(
            numbers={new.number for new in self._all_documents if new.number},
            since_us=min(self._now_us - RECENT_US, earliest_us(unnumbered) or self._now_us),
        )
        for entry in samples:
            mark = read_mark(entry.note or "")
            booked_us = time_us_of(entry.at)
            is_own = bool(versions) and mark.import_id in own_ids
            # An equal note counts at any age, and so does an import of the same file.
            if mark.document.version in versions or (is_own and entry.location in self._locations):
                leads.since_us = min(leads.since_us, booked_us)
            if not mark.import_id or booked_us < leads.since_us:
                continue
            if not entry.reference:
                leads.seqs.add(entry.seq)
            elif unnumbered and entry.reference != UNNUMBERED:  # A note may have lost its number.
                leads.numbers.add(entry.reference)
            is_searched = entry.reference in leads.numbers or entry.reference == UNNUMBERED
            has_other_notes = not is_searched or mark.document.file.documents != 1
            is_near = mark.document.key in days or booked_us >= self._now_us - FRESH_US
            if has_other_notes and is_near:
                leads.near[entry.seq] = booked_us
        return leads

    def _screen_for(self, found: Iterable[LedgerEntry], attempts: Iterable[Attempt]) -> Screen:
        origins = [read_mark(entry.note or "").document.origin for entry in found]
        return Screen(
            kind=self._table.kind,
            documents=self._all_documents,
            locations=self._locations,
            kits=self._kits,
            fresh_us=self._now_us - FRESH_US,
            import_ids={self._part_of, *origins, *[attempt.import_id for attempt in attempts]},
        )

    async def _samples(self) -> list[LedgerEntry]:
        """Return the latest entries of this kind for a few of the file's items."""
        if not self._skus:
            return []
        first, *others = self._skus[:: ceil(len(self._skus) / _SAMPLED_ITEMS)]
        # An equal file of any age has the first item too.
        search = partial(latest_entries, self._backend.cluster_of(first), 0, sku=first)
        entries = await search(_SAMPLED_ENTRIES)
        if len(entries) == _SAMPLED_ENTRIES and not all(new.number for new in self._documents):
            entries += await search(reference=UNNUMBERED, until=entries[-1].seq)
        for recent in await self._backend.run_each(self._recent_entries, others):
            entries += recent
        sampled = Counter(entry.sku for entry in entries)
        busy = [sku for sku, count in sampled.items() if count >= _SAMPLED_ENTRIES]
        if busy:  # A note with a wrong number keeps its items, so one of them is enough.
            entries += await self._fresh_entries(busy[0])
        kind = self._table.kind
        return [entry for entry in entries if imported_kind(entry.kind, entry.delta) == kind]

    async def _recent_entries(self, backend: Backend, sku: str) -> list[LedgerEntry]:
        since_us = self._now_us - RECENT_US
        return await latest_entries(backend.cluster_of(sku), since_us, _SAMPLED_ENTRIES, sku=sku)

    async def _fresh_entries(self, sku: str) -> list[LedgerEntry]:
        """Return the entries that the file may correct, however many sales have followed them."""
        cluster = self._backend.cluster_of(sku)
        rows = await brief_entries_since(cluster, self._now_us - FRESH_US, sku=sku)
        kind = self._table.kind
        return full_entries([row for row in rows if imported_kind(row.kind, row.delta) == kind])

    def _compare(self, attempts: Sequence[Attempt], chosen: Attempt, *, is_whole: bool) -> Plan:
        table = self._table
        shelf = Shelf(chosen.import_id)
        numbers = {new.number for new in self._documents if new.number}
        own_ids = {attempt.import_id for attempt in attempts}
        corrected = {(row.number, row.mark.document.key) for row in self.replaced}
        is_one_correction = self.document_count == 1 and numbers <= {each for each, _ in corrected}
        for row in self.booked:
            entry = row.entry
            number = row.number
            # The correction of a delivery is an adjustment that names the delivery's origin.
            is_correction = table.kind == "receive" and row.mark.document.origin
            if entry.kind != table.kind and not is_correction:
                continue
            # The option `after_undo` settles what an undo has left of this file.
            if row.mark.import_id in (*chosen.undone, table.options.replaces):
                continue
            # A note that takes the place of a replaced one is no repeat of another file.
            is_corrected = is_one_correction or (number, row.mark.document.key) in corrected
            if corrected and is_corrected and row.mark.import_id not in own_ids:
                continue
            if number not in numbers and self._precedes_original(row):
                continue
            if number in numbers or entry.location in self._locations:
                shelf.add(row.mark.import_id, number, Moment(row.mark.document.key), row)
        rules = Rules(
            options=table.options,
            now_us=self._now_us,
            is_sales=False,
            numbers=_numbers_of(table),
            has_order_dates=has_order_dates(table),
            own_ids=own_ids,
            retried=[each.import_id for each in attempts if each.is_recent(self._now_us)],
            part_of=self._part_of,
            may_undo=self._may_undo and is_whole and self.document_count == 1,
        )
        plan = Plan(table.options.source_name)
        plan.compare(self._documents, shelf, rules, is_whole=is_whole)
        is_retry = chosen.begun_us is not None or bool(rules.retried)
        if self._may_correct and not is_retry:
            name = recorded_name(table.options.file_name or "")
            file = ComparedFile(name, self._documents, self._emptied)
            ask_if_corrected(file, shelf, plan, rules, may_undo=self._may_undo)
        return plan

    def _precedes_original(self, row: BookedRow) -> bool:
        """Return whether the replaced note was booked as further goods after this row.

        Its correction is then further goods too, even if it equals last week's standing order.
        """
        if not self.replaced or self.document_count != 1:
            return False
        original = self.replaced[0]
        mark = original.mark.document
        was_one_new_note = mark.file.documents == 1 and not mark.origin
        return was_one_new_note and row.entry.seq < original.entry.seq

    @property
    def _may_correct(self) -> bool:
        """Whether nothing says yet how the file relates to earlier imports."""
        return not self._part_of and self._table.options.replaces is None

    @property
    def _may_undo(self) -> bool:
        """Whether `replaces` is a possible answer."""
        may_count = has_right(self._backend.claims, "count")
        return self._may_correct and may_count and not self._backend.is_partitioned


def _by_reference(numbers: Iterable[str]) -> list[dict[str, str]]:
    return [{"reference": number} for number in sorted(numbers)]


def _has_changes(rows: Iterable[ImportRow], changes: Mapping[LevelKey, int]) -> bool:
    """Return whether a batch makes these changes. A run may have skipped its other rows."""
    return changes.items() <= sum_by_level(rows).items()


def has_order_dates(table: Table) -> bool:
    reading = table.dates.reading
    heading = reading.column.heading if reading else table.heading_for("date")
    if heading is None:
        return False
    return scope_of(heading) == "order" or words_for("fixed_purchase_number").occurs_in(heading)


def _numbers_of(table: Table) -> Numbers:
    heading = table.heading_for("reference") or ""
    if words_for("fixed_note_number").occurs_in(heading):
        return "notes"
    return "orders" if words_for("fixed_purchase_number").occurs_in(heading) else "unclear"
