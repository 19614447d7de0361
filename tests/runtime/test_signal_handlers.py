"""Python runs signal handlers inside SQLite's callbacks. Their exceptions must reach the caller."""

import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from types import FrameType
from typing import Any
from unittest.mock import Mock

import anyio
import pytest
from support.file_cluster import FileCluster, running
from support.runtime.stopped_server_kit import Log
from support.virtual_time import both_loops

from distinv import InventoryStore, StorageError, calls
from distinv._util.long_work.progress import reporting_to
from distinv.inventory.apply import machine
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.maintenance.verification import verify

ERRORS = [KeyboardInterrupt, SystemExit, TimeoutError]
ITEMS = [calls.put_item(f"item-{number}") for number in range(30)]


@pytest.fixture
def anyio_backend(virtual_time: Any) -> Any:
    return virtual_time


@pytest.fixture(autouse=True)
def _frequent_callbacks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "_SQL_STEPS_PER_REPORT", 50)


@contextmanager
def raising_in_callback(error: BaseException, number: int) -> Iterator[list[None]]:
    """Raise `error` before the first line of a report of work. Yield the reports so far."""
    reports: list[None] = []

    def trace(frame: FrameType, event: str, argument: object) -> None:
        if frame.f_code is machine.report_work.__code__:
            reports.append(None)
            if len(reports) == number:
                raise error

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        yield reports
    finally:
        sys.settrace(before)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ERRORS)
def test_exception_in_any_progress_callback_is_raised_and_leaves_a_sound_store(
    tmp_path: Path, kind: type[BaseException]
) -> None:
    log = Log(*ITEMS)

    def work(store: StateMachine) -> None:
        store.report_sql_work()
        for entry in log.entries[store.position.index :]:
            store.apply(entry)
        store.flush()
        assert store.problems() == []

    error = kind()
    path = log.store(tmp_path / "whole", 10)
    with closing(StateMachine(str(path))) as store, raising_in_callback(error, 0) as reports:
        work(store)
    assert len(reports) > 20
    for number in range(1, len(reports), len(reports) // 15):
        path = log.store(tmp_path / str(number), 10)
        with closing(StateMachine(str(path))) as store:
            with pytest.raises(kind) as raised, raising_in_callback(error, number):
                work(store)
            assert raised.value is error
        with closing(StateMachine(str(path))) as store:
            work(store)
            assert store.state_digest() == log.machine.state_digest()


@pytest.mark.slow
@pytest.mark.anyio
@both_loops
async def test_cluster_raises_the_exception_of_a_signal_handler(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Stop(BaseException):
        """Stands for KeyboardInterrupt, which would end the test run."""

    report_work = Mock()
    monkeypatch.setattr(machine, "report_work", report_work)
    shop = FileCluster(tmp_path, expect=1)

    async def serve_and_sell() -> None:
        async with running(shop.server(1)) as (server,), shop.client() as client:
            await client.put_item("MUG")
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(server.serve)
                report_work.side_effect = Stop
                await client.execute(ITEMS)
                await client.digest()
                tasks.cancel_scope.cancel()

    with pytest.raises(BaseExceptionGroup) as raised:
        await serve_and_sell()
    assert raised.group_contains(Stop)
    assert not raised.group_contains(StorageError)
    assert verify(tmp_path / "node-1").problems == ()


@pytest.mark.parametrize("kind", ERRORS)
def test_exception_in_the_callback_of_a_backup_is_raised_and_leaves_the_store_usable(
    tmp_path: Path, kind: type[BaseException]
) -> None:
    error = kind()

    def interrupt(*progress: object) -> None:
        raise error

    with InventoryStore(tmp_path / "stock.db") as store:
        with pytest.raises(kind) as raised, reporting_to(interrupt):
            store.backup(tmp_path / "backup")
        assert raised.value is error
        store.put_item("MUG")
        assert store.backup(tmp_path / "backup").seq == 1
