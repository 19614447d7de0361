"""Tills that work at the same time while servers fail, and the blackboard in the order of seq.

Every answer bears its place in the order, so a concurrent run is checked exactly: the blackboard
does the same commands one after the other, at the times that the servers gave them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import anyio
from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st
from plain_inventory import Operation, PlainInventory, Row
from plain_kit import KEYS, LIMITS, OPENING, TRADES, calls_of, operations, plain, reworded, told

from distinv import InventoryClient, config
from distinv.client.attempts import Attempts
from distinv.errors import DistinvError
from distinv.model import Change, Progress
from distinv.testing import MemoryCluster, jumping_clock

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


@st.composite
def days(draw: st.DrawFn) -> list[Hour]:
    board, trade, day = PlainInventory("till"), draw(TRADES), []
    board.execute(OPENING)
    for _ in range(draw(st.integers(1, 12))):
        sent = []
        for _ in range(draw(st.integers(1, 5))):
            several = draw(st.lists(operations(board, trade), min_size=1, max_size=2))
            sent.append(Sent(several, draw(KEYS)))
            board.execute(*sent[-1])
            if sent[-1].key is not None:  # somebody clicks twice
                sent.append(Sent([reworded(operation) for operation in several], sent[-1].key))
        fails = draw(st.sampled_from([None, None, None, 0, 1, 2]))
        day.append(Hour(sent, fails, draw(st.sampled_from([0.0, 0.0, 0.5, 2.0]))))
        board.pass_time(board.time_us + int(day[-1].quiet_s * 1_000_000))
    return day


class Records:
    """What the tills were answered, and what somebody saw who watched."""

    def __init__(self) -> None:
        self.answers: list[tuple[Sent, Row]] = []
        self.seen: list[Change | Progress] = []
        self.state: Row = {}

    async def send(self, till: InventoryClient, sent: Sent) -> None:
        try:
            answer: Any = await till.execute(calls_of(sent.operations), idempotency_key=sent.key)
        except DistinvError as refusal:
            answer = refusal
        self.answers.append((sent, plain(answer)))

    async def watch(self, till: InventoryClient) -> None:
        async for change in till.watch(after=0):
            self.seen.append(change)

    async def read(self, till: InventoryClient) -> None:
        self.state = {
            "levels": plain((await till.list_levels(limit=1_000)).items),
            "reservations": plain((await till.list_reservations(limit=1_000)).items),
            "ledger": plain((await till.ledger(limit=1_000)).items),
            "low_stock": plain((await till.list_low_stock(limit=1_000)).items),
            "digest": (await till.digest()).value,
        }


async def live_through(day: Sequence[Hour]) -> Records:
    records = Records()
    async with (
        MemoryCluster(config=CONFIG) as cluster,
        cluster.client() as one,
        cluster.client() as other,
        anyio.create_task_group() as watching,
    ):
        other._attempts = Attempts("another process")  # it knows nothing of the first till's keys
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


def on_the_blackboard(records: Records) -> PlainInventory:
    """The same in the order of seq; every answer is as it was."""
    board = PlainInventory("till")
    ordered = {row["seq"]: (sent, row) for sent, row in records.answers if not row.get("replayed")}
    assert sorted(ordered) == [*range(1, len(ordered) + 1)]
    changes = [change for change in records.seen if isinstance(change, Change)]
    for seq, (sent, answer) in sorted(ordered.items()):
        board.pass_time(answer.get("at", board.time_us))
        assert board.execute(*sent)[0] == answer
        for change in changes:
            if (change.seq, change.kind) == (seq, "expire"):
                board.pass_time(plain(change.at))
    for sent, answer in records.answers:
        if answer.get("replayed"):
            assert board.execute(*sent)[0] == answer
    assert told(changes) == board.changes
    return board


@settings(max_examples=40)
@given(days())
def test_whatever_fails_there_is_one_order(day: list[Hour]) -> None:
    backend, options = jumping_clock("asyncio")
    records = anyio.run(live_through, day, backend=backend, backend_options=options)
    board = on_the_blackboard(records)
    assert records.state == {
        "levels": board.stock(),
        "reservations": [*board.reservations.values()],
        "ledger": board.ledger,
        "low_stock": board.low_stock(),
        "digest": board.digest(),
    }
