"""The values of the option `times`, which says how to treat a column of dates."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.questions import answer
from distinv.layout import IGNORE
from distinv.model import Answer

USE = "use"
DAY_START = "day-start"
DAY_END = "day-end"
DAY_FIRST = "dmy"
MONTH_FIRST = "mdy"

AS_OF_NOW = Message("book the lines as of now")
_USE_LABELS = {
    USE: Message("book the lines at these times"),
    DAY_START: Message("book the lines at the start of their day"),
    DAY_END: Message("book the lines at the end of their day"),
}


class Choice(NamedTuple):
    """A value such as `day-end,mdy`."""

    use: str
    order: str
    """The order of day and month in a date such as 03/02/2026, or "" if it is not stated."""

    @classmethod
    def of(cls, text: str) -> Choice:
        """Split a value without checking it. It is one string so that it fits a command line."""
        use, _, order = text.partition(",")
        return cls(use.strip(), order.strip())

    @property
    def is_valid(self) -> bool:
        return self.use in (IGNORE, *_USE_LABELS) and self.order in ("", DAY_FIRST, MONTH_FIRST)


def check_times(times: object) -> None:
    """Raise InvalidRequest unless `times` maps headings to valid choices.

    Otherwise, a typo such as "ignroe" would count as a wish to use the column.
    """
    if isinstance(times, Mapping):
        are_texts = all(isinstance(text, str) for text in (*times, *times.values()))
        if are_texts and all(Choice.of(text).is_valid for text in times.values()):
            return
    raise InvalidRequest(
        Message(
            "times must map each heading to use, day-start, day-end or ignore, optionally followed "
            "by ',dmy' or ',mdy', not {value!r:.100}",
            value=times,
        )
    )


def answers_for(label: str, orders: list[str], *, has_clock: bool) -> tuple[Answer, ...]:
    """Return every way to treat a column, so that none of them leads to a further question."""
    uses = [USE] if has_clock else [DAY_START, DAY_END]
    answers = []
    for order in orders:
        for use in uses:
            effect = _USE_LABELS[use]
            if order == DAY_FIRST:
                effect = Message("{effect}, with the day before the month", effect=effect)
            elif order == MONTH_FIRST:
                effect = Message("{effect}, with the month before the day", effect=effect)
            value = f"{use},{order}" if order else use
            answers.append(answer(effect, times={label: value}))
    answers.append(answer(AS_OF_NOW, times={label: IGNORE}))
    return tuple(answers)
