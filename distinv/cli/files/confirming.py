"""The dialog in which a person at a terminal corrects and confirms the layout of a file."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from select import select
from typing import Any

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


def confirm(
    review: LayoutReview, preview: Callable[[], ImportReport], show: Callable[[ImportReport], None]
) -> ImportReport | None:
    """Return the preview that the person has confirmed, or None if there was nothing to ask.

    Raises InvalidRequest if the file is unreadable or the person quits, and Unattended.
    """
    has_asked = False
    while True:
        report, problem = None, ""
        try:
            report = preview()
            questions = report.questions
        except AnswerNeeded as error:
            questions = error.questions
        except InvalidRequest as error:
            if review.layout is None and not has_asked:
                raise
            questions, problem = (), str(error)
        may_skip = report is not None and review.options["on_error"] == "skip"
        is_open = any(each.answers for each in questions) and not may_skip
        if review.is_settled and not (has_asked or is_open):
            return None
        _show_columns(review)
        if report is not None:
            show(report)
        elif problem:
            say(f"problem: {problem}")
        changes = _read(
            review, _offer(questions), may_confirm=report is not None, is_first=not has_asked
        )
        has_asked = True
        if not changes:
            return report
        review.change(changes)


def _show_columns(review: LayoutReview) -> None:
    if review.layout is None:
        return
    rows = [
        (at, label, " | ".join(review.samples.get(label, ())), role, label in review.guesses)
        for at, (label, role) in enumerate(review.layout.columns.items(), 1)
    ]
    print_table(("#", "column", "sample values", "role", "guessed"), rows)
    located = [f"{review.amount}@LOCATION"] if "location" in review.roles else []
    say(f"roles: {', '.join([*review.roles, *located])}", _HELP)


def _offer(questions: Sequence[Question]) -> dict[str, Answer]:
    """Print the questions, and return their answers by the code that chooses each."""
    offered: dict[str, Answer] = {}
    for question in questions[:QUESTIONS_SHOWN]:
        say(f"question: {question.text}")
        for answer in question.answers:
            offered[code := f"a{len(offered) + 1}"] = answer
            say(f"  {code}: {answer.label}")
    return offered


def _read(
    review: LayoutReview, offered: dict[str, Answer], *, may_confirm: bool, is_first: bool
) -> dict[str, Any]:
    """Return the changes that the person enters, which are empty for a confirmation."""
    columns = review.layout.columns if review.layout else {}
    labels = {str(at): label for at, label in enumerate(columns, 1)}
    ways = ["y to confirm"] * may_confirm + ["an answer such as a1"] * bool(offered)
    while True:
        say(f"Enter {', '.join([*ways, 'a change'])}, or q to quit:")
        if is_first:
            _wait_for_person()
            is_first = False
        name, equals, value = map(str.strip, (sys.stdin.readline() or "q").partition("="))
        name = name.lower()
        if name in ("q", "quit", "n", "no"):
            raise InvalidRequest("the layout was not confirmed, so nothing was imported")
        if name in ("y", "yes") and may_confirm:
            return {}
        if name in offered:
            return dict(offered[name].options)
        if name in labels and value.partition("@")[0] in review.roles:
            return {"columns": {labels[name]: value}}
        if equals and (name in ("encoding", "decimal") or (labels and name == "location")):
            return {name: value or None}
        if labels and name == "scans" and value in ("yes", "no"):
            return {name: value == "yes"}
        say(f"Choose one of these roles: {', '.join(review.roles)}." if name in labels else _HELP)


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
