"""Check that the manual's shell commands parse, and that its example seeds still expose their
bugs.
"""

import argparse
import re
import shlex
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from textwrap import dedent

import pytest
from attrs import frozen
from documents import PAGES, ROOT

from distinv.cli.main import make_parser
from distinv.cli.options import CLUSTER_VARIABLE
from distinv.testing.simulator.injected_bugs import CANARY, INJECTED_BUGS
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import simulate
from fuzz.fuzzer import __main__ as fuzzing

_CONSOLE = re.compile(r"^ *```console\n(?P<text>.*?)^ *```$", re.MULTILINE | re.DOTALL)
_VARIABLE = re.compile(r"[A-Z_]+=")
_FUZZING = ["python", "-m", "fuzz.fuzzer"]
_OUTPUT_OPTIONS = ("diagram", "record", "history", "out")


@frozen
class Command:
    """A command in a `console` block."""

    path: Path
    line: int
    words: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.path.name}:{self.line}"

    @property
    def is_fuzzing(self) -> bool:
        return list(self.words[:3]) == _FUZZING

    def parse(self) -> argparse.Namespace:
        """Parse the command as if DISTINV_CLUSTER were set. Raises SystemExit on a usage error."""
        if self.is_fuzzing:
            return fuzzing.make_parser().parse_args(self.words[3:])
        return _parser().parse_args(self.words[1:])


@cache
def _parser() -> argparse.ArgumentParser:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(CLUSTER_VARIABLE, "shop")
        return make_parser()


def commands(path: Path) -> Iterator[Command]:
    """Yield the distinv commands in a document's `console` blocks."""
    text = path.read_text("utf-8")
    for block in _CONSOLE.finditer(text):
        first = text.count("\n", 0, block.start("text")) + 1
        for line, typed in enumerate(dedent(block["text"]).splitlines(), first):
            words = shlex.split(typed[2:], comments=True) if typed.startswith("$ ") else []
            words = words[1:] if words and _VARIABLE.match(words[0]) else words
            words = words[: words.index(">")] if ">" in words else words
            if words and (Path(words[0]).name == "distinv" or words[:3] == _FUZZING):
                yield Command(path, line, tuple(words))


COMMANDS = [each for page in (ROOT / "README.md", *PAGES) for each in commands(page)]


def injected_bug(command: Command) -> tuple[argparse.Namespace, str]:
    """Return a command's options and the bug that it injects into a single seed, or "" if none."""
    if command.is_fuzzing or command.words[1] != "simulate":
        return argparse.Namespace(), ""
    options = command.parse()
    bug = CANARY if options.canary else options.inject_bug or ""
    return options, bug if options.seed is not None else ""


WITH_INJECTED_BUG = [
    command for command in COMMANDS if "--seed" in command.words and injected_bug(command)[1]
]


def test_console_commands_are_collected() -> None:
    assert {each.path.name for each in COMMANDS} >= {"quickstart.md", "cli.md", "contributing.md"}
    assert any(each.is_fuzzing for each in COMMANDS)
    assert any(each.path.name == "security.md" and "status" in each.words for each in COMMANDS)
    assert WITH_INJECTED_BUG


@pytest.mark.parametrize("command", COMMANDS, ids=str)
def test_console_command_parses(command: Command) -> None:
    command.parse()


def test_commands_for_contributors_write_no_file_into_the_root() -> None:
    """Contributors run these commands in the project's root, and would commit such a file."""
    outputs = []
    for command in COMMANDS:
        if command.path.parent.name == "extend":
            options = vars(command.parse())
            outputs += [Path(options[name]) for name in _OUTPUT_OPTIONS if options.get(name)]
    assert outputs
    assert [path for path in outputs if path.parent == Path()] == []


@pytest.mark.slow
@pytest.mark.parametrize("command", WITH_INJECTED_BUG, ids=str)
def test_documented_seed_exposes_its_injected_bug(command: Command) -> None:
    options, bug = injected_bug(command)
    schedule = SCHEDULES[options.schedule] if options.schedule else None
    plan = schedule.draw(options.seed) if schedule else draw_plan(options.seed)
    plan = plan.changed(options.set)
    if options.faults is not None:
        plan = plan.only(options.faults)
    with INJECTED_BUGS[bug]():
        outcome = simulate(options.seed, plan=plan, schedule=schedule)
    assert outcome.failure, " ".join(command.words)


@pytest.mark.parametrize(
    "typed",
    [
        "distinv simulate --seed 1 --shrinks",
        ".venv/bin/distinv ships",
        "PYTHONPATH=tests python -m fuzz.fuzzer --datagrams 0",
    ],
)
def test_invalid_console_command_is_detected(typed: str, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(f"```console\n$ {typed}   # some words\n```\n", "utf-8")
    (command,) = commands(page)
    with pytest.raises(SystemExit, match="2"):
        command.parse()


def test_quickstart_creates_each_cluster_and_data_directory_once() -> None:
    """A reader who follows the page from top to bottom still has the earlier clusters."""
    keys: dict[str, str | None] = {}
    directories = []
    growing = ROOT / "docs/run/growing.md"
    before_key, _, _ = growing.read_text("utf-8").rpartition("[add a key to your shop]")
    for command in *commands(ROOT / "docs/start/quickstart.md"), *commands(growing):
        options = command.parse()
        if command.path == growing and command.line > before_key.count("\n"):
            keys["shop"] = "shop.key"
        if command.words[1] == "restore":
            assert options.cluster not in keys, f"{command} creates a second cluster"
        if command.words[1] == "serve":
            first_key = keys.setdefault(options.cluster, options.key)
            assert options.key == first_key, f"{command} creates a second cluster"
            assert options.data not in directories, f"{command} reuses a directory"
            directories.append(options.data)
    assert directories
