"""A delivery that is entered by hand, and the purchase order or shipment that it settles.

`templates/goods/deliveries.html` has the form's fields.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import ClassVar, Unpack

from attrs import Factory, define

from distinv import calls
from distinv.api.backend import backend_of
from distinv.api.builders.base import CommandOptions
from distinv.api.deliveries import refusal_of
from distinv.api.history.surplus import CountWithSurplus, count_with_surplus
from distinv.errors import DistinvError, IdempotencyKeyReused, Rejected, UnknownLocation
from distinv.files.booking.documents.records import outstanding_of, record_named
from distinv.inventory.protocol.commands import ReceiveAgainst
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import NO_RECORD, Incoming, Receipt
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit
from distinv.web.page.goods.booking import read_booking, with_record
from distinv.web.page.goods.counted_deliveries import ANSWER_FIELD
from distinv.web.page.goods.kits import in_parts
from distinv.web.page.goods.reporting import Booked, Move, Submission, is_confirmed, offer

_LEFT_OUT_NAMED = 30


@define
class Delivery:
    NO_RECORD: ClassVar[str] = "distinv:none"
    """The value of the field `against` for goods that belong to none of the offered records."""

    _visit: Visit
    location: str
    _lines: Mapping[str, int]
    _reference: str | None
    """The number of the delivery note."""
    choice: str
    """The reference of a record, `NO_RECORD`, or "" if nothing is chosen."""
    answer: str
    """Whether `count` included the goods: "yes", "no" or ""."""
    records: list[Incoming] = Factory(list)
    """The open records of the location, and the chosen one."""
    record: Incoming | None = None
    """The chosen record, if it is open."""
    count: CountWithSurplus | None = None

    @classmethod
    def of(
        cls,
        visit: Visit,
        fields: Mapping[str, str],
        location: str,
        lines: Mapping[str, int],
        reference: str | None,
    ) -> Delivery:
        choice = fields.get("against", "")
        return cls(visit, location, lines, reference, choice, fields.get(ANSWER_FIELD, ""))

    # --- reading ----------------------------------------------------------------------------------

    async def look_up_if_possible(self) -> None:
        """Read the records for display. In an outage, the form keeps its choice without them."""
        if self._visit.stock.is_current:
            with suppress(DistinvError):
                await self._look_up(READ_TIMEOUT_S)

    async def _look_up(self, timeout: float | None) -> None:
        client = self._visit.client
        if self._visit.is_partitioned:
            return
        with suppress(UnknownLocation):
            if self.location:
                listing = client.iter_incoming(location=self.location, timeout=timeout)
                self.records = [record async for record in listing]
        by_reference = {record.reference: record for record in self.records}
        if not self.choice and self._reference in [each.reference for each in self.candidates]:
            self.choice = self._reference  # The servers would match that record too.
        if self.choice in ("", self.NO_RECORD):
            return
        record = by_reference.get(self.choice)
        if record is None:
            record = await record_named(backend_of(client), self.choice, timeout=timeout)
            if record is None or record.state != "open":
                return
            self.records.append(record)
        self.record = record
        self.count = await count_with_surplus(backend_of(client), record, self.location, self.units)

    @property
    def units(self) -> Counter[str]:
        """The delivered units, with kits as their parts."""
        return in_parts(self._visit.stock.copy, self._lines)

    @property
    def candidates(self) -> list[Incoming]:
        """The records that expect one of the delivered items."""
        skus = self.units.keys()
        return [record for record in self.records if skus & outstanding_of(record).keys()]

    @property
    def outstanding(self) -> Counter[str]:
        return outstanding_of(self.record) if self.record else Counter()

    @property
    def missing(self) -> Counter[str]:
        return self.outstanding - self.units

    @property
    def extra(self) -> Counter[str]:
        return self.units - self.outstanding

    def total(self, goods: Mapping[str, int]) -> str:
        """Add up goods that have the same unit, as in "3 + 1.5 kg"."""
        amounts = defaultdict[str, Decimal](Decimal)
        for item in map(self._visit.item, goods):
            amounts[item.unit] += item.from_units(goods[item.sku])
        return " + ".join(self._visit.language.amount(amounts[unit], unit) for unit in amounts)

    @property
    def source(self) -> str | None:
        """The location that has sent the goods, if the record is a shipment."""
        return self.record.source if self.record else None

    @property
    def left_out(self) -> Counter[str]:
        """The surplus of a shipment, if the visitor cannot take it from the source."""
        if self.source is None or self._visit.may("receive", [self.source]):
            return Counter()
        return self.extra

    # --- booking ----------------------------------------------------------------------------------

    async def book(self, key: str, time: datetime | None) -> Booked:
        """Book the goods. Raises FormError if the form must first answer a question."""
        visit = self._visit
        if self._may_have_record():
            await self._look_up(None)
        if self.choice or self.candidates:
            # A first attempt has changed the record, so a retry would build another command.
            earlier = await visit.client.resolve(key)
            if isinstance(earlier, Receipt):
                return await self._repeat(earlier.seq)
        self._check_choice()
        time = await self._time_of_arrival(time)
        send = partial(self._send, reference=self._reference)
        locations = [self.location]
        move = None
        if self.source and self.extra and not self.left_out:
            locations.append(self.source)
            move = Move(self.source, self.extra)
        try:
            await self._check_as_if_live()
            booked = await Submission(visit, send, key, self.units, locations, move).book(time)
        except IdempotencyKeyReused as error:
            if not await self._has_settled_named_record(error.original_seq):
                raise
            return await self._repeat(error.original_seq)
        except Rejected as error:
            self._offer(error)
            raise
        return booked._replace(is_partial=bool(self.left_out))

    def _may_have_record(self) -> bool:
        """Return whether booking needs a query first. Most deliveries of most shops do not."""
        stock = self._visit.stock
        if self.choice or not stock.is_current:
            return True
        return any(stock.copy.level(sku, self.location).incoming for sku in self.units)

    async def _has_settled_named_record(self, seq: int) -> bool:
        """Return whether a first attempt has chosen its record by the delivery note alone."""
        client = self._visit.client
        booking = await with_record(client, await read_booking(client, seq))
        return booking.against is not None and booking.against.reference == self._reference

    async def _repeat(self, seq: int) -> Booked:
        """Return the booking that has used the form's key, unless it has other goods."""
        booking = await read_booking(self._visit.client, seq)
        arrived = booking.moved_in
        is_partial = any(entry.note for entry in booking.entries or ()) and arrived < self.units
        if self.location not in booking.locations or not (arrived == self.units or is_partial):
            raise IdempotencyKeyReused(original_seq=seq)
        return Booked(seq, needs_recount=False, is_partial=is_partial)

    def _check_choice(self) -> None:
        _ = self._visit.language
        if not self.choice and self.candidates:
            raise FormError(
                _("Not booked: these goods are expected. Choose their order or shipment.")
            )
        if self.record is None and self.choice not in ("", self.NO_RECORD):
            cause = _("Not booked: {reference} is no longer open.", reference=self.choice)
            advice = _("If nobody has booked these goods yet, choose “None of these”.")
            raise FormError(f"{cause} {advice}")
        if self.source and self.extra == self.units:
            raise FormError(
                _("Not booked: {reference} has none of these goods.", reference=self.choice)
            )

    async def _check_as_if_live(self) -> None:
        """Raise the refusals that have an offer. The servers skip them for a dated entry."""
        if self.record is None or is_confirmed(self._visit):
            return
        call = calls.receive(
            self._lines, location=self.location, against=self.choice, reference=self._reference
        )
        (delivery,) = call.operations
        assert isinstance(delivery, ReceiveAgainst)
        refusal = await refusal_of(backend_of(self._visit.client), delivery)
        if refusal is not None:
            raise refusal

    def _offer(self, error: Rejected) -> None:
        _ = self._visit.language
        reason, _values = reason_of(error)
        if reason is Reason.NOTE_IS_BOOKED:
            offer(self._visit, (), _("Are these further goods, such as a second pallet?"))
        elif reason is Reason.PROMISED_AT_DESTINATION:
            offer(self._visit, (), _("Are the goods already here?"))

    async def _time_of_arrival(self, stated: datetime | None) -> datetime | None:
        """Return a time before the count, if that included the goods."""
        visit = self._visit
        _ = visit.language
        if self.count is None or self.answer == "no":
            return stated
        if stated is not None and stated < self.count.at:
            return stated
        if self.answer != "yes":
            raise FormError(_("Not booked: first say whether the count included these goods."))
        await visit.clock.synchronize(visit.client)
        return self.count.time_before

    async def _send(self, *, happened: bool, **options: Unpack[CommandOptions]) -> Receipt:
        """Send the delivery with `execute`, because `receive` would ask about the count again."""
        execute = self._visit.client.execute
        against = NO_RECORD if self.choice == self.NO_RECORD else self.choice or None
        receive = partial(calls.receive, location=self.location, against=against, happened=happened)
        if self.source is None or not self.extra:
            return await execute([receive(self._lines)], **options)
        arrival = receive(self.units & self.outstanding)
        if self.left_out:
            options["note"] = self._note_of_left_out()
            return await execute([arrival], **options)
        options["reference"] = self._reference or against
        surplus = calls.transfer(self.extra, self.source, self.location, happened=happened)
        return await execute([arrival, surplus], **options)

    def _note_of_left_out(self) -> str:
        """Describe the surplus in the history, where the person who must enter it can read it."""
        visit = self._visit
        _ = visit.language
        goods = [
            f"{_.number(units, visit.item(sku))} × {sku}" for sku, units in self.left_out.items()
        ]
        cause = _("More arrived than was sent.")
        advice = _(
            "Someone who may book at {source} and {location} must move the rest: {goods}.",
            source=self.source,
            location=self.location,
            goods=_.some_of(goods, _LEFT_OUT_NAMED),
        )
        return f"{cause} {advice}"[: LIMITS.note_chars]
