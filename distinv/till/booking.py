"""Books the difference between one receipt and its trace in the inventory.

Invariants:

1. A receipt's booked and claimed units never exceed its lines. All commands that would add units to
   the same trace share a key, so at most one takes effect, even if it arrives after its sender has
   died. Fulfilling a claim adds nothing, and so needs no key.
2. Units are added only to a trace that is known to be complete. An expired key, an archive or a new
   inventory never makes a receipt look unbooked.
3. A movement has the time of its receipt. It is not sent while the servers would ignore that time
   and a later count is known.
4. A rejected command is not sent again until its situation has changed. If the cause cannot be
   read, the next day or process counts as a change.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from attrs import evolve
from msgspec.structs import replace

from distinv.api import calls
from distinv.api.arguments import time_us_of
from distinv.config import SECOND
from distinv.errors import (
    AlreadyExists,
    IdempotencyKeyReused,
    PermissionDenied,
    QuantityExceeded,
    Refused,
    ReservationClosed,
    TooManyKeys,
    Unavailable,
)
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import Receipt, datetime_of
from distinv.till import situation as steps
from distinv.till.context import LOGGER, Context
from distinv.till.continuity import last_mark
from distinv.till.records import Entry, Mark, Movement, State, Trace, Wait
from distinv.till.shelf import Age, Shelf, read_shelf
from distinv.till.situation import WAIT_FOR_TIME, Situation, Step
from distinv.till.traces import Reading, claim_of, may_be_archived, read_original, read_trace

RETRY_US = 3_600 * SECOND
"""An equal receipt that comes later than this may be a second sale with a reused number."""
_REJECTIONS_MAX = 3
"""The attempts of one visit, while other clients keep changing the situation."""

_DECIDE = "If these lines are missing, call `book_anyway`, and otherwise `dismiss`."
_MAY_BE_ARCHIVED = f"The receipt may have been booked and archived. Search the archive. {_DECIDE}"
_MAY_BE_REFLECTED = f"The inventory was replaced, and its stock may reflect the receipt. {_DECIDE}"
_PREDATES_LEDGER = f"The ledger begins after the receipt, so the stock may reflect it. {_DECIDE}"
_NUMBER_REUSED = Wait(
    "person",
    "The inventory has other goods under this receipt's number. Dismiss the receipt, and enter it "
    "with a new number.",
)


class Booking:
    """One visit to a receipt."""

    def __init__(self, context: Context, entry: Entry, *, knows_all_commands: bool) -> None:
        self._context = context
        self._reference = context.reference(entry.number)
        self._knows_all_commands = knows_all_commands
        """Whether this process has recorded the receipt and the outcome of all its commands."""
        self._is_denied = False
        self.entry = entry
        self.has_sent = False
        """Whether a command has taken effect, or may still do so."""
        self.is_saved = False
        self._update(time_us=self.time_us)

    @property
    def time_us(self) -> int:
        return self._context.clock.time_of(self.entry)

    @property
    def age_us(self) -> int:
        return self._context.clock.now_us() - self.time_us

    async def situation(self, shelf: Shelf) -> Situation:
        entry = self.entry
        original = None
        if entry.sale.original is not None and not entry.progress.ignores_original:
            original = await read_original(self._context, entry)
        age = Age.of(self.age_us)
        return Situation(entry, self._context.location, self.time_us, age, shelf, original)

    # --- shortcuts, which take one command and return whether it was accepted -------------------

    async def try_whole(self) -> bool:
        """Book a receipt that has no trace, and none of whose items has just been counted."""
        sale = self.entry.sale
        units = Counter(sale.lines)
        location = self._context.location
        if Age.of(self.age_us) is Age.DELAYED:
            return not sale.is_return and await self._try_last(steps.claim(units, location))
        if not sale.is_return:
            return await self._try_last(steps.purchase(units, location))
        if sale.original is None:
            return await self._try_last(steps.receive(units, location))
        for seq, sold in (await read_original(self._context, self.entry)).items():
            if seq and units <= sold:
                return await self._try_last(steps.reverse(units, location, seq))
        return False

    async def try_claim(self, situation: Situation) -> bool:
        """Fulfill a claim that has all missing units. This fails if the claim has changed."""
        for step in situation.steps():
            if not step.adds_units and step.units == self.entry.missing:
                return await self._try_last(step)
        return False

    async def _try_last(self, step: Step) -> bool:
        try:
            receipt = await self._send(step)
        except Refused:
            return False
        trace = self.entry.progress.trace
        if receipt.reservations:
            claim = claim_of(receipt.reservations[-1])
            others = [each for each in trace.claims if each.id != claim.id]
            trace = replace(trace, claims=(*others, claim))
        else:
            trace = Trace((Movement(receipt.seq, dict(step.units)),))
        self._adopt(trace, receipt.seq)
        mark = Mark(receipt.seq, time_us=time_us_of(receipt.at), reference=self._reference)
        await self._save(WAIT_FOR_TIME if self.entry.missing else None, mark)
        return True

    # --- the general case ---------------------------------------------------------------------

    async def read(self) -> Reading:
        """Bring the entry's trace up to date."""
        reading = await read_trace(self._context, self.entry)
        self._adopt_booked_time(reading)
        self._update(doubt=self.entry.progress.doubt or await self._doubt(reading))
        self._adopt(reading.trace, reading.ledger.seq)
        return reading

    async def _doubt(self, reading: Reading) -> str:
        if self._knows_all_commands and not reading.has_lost_claim:
            return ""
        position = self._context.journal.position
        if self.entry.inventory != position.inventory:
            return _MAY_BE_REFLECTED
        # A journal that was copied before its first contact knows of no earlier inventory.
        if not self.entry.checked_seq and self.time_us < position.began_us - GRACE_US:
            return _PREDATES_LEDGER
        if await may_be_archived(self._context, self.entry, reading):
            return _MAY_BE_ARCHIVED
        return ""

    def _adopt_booked_time(self, reading: Reading) -> None:
        note = self.entry.sale.note
        for booked in reading.ledger.entries:
            if booked.note == note and booked.occurred_at is not None:
                time_us = time_us_of(booked.occurred_at)
                if self.time_us - time_us > RETRY_US:
                    warn_of_late_retry(self._reference)
                self._update(time_us=time_us)
                return

    def forget_refusal(self) -> None:
        """Allow another attempt after a rejection whose cause, such as a limit, cannot be read."""
        rejection = self.entry.progress.rejection
        if rejection is not None and rejection.waits_for == "person":
            self._update(rejection=None)

    async def settle(self, reading: Reading | None = None) -> None:
        """Book all that can be booked, and record what the rest waits for."""
        wait = await self._take_steps(reading or await self.read())
        if self._is_denied:  # A denial costs no log entry, and the next credential may differ.
            self._update(rejection=None)
        await self._save(wait, await last_mark(self._context.backend))

    async def _take_steps(self, reading: Reading) -> Wait | None:
        rejections = 0
        while self.entry.missing and not self.entry.progress.is_dismissed:
            if reading.has_other_sale or reading.trace.claimed - self.entry.missing:
                return _NUMBER_REUSED
            situation = await self.situation(await read_shelf(self._context, self.entry.missing))
            is_stuck = self._was_rejected(situation) or not situation.steps()
            if is_stuck or rejections == _REJECTIONS_MAX:
                return self._wait(situation, is_final=is_stuck)
            if not self._context.clock.is_current:
                await self._context.clock.measure()
            elif not await self._take_step(situation):
                rejections += 1
            reading = await self.read()
        if not reading.has_other_sale:
            await self._release_claims()
        return None

    async def _take_step(self, situation: Situation) -> bool:
        for step in situation.steps():
            try:
                await self._send_what_fits(step)
            except TooManyKeys:
                raise  # This concerns all receipts, and passes without a visible change.
            except Refused as error:
                self._is_denied |= isinstance(error, PermissionDenied)
                wait = Wait("person", f"The servers refuse the receipt: {error}")
                if isinstance(error, QuantityExceeded | AlreadyExists):
                    wait = situation.wait()
                self._update(rejection=replace(wait, situation=situation.fingerprint()))
            else:
                return True
        return False

    def _was_rejected(self, situation: Situation) -> bool:
        rejection = self.entry.progress.rejection
        return rejection is not None and rejection.situation == situation.fingerprint()

    def _wait(self, situation: Situation, *, is_final: bool) -> Wait:
        progress = self.entry.progress
        if progress.doubt and self.entry.missing - progress.trace.claimed:
            wait = Wait("person", progress.doubt)
        elif progress.rejection is not None and situation.steps():
            wait = progress.rejection
        else:
            wait = situation.wait()
        return replace(wait, situation=situation.fingerprint() if is_final else "")

    async def _release_claims(self) -> None:
        claims = [claim for claim in self.entry.progress.trace.claims if claim.open]
        for claim in claims:
            with suppress(ReservationClosed):
                await self._send(steps.release(claim))
        if claims:
            await self.read()

    # --- commands and progress ----------------------------------------------------------------

    async def _send_what_fits(self, step: Step) -> None:
        """Send a step. Only a rejection tells how much of a sale is left to return."""
        try:
            await self._send(step)
        except QuantityExceeded as error:
            excess = Counter(
                {each.sku: each.requested - each.available for each in error.shortages}
            )
            if not step.units - excess:
                raise
            await self._send(evolve(step, units=step.units - excess))

    async def _send(self, step: Step) -> Receipt:
        context = self._context
        context.journal.file.check_open()
        key = self.entry.progress.trace.next_key(self._reference) if step.adds_units else None
        command = calls.execute(
            [step.build(step.units)],
            reference=self._reference,
            note=self.entry.sale.note,
            occurred_at=datetime_of(self.time_us),
            idempotency_key=key,
        )
        had_sent = self.has_sent
        self.has_sent = True
        sent_us = context.clock.local_us()
        try:
            receipt = await context.backend.send(command, None)
        except (Refused, Unavailable):
            self.has_sent = had_sent
            raise
        if receipt.replayed:
            self.has_sent = had_sent
            raise IdempotencyKeyReused("An earlier command has booked it without a ledger entry.")
        context.clock.observe(sent_us, time_us_of(receipt.at))
        return receipt

    def _update(self, **changes: object) -> None:
        self.entry = replace(self.entry, progress=replace(self.entry.progress, **changes))

    def _adopt(self, trace: Trace, seq: int) -> None:
        self._update(trace=trace)
        inventory = self._context.journal.position.inventory
        self.entry = replace(self.entry, inventory=inventory, checked_seq=seq)

    async def _save(self, wait: Wait | None, mark: Mark) -> None:
        context = self._context
        if wait is None:
            self._update(rejection=None, doubt="")
        else:
            self._log(wait)
        self._update(wait=wait)
        self.entry = replace(self.entry, state=State.CLOSED if wait is None else State.WAITING)
        context.backend.set_bookmark(context.name, mark.seq)
        stamp = context.clock.stamp()
        self.is_saved = await context.on_disk(context.journal.save, self.entry, mark, stamp)

    def _log(self, wait: Wait) -> None:
        before = self.entry.progress.wait
        if before is None or before.reason != wait.reason:
            log = LOGGER.info if wait.waits_for == "time" else LOGGER.warning
            log("the receipt %r waits: %s", self._reference, wait.reason)


def warn_of_late_retry(reference: str) -> None:
    LOGGER.warning(
        "the receipt %r was entered again over an hour later, and counts only once; if this is a "
        "new sale, enter it with a number that this till has never used",
        reference,
    )
