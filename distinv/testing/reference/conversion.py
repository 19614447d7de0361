"""Conversion between the model's dictionaries and distinv's own types."""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import cache
from typing import Any

import attrs

from distinv import calls
from distinv.api.memos import set_memo
from distinv.errors import DistinvError
from distinv.inventory.protocol.commands import parse_session_key
from distinv.model import EPOCH, Reservation
from distinv.testing.reference.archiving import archive_call
from distinv.testing.reference.declarations import Operation
from distinv.testing.reference.rows import Row
from distinv.testing.reference.stock import overwrite_call


def build(operations: Sequence[Operation], key: str | None = None) -> calls.Call[Any]:
    """Build the `Call` for a single operation, or an `execute` call for several."""
    if len(operations) > 1:
        return calls.execute([build([operation]) for operation in operations], idempotency_key=key)
    name, arguments = operations[0]
    if name == "archive":
        return archive_call(**arguments)
    if name == "set_memo":
        return set_memo(**arguments)
    if name == "overwrite":
        return overwrite_call(**arguments, idempotency_key=key)
    if name == "amend_as_read":
        seen = Reservation(arguments["reservation"], "held", arguments["as_read"], None, EPOCH)
        return calls.amend(seen, arguments["lines"], location=arguments["location"])
    call: calls.Call[Any] = getattr(calls, name)(**arguments, idempotency_key=key)
    return call


def plain(value: Any) -> Any:
    """Convert a distinv value or error to the model's dictionaries and lists."""
    kind: type = type(value)
    if kind is int or value is None:  # The most common values come first, for speed.
        return value
    if kind is str:
        return _plain_text(value)
    if kind is tuple or kind is list:
        return [plain(element) for element in value]
    if names := _predicted_fields(kind):
        return {name: plain(getattr(value, name)) for name in names}
    if isinstance(value, DistinvError):
        return _plain_error(value)
    if isinstance(value, Mapping):
        return {name: plain(element) for name, element in value.items()}
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(microseconds=1)
    return value


def _plain_text(text: str) -> str | None:
    """Hide the implicit key of a command that was sent without one. The model cannot predict it."""
    if ":" in text and parse_session_key(text):
        return None
    return text


def _plain_error(error: DistinvError) -> Row:
    """Return an error's code and attributes.

    The model predicts neither the message and its notes, nor the values in them.
    """
    row = {"code": error.code}
    for name, value in vars(error).items():
        if name.lstrip("_") not in ("reason", "obstacles") and name != "__notes__":
            row[name] = plain(value)
    return row


@cache
def _predicted_fields(kind: type) -> list[str]:
    """Return the attributes of a value class that the model predicts, and none for other types."""
    if not attrs.has(kind):
        return []
    return [field.name for field in attrs.fields(kind) if field.eq and field.name != "token"]


def all_pages(page: Callable[..., Any], /, **arguments: Any) -> list[Row]:
    """Call a paged query until the last page, and return all rows."""
    rows: list[Row] = []
    after = None
    for _ in range(1_000):
        result = page(after=after, **arguments)
        rows += plain(result.items)
        after = result.next
        if after is None:
            return rows
    raise AssertionError("the query returned more than 1,000 pages")
