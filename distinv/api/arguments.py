"""From Python arguments to rows: plain str and int of whatever stands for them exactly.

What does not fit is handed on unchanged: the checks of `commands` name the error.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from operator import index
from typing import Any

from distinv.config import SECOND
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import commands
from distinv.inventory.protocol.commands import About, LineRow
from distinv.inventory.protocol.rules import LIMITS, check_text
from distinv.model import EPOCH, AttributeValue, Count, Cursor, Line, Lines, Reservation


def text(value: Any) -> Any:
    """A plain str of any kind of str (an enum's, a data frame's); the checks judge the rest."""
    return str.__str__(value) if isinstance(value, str) and type(value) is not str else value


def whole(value: Any) -> Any:
    """A plain int of anything that is exactly one, but not of a bool; the checks judge the rest."""
    if type(value) is int or value is None or isinstance(value, bool):
        return value
    try:
        return index(value)
    except TypeError:
        return value


def rows_of(lines: Lines) -> tuple[LineRow, ...]:
    if type(lines) is dict or isinstance(lines, Mapping):
        # What nearly every line is like is told here, without a call.
        rows = [
            LineRow(
                sku if type(sku) is str else text(sku),
                quantity if type(quantity) is int else whole(quantity),
            )
            for sku, quantity in lines.items()
        ]
        return tuple(rows)
    if isinstance(lines, Line):
        lines = (lines,)
    if isinstance(lines, str | bytes) or not isinstance(lines, Iterable):
        raise InvalidRequest(f"Lines are a mapping from sku to quantity, or Line values: {lines!r}")
    rows = []
    for line in lines:
        if not isinstance(line, Line):
            raise InvalidRequest(
                f"A line must be a Line(sku, quantity, location), not {line!r:.60}."
            )
        rows.append(LineRow(text(line.sku), whole(line.quantity), text(line.location)))
    return tuple(rows)


_OPTIONS = frozenset({"reason", "reference", "note", "occurred_at", "idempotency_key"})
"""Those of `calls.CommandOptions`."""


def check_keywords(options: Mapping[str, Any], known: frozenset[str], what: str) -> None:
    """Raises TypeError for a keyword that `**options` has collected and that is not `known`."""
    if not options.keys() <= known:
        unknown, names = min(options.keys() - known), ", ".join(sorted(known))
        raise TypeError(f"there is no option {unknown!r}: {what} takes {names}")


def about_of(options: Mapping[str, Any]) -> About:
    """What the options of a command say about it, its key aside. Raises TypeError for others."""
    if not options:
        return commands.NOTHING
    check_keywords(options, _OPTIONS, "a command")
    reason, reference, note = (options.get(name) for name in ("reason", "reference", "note"))
    at = options.get("occurred_at")
    if reason is None and reference is None and note is None and at is None:
        return commands.NOTHING
    for what, value in (("A reason", reason), ("A reference", reference), ("A note", note)):
        if value is not None:
            check_text(what, value, LIMITS.note_chars)
    occurred_at_us = None if at is None else time_us_of(at)
    return About(text(reason) or "", text(reference) or "", text(note) or "", occurred_at_us)


def filled(about: About, common: About) -> About:
    return About(
        about.reason or common.reason,
        about.reference or common.reference,
        about.note or common.note,
        common.occurred_at_us if about.occurred_at_us is None else about.occurred_at_us,
    )


def time_us_of(at: datetime) -> int:
    if not isinstance(at, datetime) or at.tzinfo is None:
        raise InvalidRequest("A time must be a datetime with a time zone.")
    return (at - EPOCH) // timedelta(microseconds=1)


def duration_us(what: str, seconds: float) -> int:
    """Seconds as microseconds. Raises InvalidRequest."""
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds < 1e12:
        raise InvalidRequest(f"{what} must be a positive number of seconds, not {seconds!r:.60}.")
    return max(1, round(seconds * SECOND))


def number_of(value: Any) -> Any:
    """The number of a reservation or a stocktake, or of what is known by one."""
    return whole(value.id if isinstance(value, Reservation | Count) else value)


def attributes_of(
    attributes: Mapping[str, AttributeValue] | None,
) -> dict[str, AttributeValue] | None:
    if attributes is None:
        return None
    if not isinstance(attributes, Mapping):
        raise InvalidRequest("attributes must be a mapping.")
    for name in attributes:
        check_text("An attribute's name", name, LIMITS.name_chars)
    return {text(name): attributes[name] for name in sorted(attributes)}


def pair_of(key: tuple[str, str]) -> tuple[str, str]:
    if not isinstance(key, tuple | list) or len(key) != 2:
        raise InvalidRequest(f"A key must be a sku or (sku, location), not {key!r:.60}.")
    return text(key[0]), text(key[1])


def level_cursor(after: Cursor) -> tuple[str, str]:
    """A page's `next`, or a sku: after all of its levels."""
    if isinstance(after, str):
        return text(after), "\U0010ffff"
    sku, location = after if isinstance(after, tuple) and len(after) == 2 else (None, None)
    if not isinstance(sku, str) or not isinstance(location, str):
        raise InvalidRequest("after must be a sku or the `next` of a page of levels.")
    return sku, location


def ledger_cursor(after: Cursor, newest_first: bool) -> tuple[int, int]:
    """A page's `next`, or a seq: beyond all of its lines in the direction of the list."""
    if isinstance(after, int) and not isinstance(after, bool):
        return (after, 0) if newest_first else (after, 1 << 32)
    if isinstance(after, tuple) and len(after) == 2:
        seq, line = after
        if isinstance(seq, int) and isinstance(line, int):
            return seq, line
    raise InvalidRequest("after must be a seq or the `next` of a page of the ledger.")
