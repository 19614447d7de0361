"""The question "Did the count include these goods?", which repeats a count's form."""

from collections.abc import Mapping

from starlette.responses import Response

from distinv.errors import AnswerNeeded
from distinv.model import CountLine
from distinv.web.page.frame.visit import Visit

_FIELD = "moved-"
"""The prefix of an answer's field. The subject of its question follows."""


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
    return visit.render("counting/late_count", 409, questions=questions, lines=lines)
