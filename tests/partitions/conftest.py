"""Run the tests on asyncio and trio with a virtual clock, so that timeouts take no real time."""

from typing import Any

import pytest

from distinv.testing import jumping_clock

_ABOUT_RESULTS = ("_dates", "_iterators")
"""Files that only merge results. Others cover tasks, timeouts and cancellation on both loops."""


def pytest_itemcollected(item: pytest.Function) -> None:
    if item.path.stem.endswith(_ABOUT_RESULTS) and "trio" in item.name:
        item.add_marker(pytest.mark.slow)


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> tuple[str, dict[str, Any]]:
    return jumping_clock(request.param)
