"""Markdown that reads the same on GitHub and in Sphinx."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

_FENCE_OR_HEADING = re.compile(r"^ *```(?s:.*?)^ *```$|^(#+) (.*)$", re.MULTILINE)


class Heading(NamedTuple):
    level: int
    title: str
    anchor: str
    offset: int


def headings(text: str) -> Iterator[Heading]:
    """Yield a page's headings. A repeated anchor gets the suffix -1, then -2, and so on."""
    seen: Counter[str] = Counter()
    for found in _FENCE_OR_HEADING.finditer(text):
        if found[1]:
            slug = re.sub(r"[^\w\- ]", "", found[2].lower()).replace(" ", "-")
            anchor = f"{slug}-{seen[slug]}" if seen[slug] else slug
            seen[slug] += 1
            yield Heading(len(found[1]), found[2], anchor, found.start())


def contents(text: str) -> str:
    """Return a list of the sections, each with links to its entries."""
    sections: list[list[str]] = []
    for heading in headings(text):
        link = f"[{heading.title.replace('distinv ', '')}](#{heading.anchor})"
        if heading.level == 2:
            sections.append([f"- **{link}**"])
        elif heading.level == 3:
            sections[-1].append(link)
    return "\n".join(
        f"{title}:\n  " + ",\n  ".join(links) if links else title for title, *links in sections
    )


def paragraphs(*parts: str) -> str:
    return "\n\n".join(filter(None, parts))


def escaped(text: str) -> str:
    """Escape the characters outside of code spans that would start emphasis or an HTML tag."""
    return re.sub(r"(`[^`]*`)|[<*]", lambda found: found[1] or f"\\{found[0]}", text)


def one_line(text: str) -> str:
    return escaped(" ".join(text.split()))


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table, or nothing if there are no rows."""
    first, *others = [
        "| " + " | ".join(one_line(cell).replace("|", "\\|") for cell in row) + " |"
        for row in (header, *rows)
    ]
    return "\n".join([first, "|---" * len(header) + "|", *others]) if others else ""
