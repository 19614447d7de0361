"""Conversion of errors to HTTP problem documents (RFC 9457), for any web framework.

A command that was definitely not applied becomes a 503 with Retry-After, and is safe to send again.
A command that may have been applied becomes a 504, and must only be sent again with the same
idempotency key.
"""

import re
from http import HTTPStatus
from math import ceil
from typing import Any, NamedTuple

from distinv.api.json_values import plain_error
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    ImportRejected,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    Rejected,
    TooManyKeys,
    Unavailable,
    VersionMismatch,
    WatchCompacted,
)

RETRY_AFTER_S = 1

_IPV6 = r"(?=[0-9a-f:]*::|(?:[0-9a-f]+:){7})[0-9a-f:]*[0-9a-f](?:%[\w.-]*\w)?"
_ADDRESS = re.compile(
    r"(?<![0-9.])[0-9]{1,3}(?:\.[0-9]{1,3}){3}(?::[0-9]{1,5})?(?![0-9])"
    rf"|\[{_IPV6}\](?::[0-9]{{1,5}})?|(?<![\w:]){_IPV6}(?!\w)"
)

_STATUSES: tuple[tuple[type[DistinvError], int], ...] = (
    (IdempotencyKeyReused, 422),
    (ImportRejected, 422),
    (TooManyKeys, 503),
    (Rejected, 409),
    (InvalidRequest, 400),
    (PermissionDenied, 403),
    (WatchCompacted, 410),
    (VersionMismatch, 502),
    (Unavailable, 503),
    (OutcomeUnknown, 504),
)


class Problem(NamedTuple):
    """An HTTP error response. Send `body` as JSON, with `status` and `headers`."""

    body: dict[str, Any]
    status: int
    headers: dict[str, str]


def problem_of(error: DistinvError, status: int | None = None) -> Problem:
    """Convert an error to an HTTP response.

    Args:
        error: The error to report.
        status: HTTP status code. The default is `status_of(error)`.

    Returns:
        The response. Its body includes the error's code and details, such as `shortages`. A 503
        response has a Retry-After header.
    """
    status = status or status_of(error)
    problem = make_problem(status, error.code, detail_of(error))
    problem.body.update(plain_error(error))
    if status == 503:
        after = error.retry_after if isinstance(error, Overloaded) else RETRY_AFTER_S
        problem.headers["Retry-After"] = str(max(1, ceil(after)))
    return problem


def detail_of(error: DistinvError) -> str:
    """Return an error's message on one line, with server addresses hidden.

    The message may be shown to a caller who has not been authenticated.
    """
    text = " ".join(str(error).split())
    is_about_the_request = isinstance(error, Rejected | NotFound | InvalidRequest | ImportRejected)
    return text if is_about_the_request else _ADDRESS.sub("(address hidden)", text)


def make_problem(status: int, code: str, detail: str) -> Problem:
    """Build an HTTP error response from a status, an error code and a message."""
    body = {"type": "about:blank", "title": HTTPStatus(status).phrase, "status": status}
    return Problem(
        {**body, "code": code, "detail": detail, "retryable": status in (429, 503)},
        status,
        {"Cache-Control": "no-store", "Content-Type": "application/problem+json"},
    )


def status_of(error: DistinvError) -> int:
    """Return the HTTP status code for an error, or 500 if no specific code applies."""
    if isinstance(error, NotFound):
        return 404
    return next((status for kind, status in _STATUSES if isinstance(error, kind)), 500)
