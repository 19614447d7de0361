"""Base class for the suites of plugins that do I/O. It runs each test on asyncio and trio."""

from importlib.util import find_spec
from typing import Self

import pytest

from distinv.testing.conformance.suite import Suite

DEADLINE_S = 20
"""Timeout of a test. It is generous, so that tests also pass on a busy machine."""
ATTEMPT_S = 0.2
"""Time to wait for a datagram before assuming that it was lost and resending it."""
ATTEMPTS = 50


class LoopSuite(Suite):
    """Base class of suites with async tests."""

    pytestmark = pytest.mark.anyio
    backends: tuple[str, ...] = ("asyncio", "trio")

    @classmethod
    def only(cls, backend: str) -> type[Self]:
        """Return a test class that runs only on one event loop, "asyncio" or "trio"."""
        if backend not in cls.backends:
            raise ValueError(f"backend must be one of {cls.backends}, not {backend!r}")
        return cls._of(backends=(backend,))

    @pytest.fixture(params=backends)
    def anyio_backend(self, request: pytest.FixtureRequest) -> str:
        """Run each test on asyncio and trio, overriding the project's own choice of backend."""
        if request.param not in self.backends:
            pytest.skip(f"the plugin does not support {request.param}")
        if find_spec(request.param) is None:
            pytest.skip(f"{request.param} is not installed")
        return str(request.param)
