"""Extraction of OpenAPI summaries and descriptions from Google-style docstrings."""

from __future__ import annotations

import inspect
import re

_SECTION = re.compile(r"^(Args|Attributes|Returns|Yields|Raises|Examples?):$", re.MULTILINE)


def description_of(docstring: str | None) -> str:
    """Return a docstring without its Python-specific sections, such as `Args:`."""
    prose = _SECTION.split(inspect.cleandoc(docstring or ""))[0].strip()
    return "\n\n".join([" ".join(paragraph.split()) for paragraph in prose.split("\n\n")])


def summary_of(docstring: str | None) -> str:
    """Return the summary line."""
    return description_of(docstring).partition("\n")[0]
