"""Real drivers and stores, on a clock that jumps whenever SQLite reports work."""

from collections import Counter
from types import SimpleNamespace
from typing import Any

import pytest

from distinv import Config, InventoryStore, calls
from distinv._util.long_work.signs_of_life import THIS_THREAD, report_work
from distinv.inventory.apply import machine
from distinv.runtime import long_turns
from distinv.server.engine import Engine
from distinv.server.signs_of_life import signs_of_life
from distinv.testing import MemoryCluster, clock
from distinv.transport.api import Address


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [clock.jumping_clock("asyncio")], ids=["asyncio"])
async def test_long_turns_send_signs_of_life_and_cause_no_election_on_a_shared_loop(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    loop_us = clock._loop_us
    worked_us = 0
    sent: Counter[int] = Counter()

    def work_slowly() -> None:
        nonlocal worked_us
        worked_us += 30_000
        report_work()

    def counted(engine: Engine, since: int, now: int) -> list[tuple[Address, bytes]]:
        datagrams = signs_of_life(engine, since, now)
        sent[engine.self_id] += len(datagrams)
        return datagrams

    monkeypatch.setattr(clock, "_loop_us", lambda: loop_us() + worked_us)
    monkeypatch.setattr(machine, "report_work", work_slowly)
    monkeypatch.setattr(long_turns, "signs_of_life", counted)
    async with MemoryCluster() as cluster, cluster.client() as client:
        await client.put_item("mug")
        await cluster.converged()  # An empty table is searched without SQL.
        term = (await client.cluster()).term
        await client.execute([calls.put_item(f"item-{number}") for number in range(1_000)])
        await cluster.converged()
        assert (await client.cluster()).term == term
    assert len(sent) == 3
    assert min(sent.values()) >= 10
    assert THIS_THREAD.on_work is None


def test_only_reported_work_sends_and_errors_do_not_reach_the_store(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sent_at: list[int] = []

    def send(times: list[int]) -> None:
        sent_at.extend(times)
        raise RuntimeError("the transport has a bug")

    monkeypatch.setattr(long_turns, "signs_of_life", lambda engine, since, now: [now])
    context: Any = SimpleNamespace(
        plan=SimpleNamespace(config=Config()), engine=None, transport=SimpleNamespace(send=send)
    )
    times = range(100_000, 220_000, 10_000)
    turns = long_turns.LongTurns(context, iter(times).__next__)
    turns.started_at = times[0]
    for _ in times:
        turns.on_work()
    assert sent_at == [150_000, 200_000]
    assert isinstance(turns.failure, RuntimeError)


def test_report_work_is_called_by_a_command_that_needs_no_sql(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    reports: list[None] = []
    with InventoryStore(":memory:") as store:
        monkeypatch.setattr(THIS_THREAD, "on_work", lambda: reports.append(None))
        store.execute([calls.put_item("mug", name=f"Mug {number}") for number in range(500)])
    assert len(reports) >= 5
