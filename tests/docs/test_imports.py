"""Test that every dotted name in the documentation can be imported, and is public."""

import re
from inspect import ismodule
from pkgutil import resolve_name

import pytest
from documents import DOCS
from public_api import make_listing

PAGES = [DOCS.parent / "README.md", *sorted(DOCS.rglob("*.md"))]
_NAMED = re.compile(r"(?:`|from |import )(distinv(?:\.\w+)+)\b(?!\.\w)")
_IMPORT = re.compile(r"from (distinv[\w.]*) import (\([^)]*\)|[\w, ]+)")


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


def imported_names() -> set[str]:
    """Return the full names of everything that the examples import with `from`."""
    found = set()
    for page in PAGES:
        for module, members in _IMPORT.findall(page.read_text("utf-8")):
            without_aliases = re.sub(r" as \w+", "", members)
            found.update(f"{module}.{name}" for name in re.findall(r"\w+", without_aliases))
    return found


@pytest.mark.slow
def test_every_documented_name_is_recorded_as_public_api() -> None:
    listing = make_listing()
    recorded = set(re.findall(r"^[\w.]+", listing, re.MULTILINE))
    documented = imported_names().union(names())
    # The listing has no lines for modules, which the manual also names as loggers and programs.
    missing = sorted(name for name in documented - recorded if not ismodule(resolve_name(name)))
    assert missing == [], "add these names to PUBLIC in tools/public_api.py"
