"""Read the reservations under the references of a file's orders. They have no ledger entries."""

from collections.abc import Collection, Iterable
from datetime import datetime
from functools import partial
from typing import NamedTuple

from distinv.api import paging
from distinv.api.backend import Backend
from distinv.api.many_lists import rows_of_each
from distinv.api.memos import WithMemo, list_with_memos
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder
from distinv.files.reading.rows.systems import ForSale
from distinv.inventory.protocol.outcomes import State
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import Reservation, ReservationState

LOOKUPS_PER_PAGE = 50
"""Number of lookups by reference that take about as long as reading a full page of a list."""
OPEN_STATES: tuple[ReservationState, ...] = ("waiting", "held", "committed")


class _Released(NamedTuple):
    reservation: Reservation
    memo: WaitingMemo


class OrderReservations:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._keeps_ended = False
        self._watched: set[str] = set()
        self.by_order: dict[str, dict[int, Reservation]] = {}
        """The open reservations of each order. If there is an archive, also the ended ones.

        A backorder in `waiting` is left out until it has shipped a part, since they can be many.
        """
        self.waiting: dict[str, WaitingOrder] = {}
        """The open backorders of imports, even those of orders that the file lacks."""
        self._released: dict[str, dict[int, _Released]] = {}
        """Each order's released backorders, by id."""
        self.open_lines = 0
        """The size of all open reservations, as `Limits.reservations_max` counts it."""

    async def load(self, references: Collection[str], *, has_archive: bool) -> None:
        """Read the open reservations, whose units an import must not sell as well."""
        self._keeps_ended = has_archive  # An ended reservation reveals old parcels.
        self.open_lines = 0
        for state in [None] if has_archive else OPEN_STATES:
            async for page in paging.pages(self._backend, partial(list_with_memos, state)):
                for row in page:
                    self._add(row, is_listed=row.stored.reference in references)
                    is_open = row.stored.state < State.FULFILLED
                    if is_open:
                        self.open_lines += row.stored.weight

    async def load_released(self, references: Collection[str]) -> None:
        """Read the released backorders of these orders, from their list if that is cheaper."""
        if self._keeps_ended or not references:
            return
        pages_left = len(references) // LOOKUPS_PER_PAGE
        if pages_left:
            async for page in paging.pages(self._backend, partial(list_with_memos, "released")):
                for row in page:
                    self._add(row, is_listed=row.stored.reference in references)
                if page.next is None:
                    return
                pages_left -= 1
                if not pages_left:
                    break
        await self._look_up(references, "released")

    def watch(self, reference: str) -> None:
        """Let `refresh` read an order that may have got its first reservation."""
        self._watched.add(reference)

    async def refresh(self, references: Iterable[str]) -> None:
        known = [each for each in references if self.has_any(each) or each in self._watched]
        for reference in known:
            self.by_order.pop(reference, None)
            self.waiting.pop(reference, None)
            self._watched.add(reference)
        await self._look_up(known, None)

    async def _look_up(self, references: Iterable[str], state: ReservationState | None) -> None:
        valid = [each for each in references if is_text(each, LIMITS.reference_chars, 1)]
        listings = [partial(list_with_memos, state, reference=each) for each in valid]
        async for _, row in rows_of_each(self._backend, listings):
            self._add(row, is_listed=True)

    def _add(self, row: WithMemo, *, is_listed: bool) -> None:
        reference = row.stored.reference
        if order := WaitingOrder.of(row):
            self.waiting[reference] = order
        if not is_listed or (order and not row.stored.fulfilled):
            return
        reservation = row.reservation
        if self._keeps_ended or reservation.state in OPEN_STATES:
            self.by_order.setdefault(reference, {})[reservation.id] = reservation
        if reservation.state == "released" and (memo := WaitingMemo.decode(row.memo)):
            self._released.setdefault(reference, {})[reservation.id] = _Released(reservation, memo)

    def has_any(self, reference: str) -> bool:
        return reference in self.by_order or reference in self.waiting

    def others(self, reference: str) -> list[Reservation]:
        """Return an order's reservations, except for an import's open backorder."""
        own = self.waiting.get(reference)
        reservations = self.by_order.get(reference, {}).values()
        return [each for each in reservations if own is None or each.id != own.id]

    def was_released_by_hand(self, reference: str) -> bool:
        released = self._released.get(reference)
        if not released or reference in self.waiting:
            return False
        return not released[max(released)].memo.is_released

    def was_added_to_list(self, order: str, rule: ForSale, loaded_at: datetime, seq: int) -> bool:
        """Return whether an order that an undo has released waited when a list was loaded."""
        for reservation, memo in self._released.get(order, {}).values():
            has_waited = reservation.created_at < loaded_at and reservation.version > seq
            if has_waited and memo.is_missing_from(rule):
                return True
        return False

    def state_of(self, reference: str) -> list[object]:
        """Return values that change whenever an order's backorder does, unless it is shipped."""
        own = self.waiting.get(reference)
        state: list[object] = []
        if reference in self._released:
            state += [("released", number) for number in sorted(self._released[reference])]
        if own:
            state.append(("waiting", own.id, own.version))
        return state
