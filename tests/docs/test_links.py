"""Test that links, and the pages and sections that the source names, lead somewhere."""

import re
from pathlib import Path

import pytest
from documents import PAGES, ROOT, links, sections

FILES = sorted(
    path
    for folder in ("distinv", "docs", "tests", "tools", "benchmarks", "examples", ".ci")
    for path in (ROOT / folder).rglob("*")
    if path.is_file() and not {"__pycache__", "node_modules", "_build"} & set(path.parts)
    if path != Path(__file__)
) + sorted([*ROOT.glob("*.md"), ROOT / "pyproject.toml"])

_LINE_BREAK = re.compile(r"""["']\n\s*f?["']|\n\s*(?:# )?""")
"""A line break in a comment, in a docstring, or between the parts of a string."""
_MENTION = re.compile(
    r'(?:"(?P<title>[A-Z][\w ,-]+)" +in +`?)?'
    r"(?:(?<![\w/])(?P<page>docs/[\w/-]+\.md)(?:#(?P<anchor>[\w-]+))?|the +manual)"
)


def broken_links(page: Path) -> list[str]:
    return [
        f"{target.name}#{anchor}"
        for target, anchor in links(page)
        if not target.exists() or (anchor and anchor not in sections(target))
    ]


def broken_mentions(text: str) -> list[str]:
    """Check each `docs/page.md`, `"Section" in docs/page.md` and `"Section" in the manual`."""
    if "docs/" not in text and "manual" not in text:
        return []
    broken = []
    for found in _MENTION.finditer(_LINE_BREAK.sub(" ", text)):
        pages = [ROOT / found["page"]] if found["page"] else PAGES
        anchor = found["anchor"] or "-".join(re.findall(r"[\w-]+", found["title"] or "")).lower()
        if not any(page.exists() and (not anchor or anchor in sections(page)) for page in pages):
            broken.append(found[0])
    return broken


@pytest.mark.parametrize(
    "page",
    [path for path in FILES if path.suffix == ".md"],
    ids=lambda page: str(page.relative_to(ROOT)),
)
def test_link_targets_and_anchors_exist(page: Path) -> None:
    broken = broken_links(page)
    assert not broken, " ".join(broken)


@pytest.mark.slow
def test_pages_and_sections_named_in_the_source_exist() -> None:
    broken = [
        f"{path.relative_to(ROOT)}: {mention}"
        for path in FILES
        for mention in broken_mentions(path.read_text("utf-8", errors="replace"))
    ]
    assert not broken, "\n".join(broken)


def test_every_page_is_within_two_links_of_the_readme() -> None:
    first = {page for page, _ in links(ROOT / "README.md") if page.suffix == ".md"}
    second = {target for page in first for target, _ in links(page)}
    unlinked = set(PAGES) - first - second
    assert {page.name for page in unlinked} == {"index.md"}


def test_broken_links_are_detected(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "# A `b`, c\n## A b c\n```sh\n# Comment [x](code.md)\n```\n"
        "[1](#a-b-c) [2](page.md#a-b-c-1) [3](#comment) [4](gone.md) [5](https://example.org)\n"
    )
    assert broken_links(page) == ["page.md#comment", "gone.md#"]


@pytest.mark.parametrize(
    ("text", "broken"),
    [
        ('See "Server\n    # failures" in docs/start/limits.md.', 0),
        ('See "Server failures" in the manual.', 0),
        ("See docs/limits.md and docs/start/limits.md#gone.", 2),
        ("'see \"Server '\n    'failures\" in docs/start/tutorial.md'", 1),
        ('See "No such section"\n    in the manual.', 1),
    ],
)
def test_broken_mentions_are_detected(text: str, broken: int) -> None:
    assert len(broken_mentions(text)) == broken
