"""Run the tests on asyncio and trio with a virtual clock, so that timeouts take no real time."""

from __future__ import annotations

from typing import Any

import pytest

from distinv.testing import jumping_clock


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> tuple[str, dict[str, Any]]:
    return jumping_clock(request.param)
