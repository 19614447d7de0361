"""Shows all of a file's questions "Had this order left when you counted?" as one list of ticks."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from distinv.files.booking.counts.moved import LEFT_BEFORE_COUNT, ticked_answer
from distinv.files.reading.rows.spans import ORDER_OF
from distinv.model import Answer, Question

_FIELD = "answer-orders"
_ORDERS_SHOWN = 200


class OrderTick(NamedTuple):
    field: str
    question: Question
    others: dict[str, Answer]
    """The answers besides yes and no, such as between two counts, by their fields."""


class OrderTicks:
    def __init__(self, questions: Sequence[Question]) -> None:
        asked = [question for question in questions if question.kind == LEFT_BEFORE_COUNT]
        self.orders = [_tick(number, each) for number, each in enumerate(asked[-_ORDERS_SHOWN:])]
        """The latest orders, since those are the likeliest to have been on the shelf."""
        self.common: list[Answer] = []
        """The answers that settle all the orders."""
        for answer in asked[0].answers if asked else ():
            if not _is_about(answer, asked[0]) and all(answer in each.answers for each in asked):
                self.common.append(answer)

    def fields(self) -> dict[str, str]:
        """Return the fields of the list, as they are before the visitor has changed any."""
        names = [name for order in self.orders for name in (order.field, *order.others)]
        return dict.fromkeys([_FIELD, *names] if names else [], "")

    def answer_in(self, form: Mapping[str, str]) -> Answer | None:
        """Return the visitor's answer, or None if the list is untouched."""
        for number, answer in enumerate(self.common):
            if form.get(_FIELD) == str(number):
                return answer
        if not any(form.get(name) for name in self.fields()):
            return None
        options: dict[str, Any] = {}
        gone = 0
        for order in self.orders:
            yes, no = order.question.answers[:2]
            chosen = yes if form.get(order.field) else no
            chosen = next((order.others[name] for name in order.others if form.get(name)), chosen)
            gone += chosen is yes
            options = chosen.added_to(options)
        return ticked_answer(options, gone=gone, total=len(self.orders))


def _tick(number: int, question: Question) -> OrderTick:
    field = f"left-{number}"
    others = [answer for answer in question.answers[2:] if _is_about(answer, question)]
    return OrderTick(field, question, {f"{field}-{n}": each for n, each in enumerate(others)})


def _is_about(answer: Answer, question: Question) -> bool:
    return ORDER_OF + question.subject in answer.options.get("moved", ())
