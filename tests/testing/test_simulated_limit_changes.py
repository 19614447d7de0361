"""Limit changes among the simulator's random faults. Each change reloads the state machine."""

import json

import pytest
from attrs import evolve, frozen

from distinv.entry import EntryKind
from distinv.testing.simulator.checks.model import LogModel
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.faults.kinds import Fault
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import simulate
from distinv.wire.batch import LimitChange, decode_batch
from distinv.wire.messages import AdminRequest


@frozen
class RaiseLimit(Fault):
    """Every server is asked for another value. The state digests cover the result."""

    def inject(self, run: SimCluster) -> bool:
        for number, server in enumerate(run.servers):
            if server.alive and server.engine is not None:
                values = json.dumps({"locations_max": 10_000 + self.at_us + number})
                server.engine.on_own_request(AdminRequest(0, "limits", 0, name=values), server.now)
                server.wake(run.world.now)
        return True


@pytest.mark.slow
@pytest.mark.parametrize("shared_log", [False, True])
@pytest.mark.parametrize("first", range(0, 15, 3))
@pytest.mark.sampled
def test_limit_changes_keep_the_servers_equal(first, shared_log, monkeypatch) -> None:
    logged, apply = set(), LogModel.apply

    def record(model, entry):
        if entry.kind == EntryKind.COMMANDS:
            logged.update(map(type, decode_batch(entry.payload)))
        apply(model, entry)

    monkeypatch.setattr(LogModel, "apply", record)
    for seed in range(first, first + 3):
        plan = draw_plan(seed)
        changes = map(RaiseLimit, range(0, plan.duration_us, plan.duration_us // 16))
        faults = tuple(sorted((*plan.faults, *changes), key=lambda each: each.at_us))
        assert simulate(seed, plan=evolve(plan, faults=faults, shared_log=shared_log)).failure == ""
    assert LimitChange in logged
