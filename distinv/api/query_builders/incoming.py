"""Builders of the queries for purchase orders and goods in transit."""

from typing import Literal, Unpack

from distinv.api.arguments import exact_int, text, text_id
from distinv.api.query_builders.base import PreparedQuery, ReadOptions, prepare, prepare_page
from distinv.api.values import INCOMING_STATES, incoming_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import queries
from distinv.model import Cursor, Incoming, Page

__all__ = ["get_incoming", "list_incoming"]


def get_incoming(reference: str, **options: Unpack[ReadOptions]) -> PreparedQuery[Incoming]:
    """Get a purchase order or a shipment.

    Args:
        reference: Reference of the record.
        **options: See `ReadOptions`.

    Raises:
        UnknownIncoming: There is no such record, or it was finished and has been archived.
    """
    query = queries.IncomingQuery(text_id(reference) or "")
    return prepare(query, options, lambda page: incoming_of(page.rows[0], page.seq))


def list_incoming(
    state: Literal["open", "received", "closed"] | None = "open",
    *,
    sku: str | None = None,
    location: str | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[Incoming]]:
    """List purchase orders and shipments, sorted by reference.

    Args:
        state: List only records in this state, or all records if it is None.
        sku: List only records with this item.
        location: List only records whose goods go to this location.
        after: Start after this cursor, which is the previous page's `next` or a reference.
        limit: Maximum number of records in the page, up to 1,000.
        **options: See `ReadOptions`.
    """
    numbers = {name: int(number) for number, name in INCOMING_STATES.items()}
    if state is not None and state not in numbers:
        raise InvalidRequest(f"The state must be open, received or closed, not {state!r:.60}.")
    filters = None if state is None else numbers[state], text(sku), text(location)
    query = queries.IncomingQuery(None, *filters, text(after), exact_int(limit))
    return prepare_page(
        query, options, lambda page: [incoming_of(row, page.seq) for row in page.rows]
    )
