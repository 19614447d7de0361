"""A sale that is scanned under the number of an open order. It ships units of that order."""

from collections import Counter, defaultdict
from datetime import datetime
from typing import Any, Unpack

from attrs import Factory, define

from distinv import calls
from distinv.api.builders.base import Call, CommandOptions
from distinv.errors import IdempotencyKeyReused
from distinv.inventory.protocol.checkout_references import is_of_checkout
from distinv.model import Line, Receipt, Reservation
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import Visit
from distinv.web.page.goods.booking import read_booking
from distinv.web.page.goods.migrations.claims import check_not_claim
from distinv.web.page.goods.reporting import Booked, Submission


@define
class OrderSale:
    _visit: Visit
    _location: str
    _units: Counter[str]
    number: str
    answer: str
    """The visitor's `consent`, or else "shown" and the number. It stays if the order ends."""
    parts: list[Reservation] = Factory(list)
    """The open reservations of the order, with backorders last."""
    open_here: Counter[str] = Factory(Counter)
    consent: str = ""
    """The answer that ships the order as it is now, or "" if only the web shop may ship it."""

    async def look_up(self, timeout: float | None) -> None:
        """Read all open orders, because the servers can search only for an exact reference."""
        found: dict[str | None, dict[int, Reservation]] = defaultdict(dict)
        for state in "held", "waiting", "committed":  # An order may be committed in between.
            async for order in self._visit.client.iter_reservations(state, timeout=timeout):
                if _plain_number(order.reference or str(order.id)) == _plain_number(self.number):
                    found[order.reference][order.id] = order
        parts = found.get(self.number) or next(iter(found.values()), {})
        self.parts = sorted(parts.values(), key=lambda part: part.state == "waiting")
        self.open_here = sum(map(self._open_here, self.parts), Counter[str]())
        if self.parts and not is_of_checkout(self.parts[0].reference):
            self.consent = f"{max(part.version for part in self.parts)} {self.number}"

    def _open_here(self, part: Reservation) -> Counter[str]:
        lines = [line for line in part.lines if line.location == self._location]
        return Counter({line.sku: line.quantity for line in lines})

    @property
    def was_open(self) -> bool:
        """Whether the visitor has seen this order while it was open."""
        return self.answer.partition(" ")[2] == self.number

    async def book(self, key: str, time: datetime | None) -> Booked:
        """Book the goods. Raises FormError if the visitor must first agree, or cannot ship them."""
        client = self._visit.client
        # A first attempt has changed the order, so a retry would build another command.
        if isinstance(earlier := await client.resolve(key), Receipt):
            booking = await read_booking(client, earlier.seq)
            if {line.sku: -line.quantity for line in booking.lines} != self._units:
                raise IdempotencyKeyReused(original_seq=earlier.seq)
            return Booked(earlier.seq, needs_recount=False)
        self._check()
        submission = Submission(self._visit, self._send, key, self._units, [self._location])
        return await submission.book(time)

    def _check(self) -> None:
        _ = self._visit.language
        if not self.parts:
            raise FormError(_("Not booked: {reference} is no longer open.", reference=self.number))
        check_not_claim(self._visit, self.parts[0])
        if not self.consent:
            raise FormError(_("Nothing was booked, because the web shop manages this order."))
        extra = self._units - self.open_here
        for line in [line for part in self.parts for line in part.lines if line.sku in extra]:
            if line.location != self._location:
                cause = _("Not booked: the order has these goods at {place}.", place=line.location)
                advice = _("Book the sale there. If they come from here, first move them there.")
                raise FormError(f"{cause} {advice}")
        if self.answer != self.consent:
            raise FormError(_("Not booked: first confirm that these goods are for the open order."))

    async def _send(self, *, happened: bool, **options: Unpack[CommandOptions]) -> Receipt:
        """Ship the order's units and sell any others, in one command."""
        operations: list[Call[Any]] = []
        rest = self._units.copy()
        for part in self.parts:
            if shipped := rest & self._open_here(part):
                lines = [Line(sku, units, self._location) for sku, units in shipped.items()]
                operations.append(calls.fulfill(part, lines, happened=happened))
                rest -= shipped
        if rest:  # Under the order's reference, a later export of the order could take them back.
            operations.append(calls.purchase(rest, location=self._location, happened=happened))
        return await self._visit.client.execute(operations, **options)


def _plain_number(name: str) -> str:
    number = name.split(":", 2)[2] if is_of_checkout(name) else name
    return number.removeprefix("#").casefold()
