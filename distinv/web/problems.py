"""Problem responses (RFC 9457) for invalid requests and for inventory errors."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from copy import copy
from typing import Any, Literal, TypeAlias
from urllib.parse import quote

from starlette.responses import JSONResponse

from distinv._util.messages import (
    FINISH_ADVICE,
    RESOLVE_ADVICE,
    default_text,
    respelled,
    set_text,
    text_of,
    translate,
)
from distinv.api.json_values import plain
from distinv.errors import (
    AnswerNeeded,
    DistinvError,
    OutcomeUnknown,
    StaleVersion,
    UnknownItem,
    UnknownLocation,
)
from distinv.files import questions
from distinv.http_errors import RETRY_AFTER_S, make_problem, problem_of
from distinv.inventory.protocol.rejections import Reason

_SPELLINGS = {
    "happened=True": '`"happened": true`',
    'against="{}"': '`"against": "{}"`',
    'against="none"': '`"against": "none"`',
    "update=True": '`"update": true`',
    "Pass location=": "Pass `location`",
    "Checkout.take_back": "POST /checkouts/SHOP/NUMBER/take-back",
    "expect or dispatch": "POST /expect or /dispatch",
    "dispatch, receive or close_incoming": "POST /dispatch, /receive or /incoming/REFERENCE/close",
    "they are lost, or have returned": "they are `lost` or `returned`, with `goods`",
}
_OWN_TEMPLATES = {
    **respelled([reason.template for reason in Reason], _SPELLINGS),
    default_text(UnknownItem): "The item does not exist. Create it with PUT /items/SKU first.",
    default_text(UnknownLocation): (
        "The location does not exist. Create it with PUT /locations/NAME first."
    ),
    Reason.NO_ITEM_YET.template: "There is no item {!r}: create it with PUT /items/SKU first.",
    Reason.NO_LOCATION_YET.template: (
        "There is no location {!r}: create it with PUT /locations/NAME first."
    ),
    "an import of counts requires a stocktake, and no other kind of import accepts one": (
        "an import of counts requires a stocktake, as `count=ID`, and no other kind of import "
        "accepts one"
    ),
    default_text(OutcomeUnknown): (
        "The command may have been applied. Use the `outcome` link to find out."
    ),
    FINISH_ADVICE.template: "call the `outcome` link to finish it and learn the outcome",
    RESOLVE_ADVICE.template: "Send it again with the same key, or use the `outcome` link.",
}
"""Replacements for the library's templates whose advice is different over HTTP."""

RequestCode: TypeAlias = Literal[
    "busy",
    "cannot_store",
    "credential_damaged",
    "credential_needed",
    "cross_site",
    "error",
    "https_required",
    "idempotency_key_required",
    "import_cut_short",
    "incomplete_body",
    "invalid_request",
    "method_not_allowed",
    "no_credentials",
    "no_such_path",
    "not_found",
    "permission_denied",
    "precondition_failed",
    "precondition_required",
    "too_large",
    "too_slow",
    "unknown_host",
    "unsupported",
    "unsupported_condition",
]
"""The codes of a `RequestError`. The OpenAPI document lists them with those of the exceptions."""


class RequestError(Exception):
    """A request that the HTTP layer rejects before it reaches the inventory."""

    def __init__(
        self, status: int, code: RequestCode, detail: str, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.code = code
        self.detail = detail
        self.headers = dict(headers or {})


def busy(detail: str) -> RequestError:
    return RequestError(503, "busy", detail, {"Retry-After": str(RETRY_AFTER_S)})


@contextmanager
def answers_as_json() -> Iterator[None]:
    """Spell the answers to a command's questions as fields of its body."""
    try:
        yield
    except AnswerNeeded as error:
        asked = [questions.respelled(question, _as_json) for question in error.questions]
        raise questions.asking(*asked) from None


def _as_json(options: Mapping[str, Any]) -> str:
    return json.dumps(plain(options))


def error_response(rejection: RequestError) -> JSONResponse:
    body, status, headers = make_problem(rejection.status, rejection.code, rejection.detail)
    return JSONResponse(body, status, headers | rejection.headers)


def problem(
    error: DistinvError, *, root: str = "", compared: bool = False, **fields: Any
) -> JSONResponse:
    """Return the HTTP problem response for an error.

    `root` is the application's mount path. `compared` is true for a conditional request.
    `fields` are added to the body.
    """
    is_stale = compared and isinstance(error, StaleVersion)
    reworded = copy(error)
    set_text(reworded, translate(text_of(error), _OWN_TEMPLATES))
    body, status, headers = problem_of(reworded, 412 if is_stale else None)
    if isinstance(error, OutcomeUnknown) and error.idempotency_key:
        body["outcome"] = f"{root}/outcomes/{quote(error.idempotency_key, safe='')}"
    return JSONResponse(body | fields, status, headers)
