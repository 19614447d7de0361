"""The question "Did the count include these goods?", which repeats a count's form."""

from collections.abc import Callable

from starlette.responses import Response

from distinv.errors import AnswerNeeded
from distinv.web.page.visit import Visit

_FIELD = "moved-"
"""The prefix of an answer's field. The subject of its question follows."""


def answers(visit: Visit) -> dict[str, str]:
    """Return the argument `moved` for the count that a form books."""
    return {
        name.removeprefix(_FIELD): side
        for name, side in visit.form.items()
        if name.startswith(_FIELD)
    }


def ask(visit: Visit, error: AnswerNeeded, recount_url: Callable[[str], str]) -> Response:
    """Show the questions. `recount_url` returns the address at which to count a SKU again."""
    questions = {_FIELD + question.subject: question for question in error.questions}
    return visit.render("late_count", 409, questions=questions, recount_url=recount_url)
