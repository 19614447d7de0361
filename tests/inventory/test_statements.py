"""What stands in the store's SQL, which some Python or some SQLite would not take."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

import pytest

import distinv
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine

_NUMBERED = re.compile(r"\?\d")
_NEWER = re.compile(
    r"\b(sqlite_schema|RETURNING|STRICT|MATERIALIZED|DROP COLUMN|(FULL|RIGHT) JOIN|iif\(|"
    r"UPDATE \w+ SET [^;]* FROM|IS (NOT )?DISTINCT FROM|NULLS (FIRST|LAST)|unixepoch\()|->>"
)
"""Since 3.27 or later."""


@cache
def texts() -> list[tuple[str, str]]:
    """Every text in the source that may be SQL, and where it stands."""
    package = Path(distinv.__file__).parent
    return [
        (f"{path.relative_to(package)}:{node.lineno}", node.value)
        for path in sorted(package.rglob("*.py"))
        for node in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    ]


def test_no_placeholder_has_a_number() -> None:
    """`?2` counts as a name. Of a name in a tuple Python 3.12.0 to 3.12.3 warns, for every value of
    every row, which made a flush seven times as dear."""
    assert [place for place, text in texts() if _NUMBERED.search(text)] == []


def test_the_oldest_sqlite_knows_every_word() -> None:
    assert [place for place, text in texts() if _NEWER.search(text)] == []


def test_an_older_sqlite_is_refused_by_its_version(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sqlite3.sqlite_version_info", (3, 25, 3))
    monkeypatch.setattr("sqlite3.sqlite_version", "3.25.3")
    with pytest.raises(StorageError, match=r"SQLite 3\.26 or later.*3\.25\.3"):
        StateMachine()
