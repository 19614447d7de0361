"""Non-blocking standard output and error for servers, written by background threads.

A write blocks if the terminal is paused with Ctrl-S or the log driver hangs. The event loop must
never block that way.
"""

import io
import os
import select
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Condition, Thread
from typing import TextIO

from distinv._util import platforms

KEPT_LINES = 10_000
"""Maximum number of buffered lines (a few megabytes). Further lines are dropped and counted."""
FLUSH_TIMEOUT_S = 5.0
"""Time that the exiting process waits for buffered output to be written."""


class BackgroundWriter(io.TextIOBase):
    """A text stream whose `write` never blocks."""

    def __init__(self, stream: TextIO, kept_lines: int = KEPT_LINES) -> None:
        """Take over the file descriptor of `stream`. No other code may write to it afterwards."""
        self._descriptor = stream.fileno()
        self._encoding = platforms.descriptor_encoding(stream)
        self._kept_lines = kept_lines
        self._changed = Condition()
        """Lock for all the state below. It is never held during a write."""
        self._unfinished = ""
        self._lines: deque[str | int] = deque()
        """Lines waiting to be written. Where lines were dropped, the queue holds their count
        instead.
        """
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
        """Wait briefly for all buffered output to be written, and return whether it was."""
        with self._changed:
            if self._unfinished:
                self._put(self._unfinished)
                self._unfinished = ""
            return self._changed.wait_for(
                lambda: not (self._lines or self._writing), timeout=FLUSH_TIMEOUT_S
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
                line = f"-- {line} lines dropped because the output was blocked --\n"
            with suppress(OSError):  # The reader has exited, or the disk is full.
                self._write_out(line.encode(self._encoding, "backslashreplace"))

    def _write_out(self, data: bytes) -> None:
        """Write directly to the file descriptor, bypassing the stream object.

        A blocked write to the stream would hold the stream's lock. Python needs that lock at exit,
        so the process would hang.
        """
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:  # The descriptor is non-blocking.
                select.select([], [self._descriptor], [])


@contextmanager
def output_in_background() -> Iterator[None]:
    """Make standard output and error non-blocking inside the `with` block.

    On exit, flush the output and restore the original streams. A stuck stream is not restored,
    because writing to it could hang the process.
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
