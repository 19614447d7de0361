"""Elections know the servers' names."""

import runpy
from pathlib import Path
from random import Random
from typing import Any

import pytest
from attrs import evolve

from distinv import hookimpl
from distinv.config import Timing
from distinv.election.api import ElectionContext
from distinv.election.bully import Bully
from distinv.entry import NodeId
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.conformance.election_harness import ElectionHarness

EXAMPLE = Path(__file__).parents[2] / "examples/plugins/big_machine_election.py"


@pytest.fixture
def anyio_backend() -> Any:
    return jumping_clock("asyncio")


def test_context_without_names_uses_the_id() -> None:
    context = ElectionContext(NodeId(1), Random(0), Timing())
    assert context.name_of(NodeId(255)) == "00000000000000ff"


@pytest.mark.slow
@pytest.mark.anyio
async def test_name_of_works_after_bootstrap_restart_and_switch() -> None:
    seen = []

    class Named(Bully):
        def __init__(self, context: ElectionContext) -> None:
            super().__init__(context)
            self.name_of = context.name_of
            self.own_name = context.name_of(context.self_id)

        def on_members(self, voters: Any, now: int) -> Any:
            seen.append({self.own_name, *map(self.name_of, voters)})
            return super().on_members(voters, now)

    class Plugin:
        @hookimpl
        def distinv_elections(self) -> dict[str, Any]:
            return {"first": Named, "second": Named}

    async with MemoryCluster(3, election="first", plugins=[Plugin()]) as cluster:
        await cluster.stop(cluster.servers[0])
        await cluster.start(cluster.servers[0])
        async with cluster.client() as client:
            await client.switch(election="second")
        assert len(seen) > 4, "three starts, a restart, and at least the leader's switch"
        assert seen == len(seen) * [{server.name for server in cluster.servers}]


@pytest.mark.parametrize("big", [1, 2, 3])
def test_big_machine_election_prefers_the_name(big: int) -> None:
    election = runpy.run_path(str(EXAMPLE))["BigMachine"]
    names = {1: "a", 2: "b", 3: "c", big: "big-1"}
    net = ElectionHarness(lambda context: election(evolve(context, name_of=names.get)), 3)
    net.suspect([1, 2, 3], None)
    assert net.run_until_nominated(1_000) == big
