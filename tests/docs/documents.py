"""Helpers that read the manual's pages and their Python blocks.

An HTML comment on the line before each Python block says how the block is tested:

    <!-- test: run -->        executed in a temporary directory
    <!-- test: continue -->   executed after the page's last `run` block, with its names and files
    <!-- test: compile -->    executed, but its functions need a network and are not called
    <!-- test: syntax -->     only parsed, because it is a proposed addition to the package
    <!-- test: pytest -->     run by pytest as a test file (test_snippets.py)
    <!-- test: program -->    run as a program next to a server (test_quickstart.py)
    <!-- test: hook -->       compared with the signature of a hook
    <!-- test: election X --> executed, and its election X is run in the simulator
    <!-- test: suite -->      saved beside that election, for pytest (test_elections_page.py)
    <!-- test: interface -->  compared with the methods (tests/inventory/test_client_interfaces.py)
    <!-- test: interface M --> the signatures in module M (test_copied_text.py)
    <!-- test: excerpt F -->  an excerpt of file F (test_snippets.py)
    <!-- test: celery -->     run with a stub for Celery (test_quickstart.py)
    <!-- test: flask -->      run by Flask, with a cluster in memory (test_flask.py)
    <!-- test: notebook -->   run with top-level await (test_quickstart.py)
"""

import re
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import count, islice
from pathlib import Path
from textwrap import dedent
from typing import Any

from attrs import frozen
from reference.markdown import headings

from distinv.election.api import ElectionFactory
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import Outcome, simulate

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PAGES = tuple(sorted({*DOCS.rglob("*.md")} - {*DOCS.glob("benchmarks/**/report.md")}))
RECIPES = tuple(sorted(DOCS.glob("recipes/*.md")))

_BLOCK = re.compile(
    r"(?:^ *<!-- test: (?P<mark>.*?) -->\n)?^ *```python\n(?P<text>.*?)^ *```$",
    re.MULTILINE | re.DOTALL,
)


@frozen
class Block:
    """A block of Python in a document."""

    path: Path
    line: int
    """Line number of the first line of code."""
    mark: str
    text: str

    def __str__(self) -> str:
        return f"{self.path.name}:{self.line}"

    def execute(self, names: dict[str, Any] | None = None) -> dict[str, Any]:
        """Run the block in a new module or in `names`, and return its namespace."""
        if names is None:
            names = {}
        names["__name__"] = "__document__"
        # Padding makes tracebacks show the page's line numbers.
        source = "\n" * (self.line - 1) + self.text
        exec(compile(source, str(self.path), "exec"), names)
        return names


def blocks(path: Path) -> list[Block]:
    text = path.read_text("utf-8")
    return [
        Block(
            path,
            text.count("\n", 0, match.start("text")) + 1,
            match["mark"] or "",
            dedent(match["text"]),
        )
        for match in _BLOCK.finditer(text)
    ]


@cache
def guide(name: str) -> Any:
    """Return the function with this name from the recipes."""
    (block,) = [block for page in RECIPES for block in blocks(page) if f"def {name}(" in block.text]
    return block.execute()[name]


def elect(factory: ElectionFactory) -> list[Outcome]:
    """Run an election plugin in the first three simulated clusters with at least three servers."""
    plans = ((seed, draw_plan(seed)) for seed in count())
    fitting = islice((each for each in plans if each[1].servers >= 3), 3)
    return [simulate(seed, plan=plan, trace=True, election=factory) for seed, plan in fitting]


def documented_blocks(mark: str) -> list[Block]:
    """Return the blocks in `docs/` whose mark starts with `mark`."""
    return [block for page in PAGES for block in blocks(page) if block.mark.startswith(mark)]


def table(path: Path, heading: Sequence[str]) -> list[Mapping[str, str]]:
    """Return the rows of the table with this heading, or raise ValueError."""
    head = "| " + " | ".join(heading) + " |"
    lines = iter(path.read_text("utf-8").splitlines())
    if head not in lines:  # This consumes the lines up to the table.
        raise ValueError(f"{path.name} has no table {head}")
    rows = []
    for line in list(lines)[1:]:
        if not line.startswith("|"):
            break
        cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        rows.append(dict(zip(heading, cells, strict=True)))
    return rows


def links(path: Path) -> list[tuple[Path, str]]:
    """Return the file and the anchor of each relative link. The anchor may be empty."""
    prose = re.sub(r"```.*?```|`[^`]*`", "", path.read_text("utf-8"), flags=re.DOTALL)
    return [
        ((path.parent / target).resolve() if target else path, anchor)
        for target, anchor in re.findall(r"\]\(([^)\s#]*)#?([^)\s]*)\)", prose)
        if "://" not in target
    ]


@cache
def sections(path: Path) -> dict[str, str]:
    """Return the text from each heading to the next one, by anchor."""
    text = path.read_text("utf-8")
    found = list(headings(text))
    ends = [*(each.offset for each in found[1:]), len(text)]
    return {each.anchor: text[each.offset : end] for each, end in zip(found, ends)}
