"""What a server prints, written by threads of their own.

A terminal in which somebody has pressed Ctrl-S takes no line, nor does a log driver that hangs.
Whoever writes to it waits; the event loop must not.
"""

from __future__ import annotations

import io
import os
import select
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Condition, Thread
from typing import TextIO

KEPT_LINES = 10_000
"""A few megabytes. What comes then is dropped, and counted."""
PATIENCE_S = 5.0
"""So long the end of the process waits for what is not written yet."""


class BackgroundWriter(io.TextIOBase):
    """A text stream whose `write` never waits."""

    def __init__(self, stream: TextIO, kept_lines: int = KEPT_LINES) -> None:
        """`stream` has a file descriptor, which nobody else writes to from now on."""
        self._descriptor = stream.fileno()
        self._encoding = stream.encoding or "utf-8"
        self._kept_lines = kept_lines
        self._changed = Condition()
        """Guards all of it. It is never held while something is written."""
        self._unfinished = ""
        self._lines: deque[str | int] = deque()
        """A number stands where so many were dropped."""
        self._writing = False
        self._thread: Thread | None = None

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self._encoding

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def isatty(self) -> bool:
        return os.isatty(self._descriptor)

    def write(self, text: str) -> int:
        with self._changed:
            whole, end, self._unfinished = (self._unfinished + text).rpartition("\n")
            if end:
                self._put(whole + end)
        return len(text)

    def _put(self, line: str) -> None:
        if len(self._lines) < self._kept_lines:
            self._lines.append(line)
        elif isinstance(self._lines[-1], int):
            self._lines[-1] += 1
        else:
            self._lines.append(1)
        if self._thread is None:
            self._thread = Thread(target=self._run, name="distinv output", daemon=True)
            self._thread.start()
        self._changed.notify_all()

    def finish(self) -> bool:
        """Wait for a moment until all is written; False when it is not."""
        with self._changed:
            if self._unfinished:
                self._put(self._unfinished)
                self._unfinished = ""
            return self._changed.wait_for(
                lambda: not (self._lines or self._writing), timeout=PATIENCE_S
            )

    def _run(self) -> None:
        while True:
            with self._changed:
                self._writing = False
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._lines)
                line = self._lines.popleft()
                self._writing = True
            if isinstance(line, int):
                line = f"-- {line} lines are missing here: nobody took them from this process --\n"
            with suppress(OSError):  # whoever read it has gone, or the disk is full
                self._write_out(line.encode(self._encoding, "backslashreplace"))

    def _write_out(self, data: bytes) -> None:
        """Not by way of the stream: at exit Python wants its lock, which a blocked write holds."""
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:  # it was opened not to wait
                select.select([], [self._descriptor], [])


@contextmanager
def output_in_background() -> Iterator[None]:
    """Standard output and error wait for nobody.

    At the end all of it is written. If somebody does not take it, it stays as it is: whatever is
    still printed must not keep the process from ending.
    """
    names = [name for name in ("stdout", "stderr") if _has_descriptor(getattr(sys, name))]
    before = {name: getattr(sys, name) for name in names}
    writers = {name: BackgroundWriter(stream) for name, stream in before.items()}
    for name, writer in writers.items():
        before[name].flush()
        setattr(sys, name, writer)
    try:
        yield
    finally:
        for name, writer in writers.items():
            if writer.finish():
                setattr(sys, name, before[name])


def _has_descriptor(stream: TextIO | None) -> bool:
    try:
        return stream is not None and stream.fileno() >= 0
    except OSError:
        return False
