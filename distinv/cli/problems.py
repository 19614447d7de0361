"""Error messages and exit statuses of failed commands."""

from typing import Any

from distinv._util.messages import (
    FINISH_ADVICE,
    REBOOKED_ROW,
    RESOLVE_ADVICE,
    default_text,
    respelled,
    text_of,
    translate,
)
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
    UnknownIncoming,
    UnknownItem,
    UnknownLocation,
    UnknownReservation,
    WatchCompacted,
)

DONE = 0
REJECTED = 1
USAGE_ERROR = 2
UNAVAILABLE = 3
OUTCOME_UNKNOWN = 4


_ADVICE: dict[type[DistinvError], str] = {
    ReservationExpired: "the reserved units were released; create a new reservation",
    UnknownReservation: "list reservations with `distinv reservations`",
    UnknownCount: "list stocktakes with `distinv count list`",
    UnknownIncoming: "list them with `distinv incoming list --state all`",
    CountBelowCommitted: "recount the items, or release their committed reservations",
}
"""Advice for command-line users, by error type."""
_SPELLINGS = {
    "happened=True": "--happened",
    'against="': '--against "',
    "update=True": "--update",
    "`against`": "--against",
    "`goods`": "--goods",
    "Pass location=": "Pass --location",
    "Checkout.take_back, or ": "",
    "but occurred_at": "but --occurred-at",
    "up_to or multiple": "--up-to or --multiple",
    "up_to": "--up-to",
    "close_incoming": "incoming close",
    "needs a reference": "needs a --reference",
    "they are lost, or have returned": "they are lost or have returned, with --goods",
}
"""The options and commands for the Python names in the servers' rejections."""


class ServerStopped(DistinvError):
    """A running server stopped unexpectedly."""

    code = "server_stopped"


def exit_status(error: DistinvError) -> int:
    """Return the exit status for an error, as documented in `distinv.cli.main`."""
    if isinstance(error, Rejected | NotFound | WatchCompacted):
        return REJECTED
    if isinstance(error, InvalidRequest) and error.seq is not None:
        return REJECTED  # The request was invalid only because of the current state.
    if isinstance(error, OutcomeUnknown):
        return OUTCOME_UNKNOWN
    if isinstance(error, Unavailable | ServerStopped | LogUnavailable):
        return UNAVAILABLE
    return USAGE_ERROR


def describe(error: DistinvError) -> dict[str, Any]:
    """Return the error as a JSON object whose `message` is one line, including any advice."""
    fields = plain_error(error)
    return {"code": fields.pop("code"), "message": _message(error), **fields}


def _message(error: DistinvError) -> str:
    """Return an error's text, notes and advice as one line, in the terms of the command line."""
    if isinstance(error, QuantityExceeded):
        text = _with_every_line(error)
    else:
        text = translate(text_of(error), _own_templates())
    for note in getattr(error, "__notes__", ()):
        text += f". {note}" if text[-1:].isalnum() else f" {note}"
    # Spaces within a line stay, since they may be part of a SKU or of a key to be typed.
    text = " ".join([line.strip() for line in text.splitlines() if line.strip()])
    if type(error) in _ADVICE:
        text = f"{text.removesuffix('.')}: {_ADVICE[type(error)]}."
    if isinstance(error, WatchCompacted) and error.oldest_token:
        text += f" The oldest token is {error.oldest_token}."
    return text


def _own_templates() -> dict[str, str]:
    """Return replacements for the library's templates that name Python methods or arguments."""
    from distinv.inventory.protocol.rejections import Reason  # The command line starts without it.

    return {
        **respelled([reason.template for reason in Reason], _SPELLINGS),
        # `main` adds how to repeat the command.
        default_text(OutcomeUnknown): "The command may have been applied.",
        RESOLVE_ADVICE.template: "",
        **respelled([REBOOKED_ROW.template], {"`undo_import`": "`distinv import --undo`"}),
        FINISH_ADVICE.template: "repeating the command finishes it",
        default_text(UnknownItem): (
            "The item does not exist. Create it with `distinv items put` first."
        ),
        default_text(UnknownLocation): (
            "The location does not exist. Create it with `distinv locations put` first."
        ),
        Reason.NO_ITEM_YET.template: (
            "There is no item {!r}: create it with `distinv items put` first."
        ),
        Reason.NO_LOCATION_YET.template: (
            "There is no location {!r}: create it with `distinv locations put` first."
        ),
        Reason.NOTHING_STAYS_OPEN.template: (
            "At least one unit must stay open. Use `distinv release` to cancel the whole "
            "reservation."
        ),
        Reason.NOT_A_SALE.template: (
            "Seq {} is not a sale, so it cannot be reversed with --location or --no-restock."
        ),
        Reason.COUNT_UNCERTAIN.template: (
            "Stocktake {} has uncertain lines ({}), whose stock may have moved between the parts "
            "of their count: {}. Count each again with `distinv count record`, or say where the "
            "goods moved with --side SKU=counted or --side SKU=uncounted."
        ),
        Reason.COUNT_OUTDATED.template: (
            "The stocktake would remove {} of {!r} at {!r}, but only {} are on hand, because more "
            "has left since the count than was counted. Count it again, or remove its line with "
            "`distinv count remove`."
        ),
    }


def _with_every_line(error: QuantityExceeded) -> str:
    """Return the error's message, including the lines that the library omits for brevity."""
    from distinv.api.values import naming
    from distinv.inventory.protocol.rejections import message_of, reason_of

    message = message_of(*reason_of(error))
    return naming(message, error.shortages, len(error.shortages)) if message else str(error)
