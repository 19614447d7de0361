"""Conversion of the arguments that name a moment in the history, and of cursors that pin one.

A pinning cursor is a `(sku, location)` pair like any other level cursor. Its location is followed
by a NUL character, which no name contains, and by the pins as JSON.
"""

from datetime import date, datetime, time

import msgspec

from distinv._util.times import DAY_END, DAY_START, on_local_day
from distinv.api.arguments import exact_int, level_cursor, time_us_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.queries import Moment, Pin
from distinv.inventory.protocol.query_results import PastLevels
from distinv.model import Cursor

_decode_pins = msgspec.json.Decoder(tuple[Pin, ...]).decode


def start_of(value: int | datetime | date | None) -> int | datetime | None:
    """Replace a date with the first instant of that local day. Other values stay as they are."""
    return _without_date(value, DAY_START)


def end_of(value: int | datetime | date | None) -> int | datetime | None:
    """Replace a date with the last instant of that local day. Other values stay as they are."""
    return _without_date(value, DAY_END)


def _without_date(value: int | datetime | date | None, edge: time) -> int | datetime | None:
    if isinstance(value, date) and not isinstance(value, datetime):
        return on_local_day(value, edge)
    return value


def moment_of(name: str, value: int | datetime | None) -> Moment:
    """Convert the argument `name`. Raises InvalidRequest if it is neither a seq nor a time."""
    if isinstance(value, datetime):
        return Moment(time_us_of(value), is_time=True)
    seq = exact_int(value)
    if type(seq) is not int or not 0 <= seq < 1 << 63:
        raise InvalidRequest(
            f"`{name}` must be a seq or a datetime with a time zone, or a date, not {value!r:.60}. "
            f"For a day, pass {name}={_example_date(value)!r}."
        )
    return Moment(seq, is_time=False)


def _example_date(value: object) -> date:
    try:
        return datetime.fromisoformat(str(value)).date()
    except ValueError:
        return date(2026, 1, 31)


def pinning_cursor(page: PastLevels) -> Cursor | None:
    if page.next is None:
        return None
    return page.next[0], f"{page.next[1]}\0{msgspec.json.encode(page.pins).decode()}"


def split_cursor(after: Cursor | None) -> tuple[tuple[str, str] | None, tuple[Pin, ...]]:
    """Return the level cursor in `after`, and its pins if it has any."""
    if after is None:
        return None, ()
    sku, rest = level_cursor(after)
    location, is_pinned, pins = rest.partition("\0")
    try:
        return (sku, location), _decode_pins(pins) if is_pinned else ()
    except msgspec.MsgspecError, ValueError:
        raise InvalidRequest(
            "`after` must be a SKU, or the `next` cursor of a previous page."
        ) from None
