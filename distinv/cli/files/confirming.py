"""The dialog in which a person at a terminal corrects and confirms the layout of a file."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from select import select
from typing import Any, NamedTuple

from distinv.cli.output import print_table, say
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.layout_review import LayoutReview
from distinv.files.questions import QUESTIONS_SHOWN
from distinv.model import Answer, ImportReport, Question

ATTENDANCE_S = 60
"""Time to wait for a first key. Scripts, `ssh -t` and CI jobs have a terminal but no person."""
_HELP = (
    "Change a role with NUMBER=ROLE, as in 1=sku. You can also enter location=NAME, encoding=NAME, "
    "decimal=MARK, or scans=yes if each line is one unit."
)


class Unattended(Exception):
    """Nobody has reacted to the first prompt."""


class _Attempt(NamedTuple):
    """The result of reading the file by the current layout."""

    report: ImportReport | None
    """The preview, or None if the file could not be read."""
    questions: Sequence[Question] = ()
    problem: str = ""


def confirm(
    review: LayoutReview, preview: Callable[[], ImportReport], show: Callable[[ImportReport], None]
) -> ImportReport | None:
    """Return the preview that the person has confirmed, or None if there was nothing to ask.

    Raises InvalidRequest if the file is unreadable or the person quits, and Unattended.
    """
    is_first = True
    while True:
        attempt = _attempt(review, preview, is_first=is_first)
        if is_first and review.is_settled and not _needs_answer(review, attempt):
            return None
        _show_columns(review)
        if attempt.report is not None:
            show(attempt.report)
        elif attempt.problem:
            say(f"problem: {attempt.problem}")
        offered = _offer(attempt.questions)
        changes = _read(review, offered, may_confirm=attempt.report is not None, is_first=is_first)
        if not changes:
            return attempt.report
        review.change(changes)
        is_first = False


def _attempt(
    review: LayoutReview, preview: Callable[[], ImportReport], *, is_first: bool
) -> _Attempt:
    """Run the preview, and return a failure instead of raising it if the person can correct it."""
    try:
        report = preview()
    except AnswerNeeded as error:
        return _Attempt(None, error.questions)
    except InvalidRequest as error:
        if is_first and review.layout is None:
            raise  # There are no columns to correct, and no change of the person's to take back.
        return _Attempt(None, problem=str(error))
    return _Attempt(report, report.questions)


def _needs_answer(review: LayoutReview, attempt: _Attempt) -> bool:
    """Return whether the import would stop at a question that the person can answer."""
    if attempt.report is not None and review.options["on_error"] == "skip":
        return False  # The questions concern single lines, which will be skipped.
    return any(question.answers for question in attempt.questions)


def _show_columns(review: LayoutReview) -> None:
    if review.layout is None:
        return
    rows = [
        (number, label, " | ".join(review.samples.get(label, ())), role, label in review.guesses)
        for number, (label, role) in enumerate(review.layout.columns.items(), 1)
    ]
    print_table(("#", "column", "sample values", "role", "guessed"), rows)
    roles = [*review.roles]
    if "location" in roles:  # A column can then also hold the amounts at one location.
        roles.append(f"{review.amount}@LOCATION")
    say(f"roles: {', '.join(roles)}", _HELP)


def _offer(questions: Sequence[Question]) -> dict[str, Answer]:
    """Print the questions, and return their answers by the code that chooses each."""
    offered: dict[str, Answer] = {}
    for question in questions[:QUESTIONS_SHOWN]:
        say(f"question: {question.text}")
        for answer in question.answers:
            code = f"a{len(offered) + 1}"
            offered[code] = answer
            say(f"  {code}: {answer.label}")
    return offered


def _read(
    review: LayoutReview, offered: dict[str, Answer], *, may_confirm: bool, is_first: bool
) -> dict[str, Any]:
    """Return the changes that the person enters, which are empty for a confirmation."""
    labels = _labels_by_number(review)
    prompt = _prompt(may_confirm=may_confirm, has_answers=bool(offered))
    say(prompt)
    if is_first:
        _wait_for_person()
    while True:
        line = sys.stdin.readline() or "q"  # The end of the input counts as quitting.
        name, equals, value = map(str.strip, line.partition("="))
        name = name.lower()
        if name in ("q", "quit", "n", "no"):
            raise InvalidRequest("the layout was not confirmed, so nothing was imported")
        if name in ("y", "yes") and may_confirm:
            return {}
        if name in offered:
            return dict(offered[name].options)
        if name in labels:
            role, _, _location = value.partition("@")
            if role in review.roles:
                return {"columns": {labels[name]: value}}
            say(f"Choose one of these roles: {', '.join(review.roles)}.")
        elif equals and (setting := _setting(name, value, has_columns=bool(labels))):
            return setting
        else:
            say(_HELP)
        say(prompt)


def _labels_by_number(review: LayoutReview) -> dict[str, str]:
    """Return the label of each column by the number that the person types for it."""
    if not review.layout:
        return {}
    return {str(number): label for number, label in enumerate(review.layout.columns, 1)}


def _prompt(*, may_confirm: bool, has_answers: bool) -> str:
    choices = []
    if may_confirm:
        choices.append("y to confirm")
    if has_answers:
        choices.append("an answer such as a1")
    choices.append("a change")
    return f"Enter {', '.join(choices)}, or q to quit:"


def _setting(name: str, value: str, *, has_columns: bool) -> dict[str, Any] | None:
    """Return the change that NAME=VALUE means, or None if invalid. An empty value resets NAME."""
    if name in ("encoding", "decimal"):
        return {name: value or None}
    if not has_columns:
        return None  # The other settings belong to a layout, and none has been found yet.
    if name == "location":
        return {name: value or None}
    if name == "scans" and value in ("yes", "no"):
        return {name: value == "yes"}
    return None


def _wait_for_person() -> None:
    """Raise Unattended unless somebody starts to type."""
    import termios  # Windows has neither of these modules.
    import tty

    say(f"(The import runs unattended in {ATTENDANCE_S} s. Press Enter for more time.)")
    if select([0], [], [], ATTENDANCE_S)[0]:
        return
    mode = termios.tcgetattr(0)
    try:
        tty.setcbreak(0, termios.TCSANOW)  # This reveals a line that is only partly typed.
        if not select([0], [], [], 0)[0]:
            raise Unattended
    finally:
        termios.tcsetattr(0, termios.TCSANOW, mode)
