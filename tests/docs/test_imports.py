"""Test that every dotted name in the documentation can be imported as written."""

from __future__ import annotations

import re
from pkgutil import resolve_name

import pytest
from documents import DOCS

PAGES = [DOCS.parent / "README.md", *sorted(DOCS.rglob("*.md"))]
_NAMED = re.compile(r"(?:`|from |import )(distinv(?:\.\w+)+)\b(?!\.\w)")


def names() -> list[str]:
    found = {name for page in PAGES for name in _NAMED.findall(page.read_text("utf-8"))}
    reference = (DOCS / "reference/api.md").read_text("utf-8")
    # Entries without a capital letter or a dot are mostly methods.
    found |= {f"distinv.{name}" for name in re.findall(r"\n### `(\w*[A-Z.][\w.]*)`", reference)}
    return sorted(found - {"distinv.keys"})  # This is a logger, not a module.


def test_api_reference_lists_more_than_60_names() -> None:
    assert len(names()) > 60


@pytest.mark.parametrize("name", names())
def test_documented_name_can_be_imported(name: str) -> None:
    assert resolve_name(name) is not None
