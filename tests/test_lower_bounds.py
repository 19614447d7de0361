"""Tests of tools/lower_bounds.py, which gives CI the oldest supported dependency versions."""

from pathlib import Path

import pytest
from lower_bounds import lower_bounds

PYPROJECT = """
[project]
name = "shop"
dependencies = ["anyio>=4.10"]
[project.optional-dependencies]
cli = ["rich>=13"]
trio = ["trio>=0.26; python_version > '3'"]
test = ["shop[cli,trio]", "pytest-xdist{bound}"]
"""


def test_lower_bounds_include_dependencies_and_test_extras() -> None:
    assert lower_bounds(PYPROJECT.replace("{bound}", ">=3.6")) == {
        "anyio": "4.10",
        "rich": "13",
        "trio": "0.26",
        "pytest-xdist": "3.6",
    }
    assert "msgspec" in lower_bounds(
        Path(__file__).parents[1].joinpath("pyproject.toml").read_text("utf-8")
    )


def test_requirement_without_lower_bound_is_rejected() -> None:
    with pytest.raises(ValueError, match="pytest-xdist has no lower bound"):
        lower_bounds(PYPROJECT.replace("{bound}", ""))
