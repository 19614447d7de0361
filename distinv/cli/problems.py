"""What a command says when it fails, and with which exit status."""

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
    Rejected,
    ReservationExpired,
    Unavailable,
    UnknownCount,
    UnknownReservation,
    WatchCompacted,
)

DONE = 0
REFUSED = 1
WRONG = 2
UNAVAILABLE = 3


_ADVICE: dict[type[DistinvError], str] = {
    ReservationExpired: "its units are back, reserve them anew",
    UnknownReservation: "`distinv reservations` lists them",
    UnknownCount: "`distinv count list` lists them",
    CountBelowCommitted: "count it again, or release what is firmly reserved",
}
"""What to type is not known where the error is made."""
_TYPED = {
    "with put_item": "with `distinv items put`",
    "with put_location": "with `distinv locations put`",
}
"""Errors name methods, but here is somebody who types commands."""


class ServerStopped(DistinvError):
    """A server that had been running stopped by itself."""

    code = "server_stopped"


def exit_status(error: DistinvError) -> int:
    """See `distinv.cli.main`."""
    if isinstance(error, Rejected | NotFound | WatchCompacted):
        return REFUSED
    if isinstance(error, InvalidRequest) and error.seq is not None:
        return REFUSED  # only the state could tell
    if isinstance(error, Unavailable | OutcomeUnknown | ServerStopped | LogUnavailable):
        return UNAVAILABLE
    return WRONG


def describe(error: DistinvError) -> dict[str, Any]:
    """The error as one JSON object; `message` is one line that says what to do."""
    fields = plain_error(error)
    return {"code": fields.pop("code"), "message": _message(error), **fields}


def _message(error: DistinvError) -> str:
    text = str(error)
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
