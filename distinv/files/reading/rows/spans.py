"""The span of a row: the period in which its goods may have moved. It is booked at the end.

The options `hours` and `moved` narrow a span.
"""

import re
from collections.abc import Mapping
from datetime import datetime, timedelta, tzinfo
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv._util.times import parse_time
from distinv.api.arguments import time_us_of
from distinv.config import SECOND
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import datetime_of

NOW: Final = "now"
ASK: Final = "ask"
"""The words that the option `occurred_at` accepts instead of a time."""
UNDATED = "undated"
"""The name of the span of the rows without a date."""
NEW_RETURNS = "returns"
"""The name of the span of the undated returns whose sales are new too, as in a first export."""
RETURN_OF = "return:"
"""The start of the name of any other undated return's span. The order's reference follows."""
ORDER_OF = "order:"
"""The start of the name of the span in which an order has left. Its reference follows."""
ALL_ORDERS = "orders"
"""The key of `moved` for each order that has no answer of its own, as far as its span allows."""
PARTLY = "partly"
OPEN_START = 0
OPEN = 1 << 62
"""The end of a span that lasts until the booking. Only the servers know that time exactly."""
DAY_US = 86_400 * SECOND
UNDATED_NOTE_US = 14 * DAY_US
"""A delivery or an adjustment without a date is assumed to be imported within this time."""
USUAL_WAIT_US = 14 * DAY_US
"""Nearly every order is shipped within this time."""
BELIEVED_US = GRACE_US + 5 * SECOND
"""The age from which the servers believe a time, with a margin for this machine's clock."""
_HOURS = re.compile(r"(\d\d?):([0-5]\d)-(\d\d?):([0-5]\d)")


class Span(Struct, frozen=True, order=True, gc=False):
    start_us: int
    end_us: int
    name: str = ""
    """The key of the option `moved`, such as a day or `UNDATED`. An exact time needs none."""
    begins_on_own_day: bool = False
    """Whether an order's span begins on a day that its file states for the goods."""

    @property
    def is_of_a_day(self) -> bool:
        return self.name[:1].isdecimal()

    def contains(self, count_us: int) -> bool:
        """Return whether the goods may have moved on either side of a count."""
        return self.start_us < count_us <= self.end_us


UNDATED_LINE = Span(0, 0, UNDATED)
"""Stands for `Spans.undated`, which is known only after the rows have been read."""


class OpeningHours(NamedTuple):
    """The part of each day in which goods move, as times since midnight."""

    opening: timedelta
    closing: timedelta

    @classmethod
    def of(cls, text: object) -> OpeningHours:
        """Parse a text such as `09:00-18:00`. Raises InvalidRequest."""
        if found := _HOURS.fullmatch(str(text)):
            opening = timedelta(hours=int(found[1]), minutes=int(found[2]))
            closing = timedelta(hours=int(found[3]), minutes=int(found[4]))
            if opening < closing <= timedelta(days=1):
                return cls(opening, closing)
        raise InvalidRequest(
            Message(
                "hours must be a period within one day, such as '09:00-18:00', not {value!r:.60}",
                value=text,
            )
        )

    def __str__(self) -> str:
        minutes = [each // timedelta(minutes=1) for each in self]
        return "-".join([f"{each // 60:02}:{each % 60:02}" for each in minutes])

    def includes(self, other: OpeningHours) -> bool:
        return self.opening <= other.opening and other.closing <= self.closing

    def trim(self, span: Span, now_us: int, zone: tzinfo | None) -> Span:
        """Cut the closed hours from both ends of a span, unless that would leave nothing."""
        start_us = span.start_us
        if start_us != OPEN_START:
            today = self._on_day_of(start_us, 0, zone)
            day = today if start_us < today.end_us else self._on_day_of(start_us, 1, zone)
            start_us = max(start_us, day.start_us)
        latest_us = min(span.end_us, now_us)
        today = self._on_day_of(latest_us, 0, zone)
        day = today if latest_us > today.start_us else self._on_day_of(latest_us, -1, zone)
        end_us = day.end_us if day.end_us < latest_us else span.end_us
        if start_us > min(end_us, now_us):
            return span
        return Span(start_us, end_us, span.name)

    def _on_day_of(self, time_us: int, days_later: int, zone: tzinfo | None) -> Span:
        day = datetime_of(time_us).astimezone(zone).date() + timedelta(days=days_later)
        midnight = datetime(day.year, day.month, day.day, tzinfo=zone)
        opening_s, closing_s = [int((midnight + each).timestamp()) for each in self]
        # The span ends just before closing time, so that a count at that time follows its goods.
        return Span(opening_s * SECOND, closing_s * SECOND - 1)


def answered_span(text: str) -> Span:
    """Parse a value of `moved`, such as "after TIME, before TIME". Raises InvalidRequest."""
    span = Span(OPEN_START, OPEN)
    if text == PARTLY:
        return span
    for part in text.split(","):
        side, _, written = part.strip().partition(" ")
        if side not in ("before", "after"):
            raise InvalidRequest(
                Message(
                    "moved must map each day to 'before TIME', 'after TIME', both, or 'partly', "
                    "not {value!r:.100}",
                    value=text,
                )
            )
        if side == "before":
            span = replace(span, end_us=answered_time_us(written) - 1)
        else:
            span = replace(span, start_us=answered_time_us(written))
    return span


def answered_time_us(text: str) -> int:
    """Parse the time in an answer. Raises InvalidRequest."""
    try:
        return time_us_of(parse_time(text))
    except ValueError, OverflowError:
        raise InvalidRequest(
            Message("{text!r:.60} is not a time such as '2026-03-01 14:30+01:00'", text=text)
        ) from None


def written_answer(*, after_us: int | None = None, before_us: int | None = None) -> str:
    """Return the value of `moved` for goods that moved after one count, before one, or both."""
    sides = {"after": after_us, "before": before_us}
    parts = [
        f"{side} {datetime_of(time_us).astimezone().isoformat()}"
        for side, time_us in sides.items()
        if time_us
    ]
    return ", ".join(parts)


class Spans:
    """The spans of one file's lines."""

    def __init__(
        self,
        now_us: int = 0,
        *,
        hours: str | None = None,
        moved: Mapping[str, str] | None = None,
        zone: tzinfo | None = None,
        open_end_us: int = OPEN,
    ) -> None:
        self.now_us = now_us
        self.zone = zone
        """The zone of the times that have no offset, or None for the local zone."""
        self.hours = None if hours is None else OpeningHours.of(hours)
        self.answers = moved or {}
        self.open_end_us = open_end_us
        """The end of the spans that last until now."""
        self.undated = Span(now_us - UNDATED_NOTE_US, open_end_us, UNDATED)
        self._by_line: list[Span | None] = []
        self._narrowed: dict[Span, Span] = {}

    def record(self, line: int, span: Span) -> None:
        """Note the span of a line that has a date, but no exact time."""
        self._by_line += [None] * (line + 1 - len(self._by_line))
        self._by_line[line] = span

    def of_line(self, line: int) -> Span | None:
        return self._by_line[line] if line < len(self._by_line) else None

    def day_of(self, line: int) -> str | None:
        """Return the date of a line that is booked at no time of its own."""
        span = self.of_line(line)
        return span.name if span and span.is_of_a_day else None

    def narrowed(self, span: Span) -> Span:
        """Apply the opening hours, and the answer about this span."""
        if not span.name:
            return span
        if span not in self._narrowed:
            trimmed = self.hours.trim(span, self.now_us, self.zone) if self.hours else span
            self._narrowed[span] = self.answered(trimmed)
        return self._narrowed[span]

    def answered(self, span: Span) -> Span:
        """Apply the answer about this span."""
        answered = answered_span(self._answer_about(span))
        end_us = min(max(span.end_us, answered.start_us), answered.end_us)
        start_us = min(max(span.start_us, answered.start_us), end_us)
        return Span(start_us, end_us, span.name)

    def _answer_about(self, span: Span) -> str:
        if span.name not in self.answers and span.name.startswith(ORDER_OF):
            text = self.answers.get(ALL_ORDERS, PARTLY)
            common = answered_span(text)
            if common.start_us <= span.end_us and span.start_us <= common.end_us:
                return text
        return self.answers.get(span.name, PARTLY)

    def booking_time_us(self, span: Span) -> int | None:
        """Return the time at which to book a span, or None for the servers' present.

        The servers would take a very recent time for the present, so an earlier one is preferred.
        """
        span = self.narrowed(span)
        if span.end_us == OPEN:
            return None
        if span.end_us == self.open_end_us and self._answer_about(span) == PARTLY:
            return span.end_us
        return max(span.start_us, min(span.end_us, self.now_us - BELIEVED_US))

    def own_time_us(self, span: Span) -> int | None:
        """Return a time on a span's first day, both in the file's time zone and in the local one.

        Returns None if the span ends on that day anyway, or follows a count of a later day.
        """
        day = datetime_of(span.start_us).astimezone(self.zone).date()
        midnight_us = int(datetime(day.year, day.month, day.day).timestamp()) * SECOND
        narrowed = self.narrowed(span)
        if narrowed.end_us < midnight_us + DAY_US or narrowed.start_us >= span.start_us + DAY_US:
            return None
        return max(narrowed.start_us, midnight_us)

    def shown(self, time_us: int) -> str:
        """Return a time for the text of a question."""
        return f"{datetime_of(time_us).astimezone(self.zone):%Y-%m-%d %H:%M}"
