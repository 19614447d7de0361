"""Concurrent clients on a cluster with failing servers, checked against the reference model.

Every result carries its seq, so a concurrent run can be checked exactly. The model executes the
same commands in seq order, at the times that the servers assigned.
"""

from collections.abc import Sequence
from random import Random
from typing import Any, NamedTuple

import anyio
import pytest
from attrs import evolve
from support.inventory.reference_model_kit import LIMITS, Workload, reworded
from support.sweeps import sweep

from distinv import InventoryClient, config
from distinv.api import calls
from distinv.api.backend import backend_of
from distinv.client.attempts import Attempts
from distinv.errors import DistinvError
from distinv.model import Change, Progress
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.reference.model import OPENING, Operation, ReferenceModel, build, plain
from distinv.testing.reference.operations import Row

CONFIG = evolve(config.test(), limits=evolve(LIMITS, page_scan_rows=1_000))
"""Uses the timeouts of a real network, since every heartbeat slows down the virtual clock."""
IDLE_S = 6.0
"""Idle time after which no expiry is near, since TTLs are either at most 5 s or 60 s."""


class Sent(NamedTuple):
    operations: Sequence[Operation]
    key: str | None


class Round(NamedTuple):
    """One round: concurrent commands, the server that fails meanwhile, and the pause afterwards."""

    sent: Sequence[Sent]
    fails: int | None
    quiet_s: float


def draw_rounds(random: Random) -> list[Round]:
    work, rounds = Workload(random), []
    work.command()
    for _ in range(random.randint(1, 12)):
        sent = []
        for _ in range(random.randint(1, 5)):
            sent.append(Sent(*work.command()))
            if sent[-1].key is not None:  # Simulate a double click.
                sent.append(Sent(reworded(sent[-1].operations), sent[-1].key))
        fails = random.choice([None, None, None, 0, 1, 2])
        rounds.append(Round(sent, fails, random.choice([0.0, 0.0, 0.5, 2.0])))
        work.wait(rounds[-1].quiet_s)
    return rounds


class Records:
    """The results that the clients received, and the changes that a watcher saw."""

    def __init__(self) -> None:
        self.results: list[tuple[Sent, Row]] = []
        self.seen: list[Change | Progress] = []
        self.state: Row = {}

    async def send(self, till: InventoryClient, sent: Sent) -> None:
        call = calls.execute([build(sent.operations)], idempotency_key=sent.key)
        try:  # `execute` itself would raise for the replay of a reservation that has ended.
            result: Any = await backend_of(till).send(call, None)
        except DistinvError as rejection:
            result = rejection
        self.results.append((sent, plain(result)))

    async def watch(self, till: InventoryClient) -> None:
        async for change in till.watch(after=0):
            self.seen.append(change)

    async def read(self, till: InventoryClient) -> None:
        for name in ("list_levels", "list_reservations", "ledger", "list_low_stock"):
            self.state[name] = plain((await getattr(till, name)(limit=1_000)).items)
        self.state["digest"] = plain(await till.digest())


async def run_rounds(rounds: Sequence[Round]) -> Records:
    records = Records()
    async with (
        MemoryCluster(config=CONFIG) as cluster,
        cluster.client() as one,
        cluster.client() as other,
        anyio.create_task_group() as watching,
    ):
        # The second client must not know the first client's keys.
        backend_of(other).attempts = Attempts("another process")
        watching.start_soon(records.watch, other)
        await records.send(one, Sent(OPENING, None))
        for each_round in rounds:
            async with anyio.create_task_group() as busy:
                for number, sent in enumerate(each_round.sent):
                    busy.start_soon(records.send, (one, other)[number % 2], sent)
                if each_round.fails is not None:
                    busy.start_soon(cluster.restart, cluster.servers[each_round.fails])
            await anyio.sleep(each_round.quiet_s)
        await anyio.sleep(IDLE_S)
        await cluster.converged()
        await records.read(one)
        watching.cancel_scope.cancel()
    return records


def replayed(records: Records) -> ReferenceModel:
    """Replay the commands in the model in seq order, and check that every result matches."""
    model = ReferenceModel(LIMITS)
    ordered = {row["seq"]: (sent, row) for sent, row in records.results if not row.get("replayed")}
    changes = [change for change in records.seen if isinstance(change, Change)]
    paying = [change.seq for change in changes if change.kind == "expire" and change.entries]
    seqs = sorted([*ordered, *paying])
    assert seqs == [*range(1, len(seqs) + 1)]
    for seq in seqs:
        if seq in ordered:
            sent, result = ordered[seq]
            model.pass_time(result.get("at", model.state.time_us))
            assert model.execute(*sent).receipt == result
        for change in changes:
            if (change.seq, change.kind) == (seq, "expire"):
                model.pass_time(plain(change.at))
    for sent, result in records.results:
        if result.get("replayed"):
            assert model.execute(*sent).receipt == result
    assert plain(changes) == model.changes
    return model


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(20), default=3))
def test_cluster_matches_reference_model_despite_restarts(seed: int) -> None:
    backend, options = jumping_clock("asyncio")
    rounds = draw_rounds(Random(seed))
    records = anyio.run(run_rounds, rounds, backend=backend, backend_options=options)
    model = replayed(records)
    assert records.state == {name: model.query(name) for name in records.state}


@pytest.mark.slow
def test_cluster_matches_reference_model_if_an_expiry_pays_off_a_shortfall() -> None:
    backend, options = jumping_clock("asyncio")
    carts = [("reserve", {"lines": {"A": 2}, "ttl": 1})] * 2
    sale = ("purchase", {"lines": {"A": 6}, "happened": True})
    rounds = [Round([Sent([*carts, sale], None)], 0, 2.0), Round([Sent([sale], None)], None, 0.0)]
    records = anyio.run(run_rounds, rounds, backend=backend, backend_options=options)
    changes = replayed(records).changes
    assert [change["seq"] for change in changes if change["kind"] == "expire"] == [3, 3]
