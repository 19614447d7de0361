"""Questions that an import asks when it cannot tell what a file means.

The importer states only the cause, and lists the answers as data. Each interface then words the
answers in its own terms, with its `Spelling`.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeAlias

from attrs import evolve

from distinv._util.messages import Message, join_messages
from distinv.errors import AnswerNeeded, InvalidQuantity
from distinv.import_report import ImportReport
from distinv.model import Answer, Question

Spelling: TypeAlias = Callable[[Mapping[str, Any]], str]
"""Returns the text with which a user of one interface passes these options of `import_file`."""

ANSWERS_SHOWN = 8
"""Maximum number of answers that a message lists for one question."""
QUESTIONS_SHOWN = 10
"""Maximum number of questions that a message lists."""


class UnclearQuantity(AnswerNeeded, InvalidQuantity):
    """A quantity has two readings. Its line is rejected with the code `invalid_quantity`."""

    @classmethod
    def of(cls, question: Question) -> UnclearQuantity:
        """Return the error that asks this question."""
        return cls(explain([question]), questions=(question,))


def answer(label: str, **options: Any) -> Answer:
    """Return an answer. `label` is a lower-case imperative, such as "ignore the column"."""
    return Answer(label, options)


CREATE_AS_WRITTEN = answer(Message("create all new items and locations as written"), create=True)


def creating(cause: str) -> Question:
    """Return a question that offers to create a doubtful item or location anyway."""
    return Question("create", "", cause, (CREATE_AS_WRITTEN,))


def advise_adding(cause: str) -> Message:
    return Message("{cause}; add the column to the file, or correct its heading", cause=cause)


def for_column(offered: Answer, label: str) -> Answer:
    """Add its column to the label of an answer, for a question about several columns."""
    text = Message("{effect} (column {label!r:.60})", effect=offered.label, label=label)
    return evolve(offered, label=text)


def shown_answers(question: Question) -> tuple[Answer, ...]:
    """Return the answers that a message lists. The last is among them, because it ends a doubt."""
    return question.answers[:-1][: ANSWERS_SHOWN - 1] + question.answers[-1:]


def asking(*questions: Question) -> AnswerNeeded:
    """Return an error that has the questions both as text for a log, and as data for a dialogue."""
    return AnswerNeeded(explain(questions), questions=questions)


def advice_to_report(option: str = "happened=True") -> Message:
    """Return the note of an import that lacks stock, with an interface's name for the option."""
    return Message(
        "if the rejected goods have already moved, import them with {option}, which books the "
        "missing units as a shortfall",
        option=option,
    )


def respelled(question: Question, spell: Spelling) -> Question:
    """Return the question with its answers in the terms of another interface.

    For example, Python's `times={"Date": "use"}` is `--when Date=use` on the command line.
    """
    answers = [evolve(offered, usage=spell(offered.options)) for offered in question.answers]
    return evolve(question, answers=tuple(answers))


def respelled_report(report: ImportReport, spell: Spelling) -> ImportReport:
    """Return the report with all its advice in the terms of another interface."""
    errors = list(report.errors)
    for index, error in enumerate(errors):
        if error.question is not None:
            question = respelled(error.question, spell)
            errors[index] = evolve(error, message=explain([question]), question=question)
    questions = [respelled(question, spell) for question in report.questions]
    doubts = [respelled(doubt, spell) for doubt in report.doubts]
    notes = list(report.notes)
    if (advice := advice_to_report()) in notes:
        notes[notes.index(advice)] = str(advice_to_report(spell({"happened": True})))
    return evolve(
        report,
        errors=tuple(errors),
        questions=tuple(questions),
        doubts=tuple(doubts),
        notes=tuple(notes),
    )


def explain(questions: Iterable[Question]) -> str:
    """Return a message with the cause and the answers of each question, one question per line."""
    asked = list(questions)
    lines = [_explain(question) for question in asked[:QUESTIONS_SHOWN]]
    if len(asked) > len(lines):
        lines.append(Message("There are {count} more questions.", count=len(asked) - len(lines)))
    return join_messages("\n", lines)


def _explain(question: Question) -> str:
    """Return the cause, followed by a sentence that says which option gives each answer.

    The result is English only. The page has no options, and shows the question's parts instead.
    """
    if not any(offered.options for offered in question.answers):
        return question.text
    shown = shown_answers(question)
    ways = [f"{offered.label} with `{offered.usage}`" for offered in shown]
    if omitted := len(question.answers) - len(shown):
        ways.append(f"choose one of {omitted} similar answers")
    advice = "; or ".join(ways)
    cause = question.text.removesuffix(".")
    return f"{cause}. {advice[0].upper()}{advice[1:]}."
