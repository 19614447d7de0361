"""Builders of the queries for stocktakes."""

from datetime import date, datetime
from typing import Unpack

from distinv.api.arguments import exact_int, id_of, level_cursor, text, time_us_of
from distinv.api.past_arguments import start_of
from distinv.api.query_builders.base import (
    PreparedQuery,
    ReadOptions,
    id_cursor,
    prepare,
    prepare_page,
)
from distinv.api.values import count_of, level_of
from distinv.inventory.protocol import queries
from distinv.model import Count, Cursor, Level, Page

__all__ = ["get_count", "list_counts", "list_uncounted"]


def get_count(count: int | Count, **options: Unpack[ReadOptions]) -> PreparedQuery[Count]:
    """Get a stocktake with all its lines.

    Args:
        count: The stocktake or its id.
        **options: See `ReadOptions`.

    Raises:
        UnknownCount: The stocktake does not exist.
    """
    return prepare(
        queries.CountsQuery(id_of(count)),
        options,
        lambda answer: count_of(answer.counts[0], answer.seq),
    )


def list_counts(
    after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> PreparedQuery[Page[Count]]:
    """List stocktakes in the order in which they were opened, without their lines.

    Args:
        after: Start after this cursor, which is the previous page's `next`.
        limit: Maximum number of stocktakes in the page, up to 1,000.
        **options: See `ReadOptions`.
    """
    query = queries.CountsQuery(None, id_cursor(after), exact_int(limit))
    return prepare_page(
        query, options, lambda page: [count_of(row, page.seq) for row in page.counts]
    )


def list_uncounted(
    count: int | Count,
    prefix: str = "",
    after: Cursor | None = None,
    limit: int = 100,
    *,
    since: datetime | date | None = None,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[Level]]:
    """List the levels with stock at a stocktake's location that it has no line for, sorted by SKU.

    Empty levels are listed too if they have a shortfall, because goods were sold there.
    A counted level is never listed, even if it has become short since; see `shortfalls`.

    Args:
        count: The stocktake or its id.
        prefix: List only SKUs that start with this prefix.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of levels in the page, up to 1,000.
        since: Also leave out the levels that were counted at or after this time, in an open or
            applied stocktake or by `set_on_hand` with the reason "count". Use it if several
            stocktakes share a location. A count's time is its `occurred_at`, if it has one. Counts
            without a variance and archived counts qualify too. A date means the start of that local
            day.
        **options: See `ReadOptions`.

    Raises:
        UnknownCount: The stocktake does not exist.
        InvalidRequest: The location needs several stocktakes, and the call has neither `since` nor
            a `prefix`.
    """
    cursor = None if after is None else level_cursor(after)
    query = queries.UncountedQuery(id_of(count), text(prefix), cursor, exact_int(limit))
    if since is not None:
        query = queries.UncountedSinceQuery(
            query.count, query.prefix, query.after, query.limit, time_us_of(start_of(since))
        )
    return prepare_page(
        query, options, lambda page: [level_of(row, page.seq) for row in page.levels]
    )
