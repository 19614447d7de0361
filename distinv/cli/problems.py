"""Error messages and exit statuses of failed commands."""

from __future__ import annotations

from shlex import quote
from typing import Any

from distinv.api.json_values import plain_error
from distinv.errors import (
    CountBelowCommitted,
    DistinvError,
    InvalidRequest,
    LogUnavailable,
    NotFound,
    OutcomeUnknown,
    QuantityExceeded,
    Rejected,
    ReservationExpired,
    Unavailable,
    UnknownCount,
    UnknownReservation,
    WatchCompacted,
)

DONE = 0
REJECTED = 1
USAGE_ERROR = 2
UNAVAILABLE = 3


_ADVICE: dict[type[DistinvError], str] = {
    ReservationExpired: "the reserved units were released; create a new reservation",
    UnknownReservation: "list reservations with `distinv reservations`",
    UnknownCount: "list stocktakes with `distinv count list`",
    CountBelowCommitted: "recount the items, or release their committed reservations",
}
"""Advice for command-line users, by error type."""
_TYPED = {
    "with put_item": "with `distinv items put`",
    "with put_location": "with `distinv locations put`",
    "Use release to cancel": "Use `distinv release` to cancel",
    "with location or restock=False": "with --location or --no-restock",
    "or remove its line.": "or remove its line with `distinv count remove`.",
}
"""Maps Python method names in error messages to the equivalent CLI commands."""


class ServerStopped(DistinvError):
    """A running server stopped unexpectedly."""

    code = "server_stopped"


def exit_status(error: DistinvError) -> int:
    """Return the exit status for an error, as documented in `distinv.cli.main`."""
    if isinstance(error, Rejected | NotFound | WatchCompacted):
        return REJECTED
    if isinstance(error, InvalidRequest) and error.seq is not None:
        return REJECTED  # The request was invalid only because of the current state.
    if isinstance(error, Unavailable | OutcomeUnknown | ServerStopped | LogUnavailable):
        return UNAVAILABLE
    return USAGE_ERROR


def describe(error: DistinvError) -> dict[str, Any]:
    """Return the error as a JSON object whose `message` is one line, including any advice."""
    fields = plain_error(error)
    return {"code": fields.pop("code"), "message": _message(error), **fields}


def _message(error: DistinvError) -> str:
    text = _with_every_line(error) if isinstance(error, QuantityExceeded) else str(error)
    for note in getattr(error, "__notes__", ()):
        text += f". {note}" if text[-1:].isalnum() else f" {note}"
    text = " ".join(text.split())
    for method, command in _TYPED.items():
        text = text.replace(method, command)
    if type(error) in _ADVICE:
        text = f"{text.removesuffix('.')}: {_ADVICE[type(error)]}."
    if isinstance(error, OutcomeUnknown) and error.idempotency_key:
        command = f"distinv resolve {quote(error.idempotency_key)}"
        text = text.replace("resolve(error.idempotency_key)", command)
    if isinstance(error, WatchCompacted) and error.oldest_token:
        text += f" The oldest token is {error.oldest_token}."
    return text


def _with_every_line(error: QuantityExceeded) -> str:
    """Return the error's message, including the lines that the library omits for brevity."""
    from distinv.api.values import naming
    from distinv.inventory.protocol.rejections import message_of, reason_of

    message = message_of(*reason_of(error))
    return naming(message, error.shortages, len(error.shortages)) if message else str(error)
