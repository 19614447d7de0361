"""Track which lines of a file were applied, rejected or ignored."""

from array import array
from collections import Counter
from collections.abc import Collection, Iterator

from distinv._util.messages import Message, text_of
from distinv.errors import AnswerNeeded, DistinvError, InvalidRequest
from distinv.files.questions import explain
from distinv.files.reading.rows.import_rows import NO_QUANTITY, ONLY_TEXT
from distinv.model import LineError, Question

ERRORS_KEPT = 1_000
"""Maximum number of errors in a report, so that a large, wrong file cannot exhaust the memory."""
WITH_A_TOTAL = Message("with a total")
"""The reason for ignoring a line that adds up other lines."""


class Tally:
    """The outcome of each line, for the report. Applied lines are only counted, to save memory."""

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
        """Number of lines that an earlier run has applied."""
        self.superseded: list[str] = []
        """The SKUs of the dated counts that changed nothing, because of a later figure."""
        self.seq = 0
        """Seq of the import's latest command."""
        self._errors: list[LineError] = []

    def reject(self, line: int, code: str, cause: str | Question) -> None:
        """Reject a line, unless it is already rejected. A question is recorded in either case."""
        question = None
        if isinstance(cause, str):
            text = cause
        else:
            question = cause
            text = question.text
            if len(self.questions) < ERRORS_KEPT:
                self.questions.setdefault((question.kind, question.subject), question)
        if line in self.rejected:
            return
        self.ignored.pop(line, None)
        # Only the file of rejected lines needs every message, so they otherwise take no memory.
        self.rejected[line] = text if self.keeps_problems else ""
        if len(self._errors) < ERRORS_KEPT:
            message = text if question is None else explain([question])
            self._errors.append(LineError(line, code, message, question))

    def reject_for(self, line: int, error: DistinvError) -> None:
        """Reject a line because of an error, and record the error's questions."""
        if isinstance(error, AnswerNeeded):
            for question in error.questions:
                self.reject(line, error.code, question)
        else:
            self.reject(line, error.code, text_of(error))

    def merge(self, first: int, line: int) -> None:
        """Record that `line` is part of the row of line `first`, and shares its outcome."""
        lines = self.merged.setdefault(first, array("q"))
        if line not in lines[-1:]:  # A line can have a row for each of several locations.
            lines.append(line)

    def reject_incomplete(self, *, are_sums: bool) -> None:
        """Settle the merged rows of which a further line is rejected.

        A sum would be too low without that line, so all its lines are rejected. Any other merged
        row only loses the line.
        """
        if not self.rejected:
            return
        for first, further in list(self.merged.items()):
            wrong = [line for line in further if line in self.rejected]
            if not wrong:
                continue
            if are_sums:
                self._reject_sum(first, wrong[0])
            else:
                valid = [line for line in further if line not in self.rejected]
                self.merged[first] = array("q", valid)

    def _reject_sum(self, first: int, wrong_line: int) -> None:
        """Dissolve the merged row of line `first`, and point each of its lines to the wrong one."""
        text = Message(
            "this line is merged with line {line}, which has an error; correct that",
            line=wrong_line,
        )
        further = self.merged.pop(first)
        for line in (first, *further):
            self.reject(line, InvalidRequest.code, text)

    def problems(self) -> dict[int, str]:
        """Return the error message of every rejected line, including merged lines.

        The file of rejected lines needs all parts of a sum, or importing it would book too little.
        """
        problems = {}
        for line, text in self.rejected.items():
            problems[line] = text
            for further_line in self.merged.get(line, ()):
                problems[further_line] = text
        return problems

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
        """Return whether a line must not be booked."""
        return line in self.rejected or line in self.ignored

    def lines_without_goods(self) -> set[int]:
        """Return the ignored lines that state no quantity, such as a footer."""
        return {line for line, reason in self.ignored.items() if reason in (NO_QUANTITY, ONLY_TEXT)}

    def count(self, lines: Collection[int]) -> int:
        """Return the number of file lines that these rows represent, including merged lines."""
        if not self.merged:
            return len(lines)
        further = [self.merged[line] for line in lines if line in self.merged]
        if not further:
            return len(lines)
        return len(set(lines).union(*further))  # A line can be merged into several rows.

    @property
    def settled(self) -> int:
        """Number of lines that have been applied, rejected or ignored so far."""
        return self.applied + self.replayed + self.count(self.rejected) + self.count(self.ignored)

    @property
    def errors(self) -> tuple[LineError, ...]:
        """The first `ERRORS_KEPT` errors found, sorted by line number."""
        return tuple(sorted(self._errors, key=lambda error: error.line))

    def notes(self) -> Iterator[str]:
        """Yield a note for each reason why lines had no effect. One per line would be too many."""
        if self.superseded:
            yield Message(
                "the stock is unchanged for items that were counted or corrected later "
                "({count}, such as {sku!r}); if that was a mistake, undo it and import this file "
                "again",
                count=len(self.superseded),
                sku=self.superseded[0],
            )
        for reason, count in Counter(self.ignored.values()).items():
            first = next(line for line in self.ignored if self.ignored[line] == reason)
            if count == 1:
                yield Message(
                    "ignored 1 line {reason} (see line {line})", reason=reason, line=first
                )
            else:
                yield Message(
                    "ignored {count} lines {reason} (see line {line})",
                    count=count,
                    reason=reason,
                    line=first,
                )
