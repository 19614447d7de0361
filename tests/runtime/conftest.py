"""Fixtures for tests of complete clusters."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import anyio.lowlevel
import pytest
from trio.testing import MockClock
from virtual_time import loop_factory

from distinv.runtime.storage_thread import StorageInline
from distinv.storage.journal import Journal
from distinv.testing.clock import loop_time


@pytest.fixture(params=["fanout", "group"])
def multicast(request: pytest.FixtureRequest) -> str:
    """Each multicast strategy, since a cluster must behave the same with both."""
    return str(request.param)


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use small journal segments, because each is zero-filled and many tests copy them."""

    def small_journal(data_dir: Path, segment_bytes: int) -> Journal:
        return Journal(data_dir, segment_bytes=min(segment_bytes, 1 << 18))

    monkeypatch.setattr("distinv.storage.journal.Journal", small_journal)


@pytest.fixture
def virtual_time(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Any:
    """An `anyio_backend` value for asyncio with a virtual clock.

    `cluster_kit.both_loops` adds trio, where thread work runs on the loop instead.
    """
    if getattr(request, "param", "asyncio") == "asyncio":
        return "asyncio", {"loop_factory": loop_factory(monkeypatch)}

    async def run_sync(work: Callable[..., Any], *arguments: Any, **_: Any) -> Any:
        await anyio.lowlevel.checkpoint()
        return work(*arguments)

    monkeypatch.setattr("anyio.to_thread.run_sync", run_sync)
    monkeypatch.setattr(
        "distinv.runtime.driver.StorageThread",
        lambda storage, done, _: StorageInline(storage, done),
    )
    # The nonzero rate advances time even if a task never blocks.
    clock = MockClock(rate=0.01, autojump_threshold=0)
    return "trio", {"clock": clock}


@pytest.fixture
async def _loop_time() -> AsyncIterator[None]:
    with loop_time():
        yield


@pytest.fixture(autouse=True)
def _servers_use_virtual_time(request: pytest.FixtureRequest) -> None:
    if "virtual_time" in request.fixturenames:
        request.getfixturevalue("_loop_time")
