"""The values of the option `times`, which says how to treat a column of dates."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.date_spellings import DAY_FIRST, MONTH_FIRST
from distinv.files.questions import answer
from distinv.layout import IGNORE
from distinv.model import Answer

USE = "use"
DAY_START = "day-start"
DAY_END = "day-end"

_USES = (IGNORE, USE, DAY_START, DAY_END)


class Choice(NamedTuple):
    """A value such as `day-end,mdy`."""

    use: str
    order: str | None
    """The order of day and month in a date such as 03/02/2026, or None if it is not stated."""

    @classmethod
    def of(cls, text: str) -> Choice:
        """Split a value without checking it. It is one string so that it fits a command line."""
        use, _, order = text.partition(",")
        return cls(use.strip(), order.strip() or None)

    @property
    def is_valid(self) -> bool:
        return self.use in _USES and self.order in (None, DAY_FIRST, MONTH_FIRST)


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


def answers_for(label: str, orders: Sequence[str | None]) -> list[Answer]:
    """Return the answers that use a column, one for each possible order of day and month."""
    answers = []
    for order in orders:
        effect = Message("use the dates under {label!r:.60}", label=label)
        if order == DAY_FIRST:
            effect = Message("{effect}, with the day before the month", effect=effect)
        elif order == MONTH_FIRST:
            effect = Message("{effect}, with the month before the day", effect=effect)
        answers.append(answer(effect, times={label: f"{USE},{order}" if order else USE}))
    return answers
