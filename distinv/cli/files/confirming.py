"""The dialog in which a person at a terminal corrects and confirms the layout of a file."""

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from select import select
from typing import Any, NamedTuple

from distinv._util.times import parse_time
from distinv.cli.files.column_table import ColumnTable
from distinv.cli.files.report import show_preview
from distinv.cli.output import say
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.booking.counts.figures import typed_answer
from distinv.files.booking.counts.moved import LEFT_BEFORE_COUNT, MOVED
from distinv.files.booking.counts.overwrites import FIGURES_TIME
from distinv.files.booking.documents.rules import REPEATED_FILE, named_source
from distinv.files.questions import QUESTIONS_SHOWN, answer
from distinv.files.reading.saved.review import LayoutReview
from distinv.import_report import ImportReport
from distinv.model import Answer, Question

ATTENDANCE_S = 60
"""Time to wait for a first key. Scripts, `ssh -t` and CI jobs have a terminal but no person."""
_SKIP = answer("skip these lines, and import the others", on_error="skip")
_YES = ("y", "yes")
_NO = ("n", "no")
_QUIT = ("q", "quit")
_ANSWER_CODE = re.compile(r"a\d+")


class Unattended(Exception):
    """Nobody has reacted to the first prompt."""


class _Attempt(NamedTuple):
    """The result of reading the file by the current choices."""

    report: ImportReport | None
    """The preview, or None if the file could not be read."""
    questions: Sequence[Question] = ()
    problem: str = ""
    doubts: Sequence[Question] = ()


class Dialog:
    """Shows how a file would be read, and applies the person's changes until they confirm."""

    def __init__(
        self, review: LayoutReview, preview: Callable[[], ImportReport], *, may_skip: bool
    ) -> None:
        self._review = review
        self._preview = preview
        self._may_skip = may_skip
        self._table = ColumnTable(review)
        self._attempt = _Attempt(None)
        self._shown_report: ImportReport | None = None
        self._shown_questions: Sequence[Question] | None = None
        self._offered: dict[str, Answer] = {}
        """The answers on the screen, by the code that chooses each."""

    def run(self) -> ImportReport | None:
        """Return the preview that the person has confirmed, or None if there was nothing to ask.

        Raises InvalidRequest if the file is unreadable or the person quits, and Unattended.
        """
        self._read_file(is_first=True)
        if self._review.is_settled and not self._needs_answer():
            return None
        entry = self._first_entry()
        if entry.lower() in _YES and self._may_confirm():
            self._show_changes()  # The screen keeps a record of what was confirmed.
            return self._attempt.report
        self._apply(entry)
        self._shown_questions = None  # The table is about to push them off the screen.
        self._show_changes()
        while not self._confirms(entry := self._next_entry()):
            if self._apply(entry):
                self._show_changes()
        return self._attempt.report

    def _apply(self, entry: str) -> bool:
        """Make the change that an entry asks for, and return whether there was one."""
        changes = self._changes_for(entry)
        if changes:
            self._review.change(changes)
            self._read_file(is_first=False)
        return bool(changes)

    def _read_file(self, *, is_first: bool) -> None:
        """Run the preview, and keep any failure that the person can correct."""
        try:
            report = self._preview()
        except AnswerNeeded as error:
            self._attempt = _Attempt(None, error.questions)
        except InvalidRequest as error:
            if is_first and self._review.layout is None:
                raise  # There are no columns to correct, and no change to take back.
            self._attempt = _Attempt(None, problem=str(error))
        else:
            self._review.show_roles_of(report.layout)
            self._review.uses = report.column_uses
            self._attempt = _Attempt(report, report.questions, doubts=report.doubts)
            # `--skip-errors` would leave out these orders, although a person is here to answer.
            kinds = LEFT_BEFORE_COUNT, MOVED
            if of_counts := [question for question in report.questions if question.kind in kinds]:
                self._attempt = _Attempt(None, of_counts)

    def _needs_answer(self) -> bool:
        """Return whether the import would stop at a question that has answers."""
        if self._review.sheet_question:
            return True  # The person may be importing each sheet in turn.
        if self._attempt.report is not None and not self._blocking_lines():
            return False  # The questions concern single lines, which will be skipped.
        return any(question.answers for question in self._attempt.questions)

    def _blocking_lines(self) -> int:
        """Return the number of invalid lines that would keep the whole file from being imported."""
        report = self._attempt.report
        if report is None or self._review.options["on_error"] == "skip":
            return 0
        return report.refused

    def _may_confirm(self) -> bool:
        if self._attempt.report is None:
            return False
        return self._review.options["dry_run"] or not self._blocking_lines()

    def _questions(self, limit: int = QUESTIONS_SHOWN) -> list[Question]:
        """Return the import's first questions, its doubts, and a question about invalid lines."""
        questions = [*self._attempt.questions[:limit], *self._attempt.doubts]
        if self._review.sheet_question:
            questions.insert(0, self._review.sheet_question)
        if count := self._blocking_lines():
            lines = "1 line is" if count == 1 else f"{count} lines are"
            text = f"{lines} rejected, which stops the whole import"
            questions.append(Question("line", "", text, (_SKIP,) if self._may_skip else ()))
        return questions

    def _first_entry(self) -> str:
        """Find out whether a person is present, before there is a table for them to read.

        This is the only prompt with a time limit. Raises Unattended.
        """
        if self._may_confirm():
            optional = [self._review.sheet_question, *self._attempt.doubts]
            self._offer([question for question in optional if question])
            prompt = f"Reading {self._table.summary()}. Press Enter to check, y to confirm, or"
        else:
            self._offer(self._questions(limit=1))
            prompt = "Press Enter to see the file's columns and decide, or"
        say(f"{prompt} q to quit (unattended in {ATTENDANCE_S} s):")
        _wait_for_person()
        return _read_entry()

    def _show_changes(self) -> None:
        """Print whatever differs from what is already on the screen."""
        self._table.show_changes()
        if self._attempt.report is not None:
            show_preview(self._attempt.report, self._shown_report)
            self._shown_report = self._attempt.report
        elif self._attempt.problem:
            say(f"problem: {self._attempt.problem}")
        self._offer(self._questions())

    def _offer(self, questions: Sequence[Question]) -> None:
        """Print the questions with a code for each answer, unless they are unchanged."""
        if questions == self._shown_questions:
            return
        self._shown_questions = questions
        self._offered = {}
        for question in questions:
            say(f"question: {question.text}")
            for choice in question.answers:
                code = f"a{len(self._offered) + 1}"
                self._offered[code] = choice
                say(f"  {code}: {choice.label}")
            if question.kind == FIGURES_TIME:
                say("  or enter the time, as in time=2026-01-31 08:00")
            elif question.kind == REPEATED_FILE:
                say("  or name another till or supplier, as in source=market stall")

    def _next_entry(self) -> str:
        """List what the person can enter now, and wait for it."""
        choices = []
        if self._may_confirm():
            choices.append("y to confirm")
        if self._offered:
            choices.append("an answer such as a1")
        if self._review.columns:
            choices.append("a change such as 1=sku")
        choices.append("? for help")
        say(f"Enter {', '.join(choices)}, or q to quit:")
        return _read_entry()

    def _confirms(self, entry: str) -> bool:
        """Return whether the entry starts the import. Leaving out lines takes a second yes."""
        if entry.lower() not in _YES:
            return False
        if self._may_confirm():
            return True
        if not self._blocking_lines() or not self._may_skip:
            say("The file cannot be imported yet. Answer the question, or correct the problem.")
            return False
        say("Import without the rejected lines? Enter y to skip them, n to go back, or q to quit:")
        if _read_entry(quitting=_QUIT).lower() not in _YES:
            return False
        self._review.change(_SKIP.options)
        return True

    def _changes_for(self, entry: str) -> Mapping[str, Any] | None:
        """Return the changes that an entry asks for. Print help if it is not understood."""
        name, equals, value = map(str.strip, entry.partition("="))
        name = name.lower()
        if name in ("", *_YES):
            return None
        if name in self._offered:
            return self._offered[name].options
        if _ANSWER_CODE.fullmatch(name):
            say(f"There is no answer {name} now. The numbers change when the questions do.")
            return None
        asked = [question for question in self._attempt.questions if question.kind == FIGURES_TIME]
        if name == "time" and asked:
            with suppress(ValueError, OverflowError):
                return typed_answer(asked[0], parse_time(value)).options
            say("Write the date and the time of day, as in time=2026-01-31 08:00.")
            return None
        asked = [question for question in self._attempt.questions if question.kind == REPEATED_FILE]
        if name == "source" and value and asked:
            return named_source(asked[0], value).options
        if label := self._table.label_of(name):
            role, _, _location = value.partition("@")
            if role in self._review.roles:
                return {"columns": {label: value}}
            say(f"Choose one of these roles: {', '.join(self._review.roles)}.")
            return None
        if equals and (setting := _setting(name, value, has_columns=bool(self._review.columns))):
            return setting
        self._table.show_help()
        return None


def _read_entry(quitting: Sequence[str] = (*_QUIT, *_NO)) -> str:
    """Wait for a line, however long it takes. Raises InvalidRequest if the person quits."""
    line = sys.stdin.readline() or "q"  # The end of the input counts as quitting.
    if line.strip().lower() in quitting:
        raise InvalidRequest("the layout was not confirmed, so nothing was imported")
    return line.strip()


def is_confirmed(question: str) -> bool:
    """Ask a question that needs a yes. Raises Unattended."""
    say(f"{question} [y/n]")
    sys.stdout.flush()
    _wait_for_person()
    return sys.stdin.readline().strip().lower() in _YES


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

    if select([0], [], [], ATTENDANCE_S)[0]:
        return
    mode = termios.tcgetattr(0)
    try:
        tty.setcbreak(0, termios.TCSANOW)  # This reveals a line that is only partly typed.
        if not select([0], [], [], 0)[0]:
            raise Unattended
    finally:
        termios.tcsetattr(0, termios.TCSANOW, mode)
