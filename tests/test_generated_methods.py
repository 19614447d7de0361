"""The generated methods are current."""

from __future__ import annotations

import ast

from generate_methods import generate


def test_generated_methods_are_current() -> None:
    for path, text in generate().items():
        wanted, found = (ast.parse(each).body[-1] for each in (text, path.read_text("utf-8")))
        is_current = ast.dump(wanted) == ast.dump(found)
        assert is_current, f"{path.name} is outdated; run `python tools/generate_methods.py`"
