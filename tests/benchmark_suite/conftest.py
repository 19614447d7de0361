"""A fixture that runs benchmarks in virtual time, so that machine load cannot affect them."""

from types import SimpleNamespace

import anyio
import pytest

from benchmarks.harness import turns
from benchmarks.peers import api
from distinv.testing import jumping_clock


@pytest.fixture
def run_in_virtual_time(monkeypatch):
    """Return a replacement for `anyio.run`. Fakes must sleep, or the clock does not advance."""
    for module in (turns, api):
        monkeypatch.setattr(module, "time", SimpleNamespace(time=anyio.current_time))
    monkeypatch.setattr(turns, "WARM_UP_S", 0)
    backend, options = jumping_clock("asyncio")
    return lambda *call: anyio.run(*call, backend=backend, backend_options=options)
