"""Nothing is closed while a worker thread uses it, however its task ends."""

import asyncio
import threading
from concurrent.futures import Future
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import anyio
import pytest
from support.file_cluster import FileCluster, running

from distinv.api.history.events.table import EventTable
from distinv.client.thread_work import ThreadWork
from distinv.runtime.driver import Driver
from distinv.runtime.workers import Workers

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def let_the_loop_turn(loop: asyncio.AbstractEventLoop, turned: threading.Event) -> None:
    """Block this thread until the loop has delivered a cancellation, or `turned` is set."""

    def turn(left: int) -> None:
        if left:
            loop.call_soon(turn, left - 1)
        else:
            turned.set()

    loop.call_soon_threadsafe(turn, 20)
    turned.wait()


@pytest.mark.slow
@pytest.mark.parametrize("uses_gevent", [False, True])
async def test_cancelled_report_keeps_its_database_open_for_the_thread(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uses_gevent: bool
) -> None:
    loop = asyncio.get_running_loop()
    outcome: Future[object] = Future()
    turned = threading.Event()
    in_order = EventTable.in_order
    close = ThreadWork.close

    def cancel_and_sort(table: EventTable) -> None:
        turned.clear()
        loop.call_soon_threadsafe(task.cancel)
        let_the_loop_turn(loop, turned)
        try:
            outcome.set_result(list(in_order(table)))
        except Exception as error:
            outcome.set_exception(error)

    def close_and_tell(work: ThreadWork[Any]) -> None:
        turned.set()  # The loop cannot turn while it waits for the thread.
        close(work)

    monkeypatch.setattr(EventTable, "in_order", cancel_and_sort)
    monkeypatch.setattr(ThreadWork, "close", close_and_tell)
    monkeypatch.setattr("distinv.client.backend.uses_gevent", lambda: uses_gevent)
    cluster = FileCluster(tmp_path, expect=1)
    async with running(cluster.server(0)), cluster.client() as client:
        await client.put_item("MUG")
        await client.receive({"MUG": 1})
        report = client.export(tmp_path / "report.csv", what="report", dated_by="event")
        task = asyncio.create_task(report)
        with pytest.raises(asyncio.CancelledError):
            await task
        assert await asyncio.wrap_future(outcome)
        assert await client.available("MUG") == 1


def test_closed_thread_work_does_not_start() -> None:
    work = ThreadWork(pytest.fail)
    work.close()
    with pytest.raises(RuntimeError, match="no longer waits"):
        work()


async def test_cancelled_job_stays_counted_until_it_has_left_the_data_directory() -> None:
    loop = asyncio.get_running_loop()
    workers = Workers(inline=False, poll_us=1)
    counted = []

    def work() -> None:
        loop.call_soon_threadsafe(scope.cancel)
        let_the_loop_turn(loop, threading.Event())
        counted.append(workers.jobs)

    with anyio.CancelScope() as scope:
        await workers.run_as_job(work)
    assert counted == [1]


async def test_driver_ends_its_storage_thread_despite_native_cancellation() -> None:
    closed = threading.Event()
    driver: Any = SimpleNamespace(
        _workers=Workers(inline=False, poll_us=1), _storage=SimpleNamespace(close=closed.set)
    )
    task = asyncio.create_task(Driver._close(driver))
    asyncio.get_running_loop().call_soon(task.cancel)
    await asyncio.wait([task])
    assert closed.is_set()
