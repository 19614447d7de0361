"""Tests for `--log-format json`."""

import json
import logging
import subprocess
import sys
from pathlib import Path

import pytest

from distinv.cli.output import JsonLogFormatter


def test_json_log_formatter_writes_one_object_per_line() -> None:
    try:
        raise ValueError("broken\x1b[2J")
    except ValueError:
        error = sys.exc_info()
    record = logging.LogRecord("distinv", logging.ERROR, "", 1, "n1: %s\nis down", ("é",), error)
    line = JsonLogFormatter().format(record)
    assert line.isascii()
    assert "\n" not in line
    reported = json.loads(line)
    assert (reported["level"], reported["logger"], reported["message"]) == (
        "error",
        "distinv",
        "n1: é\nis down",
    )
    assert reported["time"].endswith("+00:00")
    assert "broken" in reported["traceback"]


@pytest.mark.slow
def test_serve_writes_a_json_log(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "distinv", "serve", "--cluster", "lines", "--data"]
    ran = subprocess.run(
        [*command, str(tmp_path / "n1"), "--log-format", "json", "--until-stdin-closes"],
        input=b"",
        capture_output=True,
        check=True,
    )
    lines = [json.loads(line) for line in ran.stderr.splitlines()]
    assert {line["logger"] for line in lines} == {"distinv"}
