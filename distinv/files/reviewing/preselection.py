"""The answers that a preview selects in advance. An unattended import never takes them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.doubts import UNUSED_NAMES, UNUSED_TIME, is_acknowledged
from distinv.files.timing.choices import Choice
from distinv.files.timing.unused import is_known_time
from distinv.layout import IGNORE, Layout
from distinv.model import Answer, Question

COUNT_DECIDES = Message(
    "The stock depends on this choice, because some items were counted after they were ordered. "
    "With their dates, those orders are not subtracted, since the count includes them. Orders "
    "that were not yet picked at the count need “as of now”."
)


class Preselection(NamedTuple):
    """A question that stays on the screen, and the answer that the preview uses."""

    question: Question
    answer: Answer


class OrderDates(NamedTuple):
    """The way to date a file's orders, and the reasons why a count could make it ambiguous."""

    choice: Preselection
    has_only_days: bool
    """Whether the column lacks times, so that each order is put at the start of its day."""
    has_rivals: bool
    """Whether another column could date the orders too."""


def likely_names(questions: Iterable[Question]) -> Preselection | None:
    """Return the answer that gives the items their names, if there is one."""
    for question in questions:
        if question.kind == UNUSED_NAMES and len(question.answers) > 1:
            return Preselection(question, question.answers[0])
    return None


def order_dates(questions: Sequence[Question], layout: Layout) -> OrderDates | None:
    """Return the way to use a recognized order date, unless its day and month are unclear."""
    uses = _uses_by_column(questions)
    known = [label for label in uses if is_known_time(label, of_movements=True)]
    if not known or any(is_acknowledged(label, layout) for label in known):
        return None
    label = next((label for label in known if layout.columns.get(label) == "date"), known[0])
    readings = uses[label]
    orders = {Choice.of(reading.answer.options["times"][label]).order for reading in readings}
    if len(orders) > 1:
        return None
    return OrderDates(readings[0], has_only_days=len(readings) > 1, has_rivals=len(uses) > 1)


def _uses_by_column(questions: Sequence[Question]) -> dict[str, list[Preselection]]:
    """Return the answers that date the lines, with a text that is true once they are selected."""
    uses: dict[str, list[Preselection]] = {}
    for question in questions:
        if question.kind not in (UNUSED_TIME, "time"):
            continue
        for offered in question.answers:
            for label, use in offered.options.get("times", {}).items():
                if use == IGNORE:
                    continue
                text = Message(
                    "with the dates under {label!r:.60}, reports show each order on its own day",
                    label=label,
                )
                reworded = evolve(question, text=text)
                uses.setdefault(label, []).append(Preselection(reworded, offered))
    return uses


def without_times_of(preselected: Preselection, layout: Layout) -> Layout:
    """Keep preselected dates out of a layout, because the next file may need "as of now"."""
    labels = preselected.answer.options.get("times", {})
    entries = {f"times.{label}" for label in labels}
    return evolve(
        layout,
        times={label: use for label, use in layout.times.items() if label not in labels},
        decided=tuple(entry for entry in layout.decided if entry not in entries),
    )
