"""Decides whether a booking asks for its goods, or is sent with `happened=True`.

A live booking asks, because its author can still keep the goods. A booking that is dated or delayed
has happened, and so has one that was refused and then confirmed with the button of `parts.offer`.

With `happened`, a move puts goods on sale at its destination, so a van entered twice would create
stock. A move therefore needs that confirmation whenever its source lacks the goods.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from datetime import datetime, timedelta
from math import ceil
from typing import NamedTuple

from attrs import frozen
from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.api.history.counts import latest_counts
from distinv.errors import InsufficientStock
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.model import Receipt, Reservation, Shortage, datetime_of
from distinv.web.idempotency import is_stored
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import Visit
from distinv.web.page.goods import queued

CONFIRMATION = "book anyway"
"""The value of the field `do` that accepts an offer."""
_RESERVED_SHOWN = 3


class CountedSince(FormError):
    """A later count includes the goods, but servers that take no reports cannot tell yet."""


class Booked(NamedTuple):
    seq: int
    needs_recount: bool
    is_partial: bool = False
    """Whether some goods were left out. The booking's note names them."""

    async def show(self, visit: Visit, path: str, **query: object) -> Response:
        """Redirect to a view with the "Booked" notice."""
        await visit.catch_up(self.seq)
        return visit.redirect(
            path, **query, recount=self.needs_recount, partial=self.is_partial, booked=self.seq
        )


class Move(NamedTuple):
    source: str
    lines: Mapping[str, int]


@frozen
class Submission:
    """The movement of one form."""

    _visit: Visit
    _send: Callable[..., Awaitable[Receipt | Reservation]]
    """Sends the command. It takes `happened`, `occurred_at` and `idempotency_key`."""
    _key: str
    _skus: Collection[str]
    _locations: Collection[str]
    _move: Move | None = None

    async def book(self, time: datetime | None) -> Booked:
        """Book the movement. Raises FormError or DistinvError, and may then leave an offer."""
        try:
            if time is not None:
                return await self._book_at(time)
            result = await self._command(None, happened=is_confirmed(self._visit))
            return Booked(_seq_of(result), needs_recount=False)
        except InsufficientStock as error:
            self._offer(error)
            raise

    async def _book_at(self, time: datetime) -> Booked:
        visit = self._visit
        movement = queued.QueuedMovement(visit, time, self._skus, self._locations)
        result = await self._send_dated(movement, time)
        seq = _seq_of(result)
        booked_at = result.at if isinstance(result, Receipt) else visit.now()
        return Booked(seq, await movement.needs_recount(seq, booked_at))

    async def _send_dated(
        self, movement: queued.QueuedMovement, time: datetime
    ) -> Receipt | Reservation:
        """Send a movement as `happened` if its goods are known to have moved, or else ask for them.

        Raises CountedSince if a count includes the movement, and the servers lack `happened`.
        """
        visit = self._visit
        # This query comes first because it waits out an outage, during which the entry ages.
        is_repetition = await movement.is_repetition(self._key)
        has_happened = is_confirmed(visit) or not queued.is_live(visit, time)
        if has_happened:
            result = await self._try_completed(time)
            if result is not None:
                return result
        if is_repetition:  # The servers replay the first result, so no count matters.
            return await self._command(time, happened=False)
        return await self._ask_unless_counted(movement, time)

    async def _ask_unless_counted(
        self, movement: queued.QueuedMovement, time: datetime
    ) -> Receipt | Reservation:
        """Ask for the goods, unless a later count shows that they have already moved."""
        if not movement.servers_may_ignore_a_count():
            return await self._command(time, happened=False)
        async with self._visit.shared.counting_lock:
            if not await movement.has_later_count():
                return await self._command(time, happened=False)
        # The count includes the movement, so asking for the goods would move them twice.
        result = await self._try_completed(time)
        if result is None:
            raise counted_since(self._visit, time)
        return result

    async def _try_completed(self, time: datetime) -> Receipt | Reservation | None:
        """Book goods that have moved, or return None if the servers do not support `happened`."""
        visit = self._visit
        if not queued.can_report(visit):
            return None
        if self._move is None or is_confirmed(visit):
            return await self._command(time, happened=True)
        if queued.grace_left(visit, time) <= timedelta(0):
            # At this age, omitting `happened` only makes the servers check the stock.
            return await self._command(time, happened=False)
        # After an outage, all phones send their queues at once.
        async with visit.shared.counting_lock:
            shortages = await _shortages_of(visit, self._move, time)
            if shortages and not await is_stored(visit.client, self._key):
                raise InsufficientStock("The source lacks the goods.", shortages=shortages)
            return await self._command(time, happened=True)

    async def _command(self, time: datetime | None, *, happened: bool) -> Receipt | Reservation:
        return await self._send(happened=happened, occurred_at=time, idempotency_key=self._key)

    def _offer(self, error: InsufficientStock) -> None:
        visit, shortages = self._visit, error.shortages
        _ = visit.language
        if self._move is None:
            offer(visit, shortages, _("Have the goods already left?"))
            return
        source = visit.stock.copy.locations.get(self._move.source)
        if source is not None and source.sellable:  # The servers check any other source anyway.
            question = _("Have the goods already left, and has nobody else booked this move?")
            if reason_of(error)[0] is Reason.NEEDED_BY_BACKORDERS:
                question = _("Are the goods meant for those orders, or have they already left?")
            offer(visit, shortages, question)


def is_confirmed(visit: Visit) -> bool:
    """Return whether the visitor has accepted an offer that the servers can honor."""
    return visit.form.get("do") == CONFIRMATION and queued.can_report(visit)


def offer(visit: Visit, shortages: Sequence[Shortage], question: str) -> None:
    """Let the form offer to report a movement that was refused, if the servers take reports."""
    _ = visit.language
    if not queued.can_report(visit) or is_confirmed(visit):
        return
    reserved = []
    for short in shortages:
        level = visit.stock.copy.level(short.sku, short.location)
        units = level.reserved + level.committed
        if units:
            reserved.append(
                f"{_.number(units, visit.item(short.sku))} × {visit.name_of(short.sku)}"
            )
    visit.offer = question
    if reserved:
        goods = _.some_of(reserved, _RESERVED_SHOWN)
        warning = _("Orders may then lack the units that are reserved there: {goods}.", goods=goods)
        visit.offer = f"{question} {warning}"


async def _shortages_of(visit: Visit, move: Move, time: datetime) -> tuple[Shortage, ...]:
    """Return the lines of a move that would leave its source short."""
    keys = [(sku, move.source) for sku in move.lines]
    counts = await latest_counts(backend_of(visit.client), keys)
    shortages = []
    for level in await visit.client.levels(keys):
        count = counts.get((level.sku, level.location))
        if count and count.applied_seq and datetime_of(count.time_us) > time:
            continue  # The count has already removed the goods.
        free = level.on_hand - level.reserved - level.committed
        if move.lines[level.sku] > free:
            shortages.append(Shortage(level.sku, level.location, move.lines[level.sku], free))
    return tuple(shortages)


def counted_since(visit: Visit, time: datetime) -> CountedSince:
    _ = visit.language
    minutes = max(1, ceil(queued.grace_left(visit, time) / timedelta(minutes=1)))
    return CountedSince(
        _("Not booked: counted since. Send the form again in {count} min.", count=minutes)
    )


def _seq_of(result: Receipt | Reservation) -> int:
    return result.seq if isinstance(result, Receipt) else result.version
