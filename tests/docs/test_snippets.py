"""Test the Python blocks in the manual."""

import ast
import subprocess
import sys
from inspect import ismethod
from pathlib import Path
from textwrap import indent
from types import ModuleType

import pytest
from documents import PAGES, ROOT, Block, blocks, documented_blocks, elect

from distinv.plugins.manager import Plugins

MARKS = (
    "excerpt",
    "celery",
    "flask",
    "notebook",
    "run",
    "continue",
    "compile",
    "syntax",
    "pytest",
    "program",
    "hook",
    "election",
    "suite",
    "interface",
)


# The blocks of the API reference are copied from the source.
WRITTEN = [page for page in PAGES if page.name != "api.md"]


@pytest.mark.parametrize("page", WRITTEN, ids=lambda page: page.name)
def test_every_python_block_in_the_docs_says_how_it_is_tested(page: Path) -> None:
    for block in blocks(page):
        assert block.mark.partition(" ")[0] in MARKS, str(block)


def examples(page: Path) -> list[list[Block]]:
    """Return each `run` block together with the blocks that continue it."""
    found = []
    for block in blocks(page):
        if block.mark == "run":
            found.append([block])
        elif block.mark == "continue":
            assert found, f"{block} continues nothing"
            found[-1].append(block)
    return found


EXAMPLES = [example for page in PAGES for example in examples(page)]


@pytest.mark.slow
@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: str(example[0]))
def test_snippet_runs(
    example: list[Block], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    names = {}
    try:
        for block in example:
            block.execute(names)
    finally:
        for value in reversed(names.values()):
            if ismethod(getattr(value, "close", None)):
                value.close()


@pytest.mark.parametrize("block", documented_blocks("syntax"), ids=str)
def test_addition_to_the_package_is_valid_python(block: Block) -> None:
    assert block.path.name == "contributing.md", "an example for users must run"
    assert ast.parse(block.text).body


@pytest.mark.parametrize("block", documented_blocks("compile"), ids=str)
def test_snippet_defines_a_function_or_class(block: Block) -> None:
    defined = block.execute()
    assert any(
        callable(value) and getattr(value, "__module__", "") == "__document__"
        for value in defined.values()
    )


@pytest.mark.slow
@pytest.mark.parametrize("block", documented_blocks("election"), ids=str)
def test_election_snippet_elects_a_leader(block: Block) -> None:
    """The election itself, and not just the watchdog, nominates leaders under simulated faults."""
    _, label = block.mark.split()
    plugin = ModuleType(label)
    vars(plugin).update(block.execute())
    outcomes = elect(Plugins([plugin], installed=False).election(label))
    assert [outcome.failure for outcome in outcomes] == ["", "", ""]
    assert any("nominates this server" in line for each in outcomes for line in each.lines)


@pytest.mark.parametrize("block", documented_blocks("excerpt"), ids=str)
def test_excerpt_matches_its_source_file(block: Block) -> None:
    _, name = block.mark.split()
    source = (ROOT / name).read_text("utf-8")
    assert any(indent(block.text, "    " * depth) in source for depth in range(3))


@pytest.mark.slow
def test_documented_application_tests_pass(tmp_path: Path) -> None:
    for number, block in enumerate(documented_blocks("pytest")):
        (tmp_path / f"test_{number}.py").write_text(block.text, "utf-8")
    command = [sys.executable, "-m", "pytest", "-q", "-pno:schemathesis"]  # It is slow to import.
    subprocess.run(command, cwd=tmp_path, check=True)
