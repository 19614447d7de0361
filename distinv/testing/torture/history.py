"""The history of client requests and responses, stored as JSON Lines with one `Call` per line.

The format is documented in docs/extend/contributing.md, so that other checkers can read it.
"""

import os
from collections.abc import Iterable
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias

import msgspec

from distinv.errors import ConfigError

Arguments: TypeAlias = dict[str, Any]
Answer: TypeAlias = dict[str, Any]


OUTCOMES = (
    "accepted",  # executed at `seq`
    "refused",  # rejected at `seq`, or before being sent if there is no seq
    "unavailable",  # definitely not executed, now or later
    "unknown",  # possibly executed; `key` can be passed to `resolve`
    "abandoned",  # cancelled by the caller before the response
    "none",  # result of `resolve` for a command that had no effect
    "value",  # result of a query
    "error",  # an error that a client must never see
)


class Call(msgspec.Struct, frozen=True):
    """A client call and its result. Times are in microseconds on a shared monotonic clock.

    Attributes:
        start: Time of the invocation.
        operation: Name of the client method.
        arguments: The method's arguments.
        answer: The response. Its "outcome" field says how the call ended.
    """

    client: str
    """Name of the client. Each client's commands take effect in the order in which the history
    lists them.
    """
    start: int
    end: int | None
    """Time of the response, or None if the caller received none."""
    operation: str
    arguments: Arguments
    answer: Answer
    seq: int | None = None
    """The command's seq or, for a query, the seq that the result reflects."""

    @property
    def outcome(self) -> str:
        return str(self.answer.get("outcome", ""))

    @property
    def reference(self) -> str:
        return str(self.arguments.get("reference") or "")

    @property
    def key(self) -> str:
        """The caller-supplied idempotency key, or an empty string."""
        return str(self.arguments.get("key") or "")

    @property
    def is_command(self) -> bool:
        return self.operation in COMMANDS

    def describe(self) -> str:
        """Return the call as one line of JSON, as it appears in a history file."""
        return _ENCODER.encode(self).decode()


class _Server(msgspec.Struct):
    name: str
    seq: int
    digest: str
    state_digest: str


_LEVELS = list[tuple[str, str, int, int]]
_ROWS: dict[str, tuple[str, Any]] = {
    "levels": ("levels", _LEVELS),
    "ledger": ("entries", list[tuple[int, str, str, int, int, str, str]]),
    "servers": ("servers", list[_Server]),
}
"""Maps each query operation to the name and type of the response field that contains the rows."""


class _Named(msgspec.Struct, kw_only=True):
    reference: str | None = None
    occurred_at: Annotated[datetime, msgspec.Meta(tz=True)] | None = None
    key: str | None = None
    happened: bool = False


class _PutItem(_Named):
    sku: str


class _PutLocation(_Named):
    name: str


class _Lines(_Named):
    lines: dict[str, int]
    location: str = "main"


class _SetOnHand(_Named):
    sku: str
    quantity: int
    location: str = "main"
    if_on_hand: int = 0


class _Transfer(_Named):
    lines: dict[str, int]
    source: str
    destination: str


class _OpenCount(_Named):
    location: str = "main"


class _Order(_Lines):
    locations: list[str] | None = None
    split: bool = True
    keep: int = 0


class _Reserve(_Order, kw_only=True):
    commit: bool


class _OfReservation(_Named):
    reservation: int
    lines: dict[str, int] | None = None


class _Reverse(_Named):
    seq: int
    lines: dict[str, int] | None = None


class _OfCount(_Named):
    count: int


_MOVEMENTS: dict[str, Any] = {
    "receive": _Lines,
    "ship": _Order,
    "adjust": _Lines,
    "set_on_hand": _SetOnHand,
    "transfer": _Transfer,
}
_PARTS: dict[str, Any] = {
    **_MOVEMENTS,
    "reverse": _Reverse,
    "reserve": _Reserve,
    "backorder": _Lines,
    **dict.fromkeys(("amend", "commit", "fulfill", "release"), _OfReservation),
    **dict.fromkeys(
        ("record_count", "remove_from_count", "apply_count", "discard_count"), _OfCount
    ),
}
"""Schema of the arguments of each operation that can be a part of `execute`."""


class _Part(msgspec.Struct):
    operation: str
    arguments: Arguments

    def __post_init__(self) -> None:
        if self.operation not in _PARTS:
            known = ", ".join(_PARTS)
            raise ValueError(f"unknown operation {self.operation!r}; expected one of {known}")


class _Execute(_Named):
    operations: list[_Part]

    def __post_init__(self) -> None:
        """Reject an ordinary cart. A history shows only the expiries that pay off a shortfall."""
        if any(part.arguments.get("happened") for part in self.operations):
            return
        for part in self.operations:
            if part.operation == "reserve" and not part.arguments.get("commit"):
                raise ValueError("a reservation must have commit=true")


class _Levels(msgspec.Struct):
    keys: list[tuple[str, str]]
    read: Literal["linearizable", "local"] = "linearizable"
    min_seq: int = 0


class _Resolve(msgspec.Struct):
    key: str


COMMANDS: dict[str, Any] = {
    "put_item": _PutItem,
    "put_location": _PutLocation,
    **_MOVEMENTS,
    "open_count": _OpenCount,
    "execute": _Execute,
}
"""The operations that are assigned a seq, and the schemas of their arguments."""
_ARGUMENTS: dict[str, Any] = {
    **COMMANDS,
    "levels": _Levels,
    "ledger": Arguments,
    "resolve": _Resolve,
    "servers": Arguments,
}
"""Schema of the arguments that the checker reads, by operation. Extra arguments are allowed."""

_ENCODER = msgspec.json.Encoder()
_DECODER = msgspec.json.Decoder(Call)


def decoded(arguments: Arguments) -> Arguments:
    """Return a copy of the arguments in which `occurred_at` is a datetime instead of text."""
    at = arguments.get("occurred_at")
    return arguments | ({"occurred_at": msgspec.convert(at, datetime)} if at else {})


def write_history(path: str | os.PathLike[str], calls: Iterable[Call]) -> None:
    """Write the calls, which must be in order of start time, as one JSON object per line."""
    with open(path, "wb") as file:
        for call in calls:
            file.write(_ENCODER.encode(call) + b"\n")


def read_history(path: str | os.PathLike[str]) -> list[Call]:
    """Read a history file. Raise ConfigError with the line number if it is invalid."""
    try:
        lines = Path(path).read_bytes().splitlines()
    except OSError as error:
        raise ConfigError(f"cannot read the history {path}: {error.strerror}") from error
    return [_read_line(line, f"{path}:{number}") for number, line in enumerate(lines, 1) if line]


def _read_line(line: bytes, where: str) -> Call:
    try:
        call = _DECODER.decode(line)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ConfigError(f"{where}: invalid call: {error}") from None
    if call.operation not in _ARGUMENTS:
        known = ", ".join(_ARGUMENTS)
        raise ConfigError(f"{where}: unknown operation {call.operation!r}; expected one of {known}")
    if call.outcome not in OUTCOMES:
        raise ConfigError(f"{where}: the outcome must be one of {', '.join(OUTCOMES)}")
    if call.end is not None and call.end < call.start:
        raise ConfigError(f"{where}: the call ends before it starts")
    try:
        _check_answer(call)
    except msgspec.ValidationError as error:
        raise ConfigError(f"{where}: invalid answer field: {error}") from None
    try:
        _check_arguments(call)
    except msgspec.ValidationError as error:
        raise ConfigError(f"{where}: invalid arguments field: {error}") from None
    return call


def _check_arguments(call: Call) -> None:
    """Raise msgspec.ValidationError if the arguments do not match the operation's schema."""
    if call.is_command and call.outcome == "refused" and call.seq is None:
        return  # The client rejected the command before sending it, perhaps for invalid arguments.
    msgspec.convert(call.arguments, _ARGUMENTS[call.operation])
    if call.operation == "execute":
        for part in call.arguments["operations"]:
            msgspec.convert(part["arguments"], _PARTS[part["operation"]])


def _check_answer(call: Call) -> None:
    """Raise msgspec.ValidationError if the response does not match the operation's schema."""
    answer = call.answer
    msgspec.convert(answer.get("shortfalls", ()), list[tuple[str, str, int]])
    if call.outcome == "value" and call.operation in _ROWS:
        name, form = _ROWS[call.operation]
        msgspec.convert(answer.get(name), form)
    elif call.outcome in ("accepted", "refused"):
        for name in ("levels", "shortages"):
            msgspec.convert(answer.get(name, ()), _LEVELS)
        msgspec.convert(answer.get("code", ""), str)
        msgspec.convert(answer.get("reservations", ()), list[tuple[int, str, int, int]])
