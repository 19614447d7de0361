"""The question "Did the count include these goods?", which repeats a count's form."""

from collections.abc import Mapping
from datetime import datetime
from functools import partial
from typing import NamedTuple

from starlette.responses import Response

from distinv._util.messages import Message
from distinv.errors import AnswerNeeded
from distinv.files.booking.history.rebookings import reference_of
from distinv.model import CountLine
from distinv.web.page.frame.language import Language
from distinv.web.page.frame.rendering import macros
from distinv.web.page.frame.visit import Visit

_FIELD = "moved-"
"""The prefix of an answer's field. The subject of its question follows."""
_TIME_VALUES = "booked", "moved", "time", "earlier", "later"
"""The values of a question or an answer that are times, in the zone of this process."""


class Wording(NamedTuple):
    """A translated message that is not formatted yet."""

    template: str
    values: Mapping[str, object]


def answers(visit: Visit) -> dict[str, str]:
    """Return the argument `moved` for the count that a form books."""
    return {
        name.removeprefix(_FIELD): side
        for name, side in visit.form.items()
        if name.startswith(_FIELD)
    }


def ask(visit: Visit, error: AnswerNeeded, lines: Mapping[str, CountLine]) -> Response:
    """Show the questions. `lines` has a stocktake's lines by SKU, and none for a single count."""
    questions = {_FIELD + question.subject: question for question in error.questions}
    wording = partial(_with_local_times, visit.language)
    return visit.render(
        "counting/late_count", 409, questions=questions, lines=lines, wording=wording
    )


def _with_local_times(language: Language, text: str) -> Wording:
    """Translate a message, and mark its times so that the browser shows them in its own zone."""
    assert isinstance(text, Message)
    values = dict(text.values)
    for name, value in text.values.items():
        if name in _TIME_VALUES:
            time = datetime.fromisoformat(str(value)).astimezone()
            values[name] = macros("frame/parts", language).time(time)
        elif isinstance(value, Message):
            values[name] = language.translate(value)
    template = language.templates.get(text.template, text.template)
    return Wording(template[:1].upper() + template[1:], values)


async def has_rebooked(visit: Visit, after_seq: int) -> bool:
    """Return whether the form's answers have moved imported goods before the count."""
    for span in answers(visit):
        if await visit.client.ledger(reference=reference_of(span), since=after_seq + 1, limit=1):
            return True
    return False
