"""Test that files named in pages and comments exist, since moving a file leaves such names
stale.
"""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FOLDERS = ("distinv", "tests", "tools", "benchmarks", "examples")
SOURCES = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")]
SOURCES += [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]
NAMED = re.compile(r"`((?:\w+/)+\w+\.py)`")


@pytest.mark.slow
def test_every_named_file_exists() -> None:
    present = [f"/{path.relative_to(ROOT)}" for path in SOURCES]
    named = {
        (path.name, name) for path in SOURCES for name in NAMED.findall(path.read_text("utf-8"))
    }
    assert len(named) > 50, "nothing was found to look at"
    missing = {
        (page, name) for page, name in named if not any(p.endswith(f"/{name}") for p in present)
    }
    assert not missing
