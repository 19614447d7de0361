"""The simulator's restore fault passes, and finds clients that do not notice a restore."""

from itertools import count, islice

import pytest
from attrs import evolve

from distinv.api import watching
from distinv.client.history import HistoryCheck
from distinv.inventory.apply import machine
from distinv.testing.simulator import model
from distinv.testing.simulator.drawing import LATER_SEEDS
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import simulate
from distinv.wire.batch import session_id


def failures(runs, *, shared_log):
    """Yield the failures of small runs that have no fault but the restore."""
    for seed in islice(count(LATER_SEEDS + 1, 2), runs):
        plan = draw_plan(seed, hostile=False)
        plan = evolve(plan, faults=(), heal_all=True, shared_log=shared_log, duration_us=300_000)
        if plan.patience == 1 and plan.servers <= 3:
            yield simulate(seed, plan=plan).failure


@pytest.mark.parametrize("shared_log", [False, True])
def test_restore_runs_pass(shared_log):
    assert set(failures(10, shared_log=shared_log)) == {""}


@pytest.mark.parametrize("shared_log", [False, True])
def test_restore_finds_a_confirmation_that_is_not_in_the_ledger(shared_log, monkeypatch):
    monkeypatch.setattr(HistoryCheck, "allows", lambda self, server: True)
    for module in (machine, model):
        monkeypatch.setattr(module, "unique_session_id", lambda at, _, n: session_id(at, n))
    assert any("was acknowledged, but" in each for each in failures(300, shared_log=shared_log))


def test_restore_finds_a_watch_that_skips_changes(monkeypatch):
    monkeypatch.setattr(watching, "_has_diverged", lambda *_, **__: False)
    assert any("watches" in each for each in failures(300, shared_log=True))
