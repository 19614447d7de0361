"""What became of the lines of a file: applied, left out, or nothing was asked."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator

from distinv.model import LineError

ERRORS_KEPT = 1_000


class Tally:
    def __init__(self, *, keeps_problems: bool) -> None:
        """`keeps_problems`: also of those lines that the report has no room for."""
        self.keeps_problems = keeps_problems
        self.refused: dict[int, str] = {}
        """Lines that are left out, and why."""
        self.idle: dict[int, str] = {}
        """Lines that ask for nothing, and why."""
        self.broken_orders: set[str] = set()
        """Those of which a line cannot be read."""
        self.scans: dict[int, int] = {}
        """For how many lines a row stands, when it is not one."""
        self.applied = 0
        self.replayed = 0
        self._errors: list[LineError] = []

    def refuse(self, line: int, code: str, message: str) -> None:
        if line not in self.refused:
            self.idle.pop(line, None)
            self.refused[line] = message if self.keeps_problems else ""
            if len(self._errors) < ERRORS_KEPT:
                self._errors.append(LineError(line, code, message))

    def pass_over(self, line: int, reason: str) -> None:
        """`reason` is told behind "lines "."""
        if line not in self.refused:
            self.idle[line] = reason

    def is_left_out(self, line: int) -> bool:
        return line in self.refused or line in self.idle

    def count(self, lines: Collection[int]) -> int:
        """Lines of the file, of which a row may stand for several."""
        return sum([self.scans.get(line, 1) for line in lines]) if self.scans else len(lines)

    @property
    def settled(self) -> int:
        """How many lines nothing more will happen to."""
        return self.applied + self.replayed + self.count(self.refused) + self.count(self.idle)

    @property
    def errors(self) -> tuple[LineError, ...]:
        """The first thousand, in the order of the file."""
        return tuple(sorted(self._errors, key=lambda error: error.line))

    def notes(self) -> Iterator[str]:
        """Why lines ask for nothing."""
        for reason, many in Counter(self.idle.values()).items():
            first = next(line for line, each in self.idle.items() if each == reason)
            yield f"{many} {'line' if many == 1 else 'lines'} {reason}, such as line {first}"
