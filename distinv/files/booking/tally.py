"""Track which lines of a file were applied, rejected or ignored."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Collection, Iterator

from distinv.errors import AnswerNeeded, DistinvError, InvalidRequest
from distinv.files.questions import explain
from distinv.model import LineError, Question

ERRORS_KEPT = 1_000


class Tally:
    def __init__(self, *, keeps_problems: bool) -> None:
        self.keeps_problems = keeps_problems
        """Whether all error messages are kept, and not only those that the report shows."""
        self.rejected: dict[int, str] = {}
        """Error messages of the rejected lines, by line number."""
        self.ignored: dict[int, str] = {}
        """Maps the number of each ignored line to the reason why it was ignored."""
        self.invalid_orders: set[str] = set()
        """References of the orders that have an invalid line."""
        self.merged: dict[int, array[int]] = {}
        """The further lines of each row that combines several lines, by the row's own line."""
        self.questions: dict[tuple[str, str], Question] = {}
        """The first question of each kind and subject."""
        self.applied = 0
        self.replayed = 0
        self.seq = 0
        self._errors: list[LineError] = []

    def reject(self, line: int, code: str, cause: str | Question) -> None:
        """Reject a line, unless it is already rejected. A question is recorded in either case."""
        text, question = (cause, None) if isinstance(cause, str) else (cause.text, cause)
        if question is not None and len(self.questions) < ERRORS_KEPT:
            self.questions.setdefault((question.kind, question.subject), question)
        if line not in self.rejected:
            self.ignored.pop(line, None)
            self.rejected[line] = text if self.keeps_problems else ""
            if len(self._errors) < ERRORS_KEPT:
                message = text if question is None else explain([question])
                self._errors.append(LineError(line, code, message, question))

    def reject_for(self, line: int, error: DistinvError) -> None:
        """Reject a line because of an error, and record the error's questions."""
        for cause in error.questions if isinstance(error, AnswerNeeded) else [str(error)]:
            self.reject(line, error.code, cause)

    def merge(self, first: int, line: int) -> None:
        """Record that `line` is part of the row of line `first`, and shares its outcome."""
        lines = self.merged.setdefault(first, array("q"))
        if line not in lines[-1:]:  # A line can have a row for each of several locations.
            lines.append(line)

    def reject_incomplete(self, *, are_sums: bool) -> None:
        """Reject each sum of which a line is rejected. Any other merged row only loses the line."""
        for first, lines in list(self.merged.items()) if self.rejected else ():
            if not are_sums:
                self.merged[first] = array("q", [at for at in lines if at not in self.rejected])
            elif wrong := next((line for line in lines if line in self.rejected), 0):
                text = f"this line is merged with line {wrong}, which has an error; correct that"
                for line in (first, *self.merged.pop(first)):
                    self.reject(line, InvalidRequest.code, text)

    def problems(self) -> dict[int, str]:
        """Return the error message of every rejected line, including merged lines."""
        rejected = self.rejected.items()
        return {at: text for line, text in rejected for at in (line, *self.merged.get(line, ()))}

    def ignore(self, line: int, reason: str) -> None:
        """Ignore a line. `reason` is a phrase for the report, such as "without a quantity"."""
        if line not in self.rejected:
            self.ignored[line] = reason

    def accept(self, lines: Collection[int], *, replayed: bool) -> None:
        """Count rows that were applied, in this run or an earlier one."""
        if replayed:
            self.replayed += self.count(lines)
        else:
            self.applied += self.count(lines)

    def is_excluded(self, line: int) -> bool:
        return line in self.rejected or line in self.ignored

    def count(self, lines: Collection[int]) -> int:
        """Return the number of file lines that these rows represent, including merged lines."""
        further = [self.merged[at] for at in lines if at in self.merged] if self.merged else ()
        return len({*lines}.union(*further) if further else lines)

    @property
    def settled(self) -> int:
        """Number of lines that have been applied, rejected or ignored so far."""
        return self.applied + self.replayed + self.count(self.rejected) + self.count(self.ignored)

    @property
    def errors(self) -> tuple[LineError, ...]:
        """The first `ERRORS_KEPT` errors found, sorted by line number."""
        return tuple(sorted(self._errors, key=lambda error: error.line))

    def notes(self) -> Iterator[str]:
        """Yield one note for each reason why lines were ignored."""
        for reason, count in Counter(self.ignored.values()).items():
            first = next(line for line, each in self.ignored.items() if each == reason)
            yield f"ignored {count} {'line' if count == 1 else 'lines'} {reason} (see line {first})"
