"""The question "Did the count include these goods?", which repeats a count's form."""

from collections.abc import Mapping
from datetime import datetime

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
    return visit.render("counting/late_count", 409, questions=questions, lines=lines, shown=_shown)


def _shown(text: Message, language: Language) -> dict[str, object]:
    """Return a message's values, with times that the browser will show in its own zone."""
    values = dict(text.values)
    for name, value in text.values.items():
        if name in _TIME_VALUES:
            time = datetime.fromisoformat(str(value)).astimezone()
            values[name] = macros("frame/parts", language).time(time)
        elif isinstance(value, Message):
            values[name] = language.translate(value)
    return values


async def has_rebooked(visit: Visit, after_seq: int) -> bool:
    """Return whether the form's answers have moved imported goods before the count."""
    for span in answers(visit):
        if await visit.client.ledger(reference=reference_of(span), since=after_seq + 1, limit=1):
            return True
    return False
