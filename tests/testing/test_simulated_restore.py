"""Simulated restores pass, and expose clients that fail to detect a restore."""

from itertools import count, islice

import pytest
from small_plans import MS, calm_plan

from distinv.api import watching
from distinv.client.history import HistoryCheck
from distinv.inventory.apply import entries
from distinv.testing.simulator.checks import model
from distinv.testing.simulator.cluster.settings import LATER_SEEDS
from distinv.testing.simulator.faults import restore
from distinv.testing.simulator.simulation import Simulation, simulate
from distinv.wire.batch import session_id

pytestmark = pytest.mark.slow


def failures(runs, **settings):
    """Yield the failures of small runs that have no fault but the restore."""
    for seed in islice(count(LATER_SEEDS + 1, 2), runs):
        yield simulate(seed, plan=calm_plan(duration_us=1, **settings)).failure


@pytest.mark.parametrize("shared_log", [False, True])
@pytest.mark.parametrize("runs", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_simulations_that_end_with_a_restore_pass(shared_log, runs):
    assert set(failures(runs, clients=2, shared_log=shared_log)) == {""}


@pytest.mark.parametrize("shared_log", [pytest.param(False, marks=pytest.mark.slow), True])
def test_restore_run_detects_an_acknowledged_command_that_was_lost(shared_log, monkeypatch):
    monkeypatch.setattr(HistoryCheck, "allows", lambda self, server: True)
    for module in (entries, model):
        monkeypatch.setattr(module, "unique_session_id", lambda at, _, n: session_id(at, n))
    found = failures(300, servers=1, clients=6, shared_log=shared_log)
    assert any("was acknowledged" in each for each in found)


def test_restore_run_detects_a_watch_that_skips_changes(monkeypatch):
    monkeypatch.setattr(watching, "_has_diverged", lambda *_, **__: False)
    assert any("the watch of" in each for each in failures(300, servers=1, shared_log=True))


def test_server_that_a_fault_restarts_is_stopped_again_before_the_restore():
    """Otherwise it could send a response from the lost history, which arrives after the restore."""
    run = Simulation(0, calm_plan(servers=1)).cluster
    (server,) = run.servers
    run.world.after(MS, run.start, server)
    restore._stop_servers(run)
    assert not server.alive


@pytest.mark.slow
def test_restore_run_waits_out_a_late_beacon_of_the_stopped_cluster():
    assert simulate(1732002219).failure == ""
