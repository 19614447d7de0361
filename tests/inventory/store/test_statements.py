"""The store's SQL avoids features that some supported SQLite versions lack."""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

import distinv
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine

_NEWER = re.compile(
    r"\b(sqlite_schema|RETURNING|STRICT|MATERIALIZED|DROP COLUMN|(FULL|RIGHT) JOIN|iif\(|"
    r"UPDATE \w+ SET [^;]* FROM|IS (NOT )?DISTINCT FROM|NULLS (FIRST|LAST)|unixepoch\()|->>"
)
"""SQL features that require SQLite 3.27 or later."""


@cache
def texts() -> list[tuple[str, str]]:
    """Return (source location, text) for every string literal, since any of them may be SQL."""
    package = Path(distinv.__file__).parent
    return [
        (f"{path.relative_to(package)}:{node.lineno}", node.value)
        for path in sorted(package.rglob("*.py"))
        for node in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    ]


@pytest.mark.slow
def test_sql_is_supported_by_the_oldest_sqlite() -> None:
    assert [source for source, text in texts() if _NEWER.search(text)] == []


def test_too_old_sqlite_version_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sqlite3.sqlite_version_info", (3, 25, 3))
    monkeypatch.setattr("sqlite3.sqlite_version", "3.25.3")
    with pytest.raises(StorageError, match=r"SQLite 3\.26 or later.*3\.25\.3"):
        StateMachine()
