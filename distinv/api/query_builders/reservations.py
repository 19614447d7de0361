"""Builders of the queries for reservations."""

from typing import Unpack
from uuid import UUID

from distinv._util.setting_checks import checked_flag
from distinv.api.arguments import exact_int, id_of, text, text_id
from distinv.api.query_builders.base import (
    PreparedQuery,
    ReadOptions,
    id_cursor,
    prepare,
    prepare_page,
)
from distinv.api.values import reservation_of, state_number
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import queries
from distinv.model import Cursor, Page, Reservation, ReservationState

__all__ = ["get_reservation", "list_reservations"]


def get_reservation(
    reservation: int | Reservation, **options: Unpack[ReadOptions]
) -> PreparedQuery[Reservation]:
    """Get a reservation, whether it is open or has ended.

    Args:
        reservation: The reservation or its id.
        **options: See `ReadOptions`.

    Raises:
        UnknownReservation: The reservation does not exist.
    """
    return prepare(
        queries.ReservationsQuery(id_of(reservation)),
        options,
        lambda answer: reservation_of(answer.reservations[0], answer.seq),
    )


def list_reservations(
    state: ReservationState | None = None,
    *,
    sku: str | None = None,
    reference: str | UUID | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    newest_first: bool = False,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[Reservation]]:
    """List reservations in order of creation, including those that have ended.

    Args:
        state: List only reservations in this state.
        sku: List only reservations that include this SKU.
        reference: List only reservations with this reference.
        after: Start after this cursor, which is the previous page's `next`.
        limit: Maximum number of reservations in the page, up to 1,000.
        newest_first: List the reservations in reverse order.
        **options: See `ReadOptions`.
    """
    query = queries.ReservationsQuery(
        None,
        None if state is None else state_number(state),
        text(sku),
        text_id(reference),
        id_cursor(after),
        exact_int(limit),
        checked_flag("newest_first", newest_first, InvalidRequest),
    )
    return prepare_page(
        query, options, lambda page: [reservation_of(row, page.seq) for row in page.reservations]
    )
