"""Memos: opaque bytes that a client keeps with a reservation. This module is internal.

A memo lasts as long as its reservation, so that of an open reservation outlives any archive.
"Memos" in docs/extend/protocol.md has the rules.
"""

from functools import cached_property

from distinv.api.builders.base import Call, call_of
from distinv.api.query_builders import PreparedQuery, list_reservations
from distinv.api.values import last_reservation, reservation_of
from distinv.inventory.protocol.commands import SetMemo
from distinv.inventory.protocol.outcomes import ReservationRow
from distinv.inventory.protocol.query_results import Reservations
from distinv.model import Cursor, Page, Reservation, ReservationState


class WithMemo:
    """A listed reservation. An import reads thousands, and needs few of them as a `Reservation`."""

    def __init__(self, stored: ReservationRow, as_of: int) -> None:
        self.stored = stored
        self.id = stored.id
        """The reservation's id, by which `paging` ends an iteration."""
        self.memo = stored.memo
        self._as_of = as_of

    @cached_property
    def reservation(self) -> Reservation:
        return reservation_of(self.stored, self._as_of)


def set_memo(reservation: int | None, memo: bytes) -> Call[Reservation]:
    """Replace the memo of a committed or waiting reservation, and give it a new version.

    None means the newest reservation, which an earlier operation of the same command must have
    created or changed. Raises InvalidRequest if the memo exceeds `commands.MEMO_BYTES`.
    """
    return call_of(SetMemo(reservation, memo), {}, last_reservation)


def list_with_memos(
    state: ReservationState | None = None,
    *,
    reference: str | None = None,
    after: Cursor | None = None,
    limit: int = 100,
) -> PreparedQuery[Page[WithMemo]]:
    """List reservations like `list_reservations`, each with its memo."""
    listing = list_reservations(state, reference=reference, after=after, limit=limit)
    return PreparedQuery(listing.query, _page_of)


def _page_of(found: Reservations) -> Page[WithMemo]:
    rows = [WithMemo(row, found.seq) for row in found.reservations]
    return Page(tuple(rows), found.next, found.seq)
