"""Collects the output lines of a command, and waits for the output to end."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

QUIET_MS = 5
"""After this long without output, all messages in flight are assumed to have arrived."""

TIMEOUT_MS = 20_000
"""Timeout of every wait."""


class Record:
    """Output lines in the order in which they occur, with markers for long gaps."""

    def __init__(self, clock: Callable[[], int], *, gap_us: int = 10_000) -> None:
        """A gap of at least `gap_us` within one command gets a marker."""
        self.lines: list[str] = []
        self.total_lines = 0
        """Number of lines since the start of the transcript, including suppressed lines."""
        self._silent = False
        self._clock = clock
        self._gap_us = gap_us
        self._last_at = 0

    def begin(self) -> None:
        """Start recording the next command."""
        self.lines = []
        self._last_at = self._clock()

    def say(self, text: str) -> None:
        now = self._clock()
        self.total_lines += 1
        if not self._silent:
            if now - self._last_at >= self._gap_us:
                self.lines.append(f"… {(now - self._last_at) // 1_000} ms later")
            self.lines.append(text)
        self._last_at = now

    @contextmanager
    def silence(self) -> Iterator[None]:
        """Suppress output within this context."""
        before, self._silent = self._silent, True
        try:
            yield
        finally:
            self._silent = before


def settle(record: Record, run: Callable[[int], object]) -> None:
    """Advance time until there is no more output. `run` takes milliseconds."""
    quiet_ms = passed_ms = 0
    while quiet_ms < QUIET_MS:
        assert passed_ms < TIMEOUT_MS, "the output never ended"
        total_lines = record.total_lines
        run(1)
        passed_ms += 1
        quiet_ms = quiet_ms + 1 if record.total_lines == total_lines else 0
