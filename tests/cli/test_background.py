"""Blocked output is buffered, then dropped and counted, and never blocks the writer."""

import os
import sys
from collections.abc import Iterator
from io import StringIO
from typing import TextIO

import pytest

from distinv.cli.serving import background
from distinv.cli.serving.background import BackgroundWriter, output_in_background

MISSING = "-- 3 lines dropped because the output was blocked --"


@pytest.fixture
def pipe() -> Iterator[tuple[TextIO, TextIO]]:
    """The read and write ends of a pipe."""
    source, target = os.pipe()
    with open(source, encoding="utf-8") as reader, open(target, "w", encoding="ascii") as writer:
        yield reader, writer


def fill(writer: TextIO) -> int:
    """Fill a pipe, and return the number of bytes written."""
    os.set_blocking(writer.fileno(), False)
    written = 0
    try:
        while True:
            written += os.write(writer.fileno(), b"x" * 64)
    except BlockingIOError:
        os.set_blocking(writer.fileno(), True)
        return written


def test_background_writer_preserves_line_order(pipe: tuple[TextIO, TextIO]) -> None:
    reader, target = pipe
    writer = BackgroundWriter(target)
    print("one", "two", file=writer)
    print("drei äpfel", file=writer, flush=True)
    writer.write("no end")
    assert writer.finish()
    target.close()
    assert reader.read() == "one two\ndrei \\xe4pfel\nno end"


def test_background_writer_reports_how_many_lines_it_dropped(pipe: tuple[TextIO, TextIO]) -> None:
    reader, target = pipe
    before = fill(target)
    writer = BackgroundWriter(target, kept_lines=2)
    writer.write("is being written\n")
    with writer._changed:
        assert writer._changed.wait_for(lambda: not writer._lines, timeout=30)
    for number in range(5):
        writer.write(f"{number}\n")
    assert reader.read(before) == "x" * before
    assert writer.finish()
    writer.write("goes on\n")
    assert writer.finish()
    target.close()
    assert reader.read().splitlines() == ["is being written", "0", "1", MISSING, "goes on"]


def test_exit_waits_only_briefly_for_blocked_output(
    pipe: tuple[TextIO, TextIO], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(background, "FLUSH_TIMEOUT_S", 0.01)
    reader, target = pipe
    before = fill(target)
    monkeypatch.setattr(sys, "stderr", target)
    monkeypatch.setattr(sys, "stdout", StringIO())
    with output_in_background():
        print("said at last", file=sys.stderr)
    print("and after it", file=sys.stderr)
    assert isinstance(sys.stderr, BackgroundWriter), "later output would block"
    assert isinstance(sys.stdout, StringIO)
    assert reader.read(before) == "x" * before
    assert reader.readline() + reader.readline() == "said at last\nand after it\n"


def test_background_writer_ignores_a_closed_pipe(monkeypatch: pytest.MonkeyPatch) -> None:
    source, target = os.pipe()
    os.close(source)
    with open(target, "w", encoding="utf-8") as stream:
        monkeypatch.setattr(sys, "stderr", stream)
        monkeypatch.setattr(sys, "stdout", None)
        with output_in_background():
            print("to nobody", file=sys.stderr)
        assert sys.stderr is stream
