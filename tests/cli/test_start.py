"""A command starts without the work that only other commands need."""

import argparse
import gc
import subprocess
import sys

import pytest

from distinv import __main__ as entry
from distinv.cli.main import make_parser

OTHER_COMMANDS = tuple(
    f"distinv.cli.{package}"
    for package in ("cluster", "doctor", "files", "maintenance", "serving", "trials")
)


def commands_of(parser):
    (commands,) = [each for each in parser._actions if isinstance(each, argparse._SubParsersAction)]
    return commands.choices


@pytest.mark.slow
@pytest.mark.parametrize("name", ["available", "ship"])
def test_query_or_sale_loads_no_code_of_the_other_groups(name):
    program = (
        "import atexit, sys; from distinv.__main__ import run\n"
        "atexit.register(lambda: print(*sys.modules)); run()"
    )
    command = [sys.executable, "-c", program, name, "--help"]
    loaded = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    assert "distinv.cli.inventory.queries" in loaded
    assert [module for module in loaded if module.startswith(OTHER_COMMANDS)] == []


@pytest.mark.slow
def test_each_command_is_the_same_as_in_the_whole_parser():
    for name, whole in commands_of(make_parser()).items():
        assert commands_of(make_parser(name))[name].format_help() == whole.format_help()


@pytest.mark.parametrize("word", ["completion", "availabel", "--version"])
def test_completion_and_suggestions_know_all_commands(word):
    assert commands_of(make_parser(word)).keys() == commands_of(make_parser()).keys()


@pytest.mark.parametrize(
    ("command", "expected"),
    [("available", ["threshold", "main", "freeze"]), ("serve", ["main", "freeze"])],
)
def test_only_a_server_keeps_the_default_garbage_collection(monkeypatch, command, expected):
    steps = []
    monkeypatch.setattr(sys, "argv", ["distinv", command])
    monkeypatch.setattr(gc, "set_threshold", lambda _: steps.append("threshold"))
    monkeypatch.setattr(gc, "freeze", lambda: steps.append("freeze"))
    monkeypatch.setattr("distinv.cli.main.main", lambda: steps.append("main") or 3)
    assert entry.run() == 3
    assert steps == expected
