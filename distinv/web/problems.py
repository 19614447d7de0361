"""The problem documents of this application: its own refusals, and errors in its terms."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote

from starlette.responses import JSONResponse

from distinv.errors import DistinvError, OutcomeUnknown, StaleVersion
from distinv.http_errors import RETRY_AFTER_S, make_problem, problem_of

_WORDS = {
    "with put_item": "with PUT /items/SKU",
    "with put_location": "with PUT /locations/NAME",
    "`resolve(error.idempotency_key)`": "at the link `outcome`",
}
"""Errors name methods, but here is somebody who sends requests."""


class Refused(Exception):
    """The request itself is refused, before any inventory hears of it."""

    def __init__(
        self, status: int, code: str, detail: str, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.code = code
        self.detail = detail
        self.headers = dict(headers or {})


def busy(detail: str) -> Refused:
    return Refused(503, "busy", detail, {"Retry-After": str(RETRY_AFTER_S)})


def refusal(refused: Refused) -> JSONResponse:
    body, status, headers = make_problem(refused.status, refused.code, refused.detail)
    return JSONResponse(body, status, headers | refused.headers)


def problem(error: DistinvError, *, root: str = "", compared: bool = False) -> JSONResponse:
    """`root`: where the application is mounted. `compared`: the request had a condition."""
    is_stale = compared and isinstance(error, StaleVersion)
    body, status, headers = problem_of(error, 412 if is_stale else None)
    for method, request in _WORDS.items():
        body["detail"] = body["detail"].replace(method, request)
    if isinstance(error, OutcomeUnknown) and error.idempotency_key:
        body["outcome"] = f"{root}/outcomes/{quote(error.idempotency_key, safe='')}"
    return JSONResponse(body, status, headers)
