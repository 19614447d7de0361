"""Tills that work at the same time while servers fail, compared with the reference model.

Every answer bears its place in the order, so a concurrent run is checked exactly: the model
does the same commands one after the other, at the times that the servers gave them.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Any, NamedTuple

import anyio
import pytest
from attrs import evolve
from plain_kit import LIMITS, Workload, reworded

from distinv import InventoryClient, config
from distinv.api.backend import backend_of
from distinv.client.attempts import Attempts
from distinv.errors import DistinvError
from distinv.model import Change, Progress
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.reference.model import OPENING, Operation, ReferenceModel, build, plain
from distinv.testing.reference.operations import Row

CONFIG = evolve(config.test(), limits=evolve(LIMITS, page_scan_rows=1_000))
"""With the patience of a real network: the clock jumps, and each heartbeat costs time."""
IDLE_S = 6.0
"""After it nothing is due for a while: reservations are held for 5 seconds at most, or for 60."""


class Sent(NamedTuple):
    operations: Sequence[Operation]
    key: str | None


class Hour(NamedTuple):
    """What the tills send at once, which server fails meanwhile, and how long it is quiet then."""

    sent: Sequence[Sent]
    fails: int | None
    quiet_s: float


def draw_day(random: Random) -> list[Hour]:
    work, day = Workload(random), []
    work.command()
    for _ in range(random.randint(1, 12)):
        sent = []
        for _ in range(random.randint(1, 5)):
            sent.append(Sent(*work.command()))
            if sent[-1].key is not None:  # somebody clicks twice
                sent.append(Sent(reworded(sent[-1].operations), sent[-1].key))
        fails = random.choice([None, None, None, 0, 1, 2])
        day.append(Hour(sent, fails, random.choice([0.0, 0.0, 0.5, 2.0])))
        work.wait(day[-1].quiet_s)
    return day


class Records:
    """What the tills were answered, and what somebody saw who watched."""

    def __init__(self) -> None:
        self.answers: list[tuple[Sent, Row]] = []
        self.seen: list[Change | Progress] = []
        self.state: Row = {}

    async def send(self, till: InventoryClient, sent: Sent) -> None:
        try:
            answer: Any = await till.execute([build(sent.operations)], idempotency_key=sent.key)
        except DistinvError as refusal:
            answer = refusal
        self.answers.append((sent, plain(answer)))

    async def watch(self, till: InventoryClient) -> None:
        async for change in till.watch(after=0):
            self.seen.append(change)

    async def read(self, till: InventoryClient) -> None:
        for name in ("list_levels", "list_reservations", "ledger", "list_low_stock"):
            self.state[name] = plain((await getattr(till, name)(limit=1_000)).items)
        self.state["digest"] = plain(await till.digest())


async def live_through(day: Sequence[Hour]) -> Records:
    records = Records()
    async with (
        MemoryCluster(config=CONFIG) as cluster,
        cluster.client() as one,
        cluster.client() as other,
        anyio.create_task_group() as watching,
    ):
        # It knows nothing of the first till's keys.
        backend_of(other).attempts = Attempts("another process")
        watching.start_soon(records.watch, other)
        await records.send(one, Sent(OPENING, None))
        for hour in day:
            async with anyio.create_task_group() as busy:
                for number, sent in enumerate(hour.sent):
                    busy.start_soon(records.send, (one, other)[number % 2], sent)
                if hour.fails is not None:
                    busy.start_soon(cluster.restart, cluster.servers[hour.fails])
            await anyio.sleep(hour.quiet_s)
        await anyio.sleep(IDLE_S)
        await cluster.converged()
        await records.read(one)
        watching.cancel_scope.cancel()
    return records


def replayed(records: Records) -> ReferenceModel:
    """The same in the order of seq; every answer is as it was."""
    model = ReferenceModel(LIMITS)
    ordered = {row["seq"]: (sent, row) for sent, row in records.answers if not row.get("replayed")}
    assert sorted(ordered) == [*range(1, len(ordered) + 1)]
    changes = [change for change in records.seen if isinstance(change, Change)]
    for seq, (sent, answer) in sorted(ordered.items()):
        model.pass_time(answer.get("at", model.state.time_us))
        assert model.execute(*sent).receipt == answer
        for change in changes:
            if (change.seq, change.kind) == (seq, "expire"):
                model.pass_time(plain(change.at))
    for sent, answer in records.answers:
        if answer.get("replayed"):
            assert model.execute(*sent).receipt == answer
    assert plain(changes) == model.changes
    return model


@pytest.mark.parametrize("seed", range(20))
def test_whatever_fails_there_is_one_order(seed: int) -> None:
    backend, options = jumping_clock("asyncio")
    day = draw_day(Random(seed))
    records = anyio.run(live_through, day, backend=backend, backend_options=options)
    model = replayed(records)
    assert records.state == {name: model.query(name) for name in records.state}
