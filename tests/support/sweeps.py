"""Split the cases of a parametrized test between the default run and `pytest --all`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest


def sweep(cases: Iterable[Any], *, default: int) -> list[Any]:
    """Return `cases` for one parameter, with all but the first `default` marked as slow."""
    return [
        pytest.param(case, marks=pytest.mark.slow if number >= default else ())
        for number, case in enumerate(cases)
    ]
