"""The guarantees of the README, as tests. Each test file states one of them.

A test gets a `shop` with 5 mugs and 1 plate, and uses it through `shop.till`. It runs once for each
way in: the store, asyncio, trio, both paths of the blocking client, HTTP and a shared log. The mark
`@through(...)` limits a test to the ways in to which it applies. A cluster has three servers.
The quick suite runs only the store and the first other way in.

The servers run production code with real files, in virtual time. `machinery/` explains how.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import anyio.lowlevel
import pytest
from machinery.disk import Disk
from machinery.shops import ClusterShop, PartitionedShop, StockedShop, StoreShop
from machinery.tills import insist_on_borrowing, observe_callers
from machinery.ways import (
    BLOCKING_CLIENTS,
    EVERY_WAY,
    PARTITIONED_CLIENTS,
    SERVERS_ON_TRIO,
    SOON,
    WITH_THREADS,
    cases_of,
)

from distinv.client.retries import Backoff
from distinv.config import SECOND
from distinv.runtime.storage_thread import StorageInline
from distinv.testing import jumping_clock
from distinv.testing.clock import loop_time


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    marks = metafunc.definition.iter_markers("parametrize")
    has_chosen_ways = any(mark.args[0] == "way" for mark in marks)
    if "way" in metafunc.fixturenames and not has_chosen_ways:
        metafunc.parametrize("way", cases_of(EVERY_WAY))


@pytest.fixture
def anyio_backend(way: str, monkeypatch: pytest.MonkeyPatch) -> Any:
    """An event loop in virtual time, which also does the work of the servers' threads."""

    async def run_sync(work: Callable[..., Any], *arguments: Any, **_: Any) -> Any:
        await anyio.lowlevel.checkpoint()
        return work(*arguments)

    monkeypatch.setattr("anyio.to_thread.run_sync", run_sync)
    monkeypatch.setattr(
        "distinv.runtime.driver.StorageThread",
        lambda storage, done, _: StorageInline(storage, done),
    )
    return jumping_clock("trio" if way in SERVERS_ON_TRIO else "asyncio")


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    with closing(Disk(monkeypatch)) as disk:
        yield disk


@pytest.fixture
def server_count() -> int:
    return 3


@pytest.fixture
def election() -> Any:
    """The servers' election. A test overrides it with a parameter."""
    return "bully"


@pytest.fixture
def no_retry_at_the_deadline(way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a blocking client back off for longer than `SOON`.

    If a retry is in flight at a call's deadline, the outcome is rightly unknown. The seed decides
    that for the other clients, but for a blocking client it depends on how threads are scheduled.
    """
    if way in BLOCKING_CLIENTS:
        monkeypatch.setattr(Backoff, "pause_us", lambda _: int(1.5 * SOON * SECOND))


@pytest.fixture
async def shop(
    way: str,
    server_count: int,
    election: Any,
    disk: Disk,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[StockedShop]:
    if way in WITH_THREADS:
        _share_virtual_time_with_threads(monkeypatch)
        observe_callers(monkeypatch)
    if way == "blocking-borrowed":
        insist_on_borrowing(monkeypatch)
    if way == "store":
        shop: StockedShop = StoreShop(tmp_path, disk)
    elif way in PARTITIONED_CLIENTS:
        shop = PartitionedShop(tmp_path, disk, way)
    else:
        shop = ClusterShop(tmp_path, disk, way, server_count, election=election)
    with loop_time():
        async with shop.opened():
            yield shop


def _share_virtual_time_with_threads(patch: pytest.MonkeyPatch) -> None:
    """Give the blocking client's threads the clock of the servers' event loop."""
    virtual_time = asyncio.get_running_loop().time
    patch.setattr("distinv._util.clock.monotonic_s", virtual_time)
    patch.setattr("distinv._util.concurrency.eventloop.monotonic_s", virtual_time)
