"""The scan screen, which collects lines and books them as one command."""

from base64 import b32encode
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from hashlib import blake2b
from typing import NamedTuple

from starlette.responses import Response

from distinv.errors import DistinvError, IdempotencyKeyReused
from distinv.inventory.protocol.kits import whole_kits
from distinv.model import TRANSIT, LedgerEntry, Receipt
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_quantities import code_in
from distinv.web.page.frame.typed_times import FIELD_CHARS
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit, new_key, with_query
from distinv.web.page.goods import header, queued
from distinv.web.page.goods.booking import Booking, read_booking, show_notice, with_record
from distinv.web.page.goods.counted_deliveries import ANSWER_FIELD
from distinv.web.page.goods.deliveries import Delivery
from distinv.web.page.goods.draft import FIELDS_PER_LINE, LINES_MAX, Draft, line_of
from distinv.web.page.goods.kits import in_parts
from distinv.web.page.goods.movements import booked_items, with_booked_items
from distinv.web.page.goods.order_sales import OrderSale
from distinv.web.page.goods.reporting import CONFIRMATION, CountedSince, Move, Submission

PATH = "/ui/scan"
_RIGHTS = {"delivery": "receive", "move": "receive", "sale": "sell", "write-off": "count"}
"""The right that each kind of booking needs."""
_SALES = {"ship": "sale", "fulfill": "sale"}
_KINDS = {"receive": "delivery", "transfer": "move", "adjust": "write-off", **_SALES}
"""The kind of booking for each kind of ledger entry."""
_KEPT = ("kind", "location", "destination", "arrival", "reason")
"""The fields that keep their values after a booking."""
_SETTINGS = (
    *_KEPT,
    *("against", ANSWER_FIELD, "delivery_note", "reference", "note"),
    *("arrived_at", "utc_offset", "key"),
)
_LATER = "later"
"""The value of the field `arrival` with which a move becomes a shipment."""
_REFERENCE_CHARS = 6
_ADDRESS_CHARS_MAX = 2_500
"""Maximum length of an address that carries a draft. Proxies limit the length of a URL."""
_SEARCHES_MAX = 3
"""Number of unknown codes that are searched for in names. Each search reads the whole catalog."""
_SUGGESTIONS = 5


class _Choices(NamedTuple):
    skus: list[str]
    left_out: int = 0


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", PATH, _show, "scan", rights=tuple(_RIGHTS.values())),
        PageRoute(
            "POST",
            PATH,
            _change,
            "scan",
            fields_max=LINES_MAX * FIELDS_PER_LINE + 30,
            books=lambda form: form.get("do") in ("book", CONFIRMATION),
        ),
    ]


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    screen = _Screen(visit, visit.query)
    if screen.settings["against"] and not screen.draft.lines:
        await screen.go_to_record()
    return await screen.render()


async def _change(visit: Visit) -> Response:
    """Add the scans in the field `code`, one per line of text, and then handle the button `do`."""
    screen = _Screen(visit, visit.form)
    action, _space, argument = visit.form.get("do", "").partition(" ")
    if not screen.draft.lines and action != "book":
        # The Back button can restore an empty form whose key has been used since.
        screen.settings["key"] = new_key()
    try:
        known_ids = {line.id for line in screen.draft.lines}
        screen.add_scans(visit.form.get("code", ""), visit.form.get("code_quantity", ""))
        await _keep_scanned_units(visit, screen.draft, known_ids)
        if action == "book":
            return await screen.book()
        await screen.edit(action, argument)
    except CountedSince as error:
        visit.fail(error)
        return await screen.render(is_counted_since=True)
    except IdempotencyKeyReused as error:
        return await screen.show_earlier_booking(error.original_seq)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        for name in "arrived_at", "utc_offset":  # An outage fills them in.
            screen.settings[name] = visit.form.get(name, "")
    return await screen.render()


async def _keep_scanned_units(visit: Visit, draft: Draft, known_ids: Collection[str]) -> None:
    """Give the new lines of delayed scans the units that their items had before the outage."""
    lines = [line for line in draft.lines if line.has_item and line.id not in known_ids]
    units = await queued.scanned_units(visit, [line.code for line in lines])
    for line in lines:
        line.unit = units.get(line.code, line.unit)


class _Screen:
    """A draft, and the settings for booking it.

    The key stays the same until the draft is booked, however its lines change. A rejected command
    does not use up its key, and a command with an unknown outcome cannot be booked a second time.
    """

    def __init__(self, visit: Visit, fields: Mapping[str, str]) -> None:
        self._visit = visit
        self.draft = Draft(visit, fields)
        self.settings = {name: fields.get(name, "") for name in _SETTINGS}
        self.settings["key"] = self.settings["key"] or new_key()
        self.settings["location"] = fields.get("source") or fields.get("location", visit.workplace)
        self.kinds = [kind for kind, right in _RIGHTS.items() if visit.may(right)]
        self._can_dispatch = not visit.is_partitioned
        if self._can_dispatch and len(visit.locations()) == 1 < len(visit.all_locations()):
            self.settings["arrival"] = _LATER  # Any other move needs the right for both ends.

    async def go_to_record(self) -> None:
        """Prepare a delivery at the location of the chosen record."""
        self.settings["kind"] = "delivery"
        delivery = self._delivery()
        await delivery.look_up_if_possible()
        if delivery.record:
            self.settings["location"] = delivery.record.location

    def _delivery(self) -> Delivery:
        settings = self.settings
        note = settings["delivery_note"].strip()
        return Delivery.of(self._visit, settings, settings["location"], self.draft.totals(), note)

    def _order_sale(self) -> OrderSale | None:
        visit, settings = self._visit, self.settings
        number = settings["reference"].strip()
        if settings["kind"] != "sale" or not number or not self.draft.lines:
            return None
        units = in_parts(visit.stock.copy, self.draft.totals())
        return OrderSale(visit, settings["location"], units, number, visit.form.get("order", ""))

    def _shipment_reference(self) -> str:
        """Return the typed reference, or derive one from the key, so that a retry has it too."""
        digest = blake2b(self.settings["key"].encode()).digest()
        code = b32encode(digest).decode()[:_REFERENCE_CHARS]
        return self.settings["reference"].strip() or f"TR-{code}"

    def address(self, **more: str) -> str:
        """Return the address of the screen with the settings that outlast a booking."""
        query = {name: self.settings[name] for name in _KEPT} | more
        if query["kind"] == "move":
            query["source"] = query["location"]
        query["location"] = self._visit.workplace
        return with_query(PATH, query)

    def add_scans(self, text: str, quantity: str) -> None:
        """Add one scan per line of text. Raises FormError, naming the scans that had no room.

        `quantity` is what was typed for the scan while it waited in the browser, if anything.
        """
        _ = self._visit.language
        codes = [code for code in text.split("\n") if code.strip()]
        if len(codes) > LINES_MAX:
            raise FormError(_("Too many scans at once."))
        left_out = []
        for code in codes:
            had_room = self.draft.scan(code, quantity.strip())
            if not had_room:
                left_out.append(code[:40])
        if left_out:
            raise FormError(
                _(
                    "A booking can have {count} lines. Book them, and then scan again: {codes}.",
                    count=LINES_MAX,
                    codes=", ".join(left_out),
                )
            )

    async def edit(self, action: str, argument: str) -> None:
        """Handle a button that changes the draft or its kind. Unknown buttons do nothing."""
        match action:
            case "kind":
                if self.settings["kind"] == "move" and argument != "move":
                    self.settings["location"] = self._visit.workplace
                self.settings["kind"] = argument
            case "remove":
                self.draft.remove(argument)
            case "choose":
                line_id, _space, sku = argument.partition(" ")
                self.draft.choose(line_id, sku)
            case "clear":
                self.draft.lines.clear()
            case "again" if argument.isdecimal() and len(argument) <= queued.SEQ_DIGITS:
                await self.reopen(int(argument))
        if not self.draft.lines:
            self.settings[ANSWER_FIELD] = ""
        # A time with seconds was not typed. An outage has given it to lines that are now gone.
        if not self.draft.lines and len(self.settings["arrived_at"]) > FIELD_CHARS:
            self.settings |= header.time_fields(None)

    async def book(self) -> Response:
        """Book the draft with its typed time, or else the time at which its button was pressed.

        Raises FormError if the draft is incomplete.
        """
        visit = self._visit
        _ = visit.language
        if not self.draft.lines:
            raise FormError(_("Scan an item first."))
        if any(map(self.draft.has_former_unit, self.draft.lines)):
            # This may be the retry of a booking that succeeded before the unit changed.
            earlier = await visit.client.resolve(self.settings["key"])
            if isinstance(earlier, Receipt):
                return await visit.booked(earlier, self.address())
        if any(self.draft.check(line).problem for line in self.draft.lines):
            raise FormError(_("Not booked: correct or remove the marked lines."))
        header.check_answered(visit, visit.form.get("location"))
        time = header.time(visit) or queued.made_at(visit)
        if sale := self._order_sale():
            await sale.look_up(None)
        if self.settings["kind"] == "delivery":
            booked = await self._delivery().book(self.settings["key"], time)
        elif sale and (sale.parts or sale.was_open):
            booked = await sale.book(self.settings["key"], time)
        else:
            booked = await self._submission(self.draft.totals()).book(time)
        return await booked.show(visit, self.address(), undated=queued.is_undated(visit))

    def _submission(self, lines: Mapping[str, int]) -> Submission:
        visit = self._visit
        send = self._command(lines)
        locations = [self.settings["location"]]
        moved = in_parts(visit.stock.copy, lines)
        move = None
        if self.settings["kind"] == "move":
            locations.append(TRANSIT if self._is_dispatch() else self.settings["destination"])
            move = Move(self.settings["location"], moved)
        return Submission(visit, send, self.settings["key"], moved, locations, move)

    def _is_dispatch(self) -> bool:
        return self.settings["kind"] == "move" and self.settings["arrival"] == _LATER

    async def show_earlier_booking(self, seq: int) -> Response:
        """Show a booking whose response never arrived, and which the draft no longer matches."""
        visit = self._visit
        _ = visit.language
        show_notice(visit, await with_booked_items(visit, await read_booking(visit.client, seq)))
        self.settings["key"] = new_key()
        return await self.render(
            422,
            problem=_(
                "An earlier version of this list was booked. Undo it, or remove its lines here."
            ),
        )

    def _command(self, lines: Mapping[str, int]) -> Callable[..., Awaitable[Receipt]]:
        """Return the call for the chosen kind. Raises FormError if a setting is missing."""
        _ = self._visit.language
        client = self._visit.client
        settings = self.settings
        location = settings["location"]
        destination = settings["destination"]
        reference = settings["reference"].strip()
        match settings["kind"]:
            case "move" if destination in ("", location):
                raise FormError(_("Choose the location to which the goods are moved."))
            case "move" if self._is_dispatch():
                reference = self._shipment_reference()
                return partial(client.dispatch, lines, location, destination, reference=reference)
            case "move" if destination in self._destinations_of_shipments_only():
                raise FormError(
                    _("You cannot book at {location}.", location=destination)
                    + " "
                    + _("Choose “Arrives later”, so that its staff receive the goods.")
                )
            case "move":
                return partial(client.transfer, lines, location, destination, reference=reference)
            case "sale":
                place = self._visit.stock.copy.locations.get(location)
                if place is not None and not place.sellable:
                    raise FormError(_("Nothing is sold from {location}.", location=location))
                return partial(client.purchase, lines, location=location, reference=reference)
            case "write-off" if settings["reason"]:
                return partial(
                    client.adjust,
                    {sku: -quantity for sku, quantity in lines.items()},
                    location=location,
                    reason=settings["reason"],
                    reference=reference,
                    note=settings["note"].strip(),
                )
            case "write-off":
                raise FormError(_("Choose a reason for the write-off."))
        raise FormError(_("Choose the kind of booking."))

    def _destinations_of_shipments_only(self) -> set[str]:
        """Return the locations to which the visitor can send goods, but not move them."""
        if not self._can_dispatch:
            return set()
        return set(self._visit.all_locations()).difference(self._visit.locations())

    async def reopen(self, seq: int) -> None:
        """Fill the empty draft with the lines of a booking that was undone.

        An item that was counted since is left out, because its count already includes the goods.
        """
        _ = self._visit.language
        if self.draft.lines:
            raise FormError(_("Book or remove the current lines first."))
        booking = await read_booking(self._visit.client, seq)
        entries = booking.entries
        if not entries or any(entry.kind not in _KINDS for entry in entries):
            return  # This screen cannot make such a booking.
        booking = await with_record(self._visit.client, booking)
        if TRANSIT in booking.locations and not (booking.is_dispatch or booking.is_delivery):
            return  # Nor can it close a shipment.
        counted = set(booking.counted_since)
        moved = booking.moved_in or {line.sku: abs(line.quantity) for line in booking.lines}
        amounts = {sku: units for sku, units in moved.items() if sku not in counted}
        if len(amounts) > LINES_MAX:
            raise FormError(_("This booking has too many lines to edit. Upload a file instead."))
        items = await booked_items(self._visit, entries)
        for sku, amount in amounts.items():
            self.draft.lines.append(line_of(items[sku], _.entry(amount, items[sku])))
        self._copy_settings(booking, entries[0])

    def _copy_settings(self, booking: Booking, first: LedgerEntry) -> None:
        """Take the settings from a booking's first entry. A move lists its source first."""
        settings = self.settings
        record = booking.against
        settings["kind"] = "delivery" if booking.is_delivery else _KINDS[first.kind]
        settings["note"] = ""
        settings |= header.time_fields(first.occurred_at)
        if settings["kind"] == "delivery":
            settings["location"] = booking.locations[-1]
            settings["delivery_note"] = first.reference or ""
            if record:
                settings["against"] = record.reference
                if first.reference == record.reference:  # The servers have filled it in.
                    settings["delivery_note"] = ""
            return
        settings["location"] = booking.locations[0]
        settings["reference"] = first.reference or ""
        if settings["kind"] == "move":
            settings["destination"] = record.location if record else booking.locations[-1]
            settings["arrival"] = _LATER if record else ""
        elif settings["kind"] == "write-off":
            settings["reason"] = first.reason or ""
            settings["note"] = first.note or ""

    async def render(self, status: int = 0, **values: object) -> Response:
        """Render the screen. It asks for the location if there are several, and none is chosen."""
        visit = self._visit
        settings = self.settings
        copy = visit.stock.copy
        if settings["kind"] not in self.kinds:
            settings["kind"] = self.kinds[0] if self.kinds else ""
        refused_location = ""
        allowed = visit.locations()
        if settings["location"] not in allowed:
            refused_location = settings["location"]
            settings["location"] = allowed[0] if len(allowed) == 1 else ""
        is_elsewhere = settings["location"] not in ("", visit.booking_location())
        if settings["kind"] != "move" and is_elsewhere:
            visit.work_at(settings["location"])
        # Without JavaScript, only the address can bring the lines back from another page.
        back = self.address(**settings, **self.draft.fields())
        is_too_long = len(back) > _ADDRESS_CHARS_MAX
        totals = self.draft.totals()
        delivery = self._delivery()
        if settings["kind"] == "delivery" or not self.draft.lines:
            # An empty list of another kind may become a delivery during an outage.
            await delivery.look_up_if_possible()
        sale = self._order_sale()
        if sale and visit.stock.is_current:
            with suppress(DistinvError):
                await sale.look_up(READ_TIMEOUT_S)
        return visit.render(
            "goods/scan",
            status,
            sale=sale,
            delivery=delivery,
            destinations=visit.all_locations() if self._can_dispatch else allowed,
            can_dispatch=self._can_dispatch,
            shipment_reference=self._shipment_reference() if self._is_dispatch() else "",
            kinds=self.kinds,
            kept=_KEPT,
            refused_location=refused_location,
            age_max=queued.AGE_MAX,
            settings=settings,
            lines=[self.draft.check(line) for line in self.draft.lines],
            totals=totals,
            needed=in_parts(copy, totals),
            supply=partial(self._supply, sale),
            code_in=partial(code_in, visit),
            has_discontinued=lambda skus: any(visit.item(sku).discontinued for sku in skus),
            choices=self._choices(),
            copy=copy,
            back=self.address() if is_too_long else back,
            needs_tab=is_too_long,
            address=self.address(),
            **values,
        )

    def _supply(self, sale: OrderSale | None, sku: str) -> int:
        """Return the units that the booking can take. Goods that go off sale ignore backorders."""
        if components := self._visit.item(sku).components:
            return whole_kits(tuple(components.items()), partial(self._supply, sale))
        level = self._visit.stock.copy.level(sku, self.settings["location"])
        if sale and sale.open_here[sku]:
            return min(level.on_hand, sale.open_here[sku] + max(0, level.available))
        free = level.on_hand - level.reserved - level.committed
        kind, destination = self.settings["kind"], self.settings["destination"]
        is_move_on_sale = kind == "move" and self._visit.stock.copy.is_sellable(destination)
        return level.available if kind == "sale" or is_move_on_sale else free

    def _choices(self) -> dict[str, _Choices]:
        """Return the SKUs to offer for each line without an item, by the line's id."""
        copy = self._visit.stock.copy
        lines = [line for line in self.draft.lines if not line.has_item]
        choices = {line.id: _Choices(copy.scanned(line.code)) for line in lines}
        unknown = [line for line in lines if not choices[line.id].skus]
        for line in unknown[:_SEARCHES_MAX]:  # The code may be a part of a name that was typed.
            total, items = copy.find(line.code, "all", 0, _SUGGESTIONS)
            choices[line.id] = _Choices([item.sku for item in items], total - len(items))
        return choices
