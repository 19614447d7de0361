"""Problem responses (RFC 9457) for invalid requests and for inventory errors."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote

from starlette.responses import JSONResponse

from distinv.errors import DistinvError, OutcomeUnknown, StaleVersion
from distinv.http_errors import RETRY_AFTER_S, make_problem, problem_of

_WORDS = {
    "with put_item": "with PUT /items/SKU",
    "with put_location": "with PUT /locations/NAME",
    "`resolve(error.idempotency_key)`": "the `outcome` link",
}
"""Maps Python method names in error messages to the equivalent HTTP requests."""


class RequestError(Exception):
    """A request that the HTTP layer rejects before it reaches the inventory."""

    def __init__(
        self, status: int, code: str, detail: str, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.code = code
        self.detail = detail
        self.headers = dict(headers or {})


def busy(detail: str) -> RequestError:
    return RequestError(503, "busy", detail, {"Retry-After": str(RETRY_AFTER_S)})


def error_response(rejection: RequestError) -> JSONResponse:
    body, status, headers = make_problem(rejection.status, rejection.code, rejection.detail)
    return JSONResponse(body, status, headers | rejection.headers)


def problem(error: DistinvError, *, root: str = "", compared: bool = False) -> JSONResponse:
    """Return the HTTP problem response for an error.

    `root` is the application's mount path. `compared` is true for a conditional request.
    """
    is_stale = compared and isinstance(error, StaleVersion)
    body, status, headers = problem_of(error, 412 if is_stale else None)
    for method, request in _WORDS.items():
        body["detail"] = body["detail"].replace(method, request)
    if isinstance(error, OutcomeUnknown) and error.idempotency_key:
        body["outcome"] = f"{root}/outcomes/{quote(error.idempotency_key, safe='')}"
    return JSONResponse(body, status, headers)
