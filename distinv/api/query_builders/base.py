"""The `PreparedQuery` that every query builder returns, and the options that all queries accept."""

import re
from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import Any, TypedDict

import msgspec

from distinv.api.arguments import check_keywords, id_of
from distinv.api.values import class_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import queries, query_results
from distinv.inventory.protocol.rejections import with_reason
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Cursor, Page, Read


class ReadOptions(TypedDict, total=False):
    """Keyword arguments that every query accepts.

    Any query can raise `InvalidRequest` for an invalid argument. On a cluster, it can also raise
    `Unavailable` or `PermissionDenied`.

    Attributes:
        read: Consistency of the query. With "linearizable" (the default), it sees every command
            acknowledged before it. With "local", one server answers immediately, and the result may
            be stale.
        min_seq: With `read="local"`, wait until the server has applied this seq. A seq that was
            lost in a restore raises `InvalidRequest`.
        timeout: Seconds to wait for the result. The default is the client's timeout. If the client
            was given none either, a long query waits for as long as its server reports progress.
    """

    read: Read
    min_seq: int | None
    timeout: float | timedelta | None


def checked(options: ReadOptions) -> ReadOptions:
    """Return `options`, or raise TypeError if it contains an unknown keyword."""
    check_keywords(options, ReadOptions.__optional_keys__, "a query")
    return options


class PreparedQuery[T_co](msgspec.Struct, frozen=True):
    """A validated query, with the function that converts its response to a value of type T.

    If a query can need several requests, that function returns the next `PreparedQuery` until the
    value is known. Run such a query with `Backend.query_fully`.
    """

    query: queries.Query
    read: Callable[[Any], T_co]
    options: ReadOptions = msgspec.field(default_factory=ReadOptions)

    def encode(self) -> bytes:
        return queries.encode_query(self.query)

    def value(self, answer: bytes) -> T_co:
        """Decode the response.

        If the query failed, raises NotFound or InvalidRequest, without a seq.
        """
        decoded = query_results.decode_query_result(answer)
        if isinstance(decoded, query_results.Failure):
            # In a variable, the error would form a cycle that keeps a dropped store open.
            kind = class_of(decoded.code)
            raise with_reason(kind(decoded.message), decoded.reason, decoded.values)
        try:
            return self.read(decoded)
        except AttributeError, IndexError, KeyError, TypeError, ValueError, OverflowError:
            raise InvalidRequest("The server's response has an unexpected type.") from None


def prepare[T](
    query: queries.Query, options: ReadOptions, read: Callable[[Any], T]
) -> PreparedQuery[T]:
    query.check(LIMITS)
    return PreparedQuery(query, read, options and checked(options))


def prepare_page[T](
    query: queries.Query, options: ReadOptions, rows: Callable[[Any], Iterable[T]]
) -> PreparedQuery[Page[T]]:
    return prepare(query, options, lambda page: Page(tuple(rows(page)), page.next, page.seq))


def id_cursor(after: Cursor | None) -> Any:
    """Convert `after` to an id. A query string delivers the id as text."""
    if after is None:
        return None
    if isinstance(after, str) and re.fullmatch("[0-9]{1,19}", after):
        return int(after)
    return id_of(after)
