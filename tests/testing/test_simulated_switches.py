"""Simulated clusters switch their plugins, and the checks notice a wrong result."""

import pytest
from attrs import evolve
from small_plans import MS, calm_plan

from distinv.election.ring import Ring
from distinv.errors import InvalidRequest, NoLeader, OutcomeUnknown
from distinv.testing.simulator.checks.switches import Switches
from distinv.testing.simulator.cluster.settings import LATER_SEEDS
from distinv.testing.simulator.commands.shrink import Shrinker
from distinv.testing.simulator.faults.kinds import Crash, Switch
from distinv.testing.simulator.injected_bugs import INJECTED_BUGS
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import Simulation, simulate
from distinv.wire.batch import PluginSwitch

CUSTOM = PluginSwitch("custom", "")


def trace_of(*switches: tuple[str, str], seed: int = 0, **settings: object) -> str:
    faults = [Switch((550 + 50 * n) * MS, 0, *names) for n, names in enumerate(switches)]
    plan = calm_plan(*faults, switching=True, duration_us=800 * MS, **settings)
    outcome = simulate(seed, plan=plan, trace=True)
    assert outcome.failure == ""
    return "\n".join(outcome.lines)


@pytest.mark.slow
def test_many_plans_switch_mix_plugins_or_use_connections() -> None:
    plans = [draw_plan(seed) for seed in range(LATER_SEEDS, LATER_SEEDS + 100)]
    assert sum(Switch in map(type, plan.faults) for plan in plans) > 35
    assert sum(plan.mixed for plan in plans) > 10
    assert sum(plan.lacks_plugins >= 0 for plan in plans) > 10
    assert {plan.connected for plan in plans} == {"none", "clients", "all"}


@pytest.mark.slow
def test_trace_shows_each_switch_and_its_result() -> None:
    trace = trace_of(("ring", "custom"), ("broken", ""), ("", "missing"), mixed=True)
    assert "requests a switch to the election ring and the multicast custom" in trace
    assert " is a switch to the election ring and the multicast custom" in trace
    assert "switch to the election broken: InvalidRequest" in trace
    assert "switch to the multicast missing: InvalidRequest" in trace


@pytest.mark.slow
def test_switch_on_a_shared_log_is_rejected() -> None:
    assert "InvalidRequest" in trace_of(("ring", ""), shared_log=True, servers=1)


@pytest.mark.slow
def test_restore_returns_to_the_plugins_of_the_backup() -> None:
    assert "is restored" in trace_of(("custom", "custom"), seed=LATER_SEEDS + 1, servers=1)


def test_plugin_under_test_is_never_replaced() -> None:
    run = Simulation(0, calm_plan(switching=True, mixed=True), election=Ring)
    assert (run.plan.switching, run.plan.mixed) == (False, False)


@pytest.mark.slow
def test_shrinker_keeps_only_the_switch_that_fails() -> None:
    faults = Switch(500 * MS, 0, "ring", ""), Switch(520 * MS, 0, "missing", "")
    plan = calm_plan(*faults, Crash(MS, "nobody", MS), servers=1, switching=True, mixed=True)
    with INJECTED_BUGS["switch-unchecked"]():
        failed = simulate(0, plan=evolve(plan, duration_us=600 * MS))
        smallest = Shrinker(failed, lambda plan: simulate(0, plan=plan), runs_max=14).shrink()
    assert smallest.plan.faults == faults[1:]


def test_connections_deliver_in_order_and_lose_data_only_by_breaking() -> None:
    run = Simulation(0, calm_plan(connected="clients", loss=0.3, duplicate=0.5, delay_us=3 * MS))
    world, (client,), server = run.world, run.cluster.clients, run.cluster.servers[0]
    arrived: list[int] = []
    server.deliver = lambda data, source: arrived.append(int(data))
    for number in range(200):
        world.at(number * 20 * MS, world.send, client.address, server.address, b"%d" % number)
    world.run_until(5_000 * MS, lambda: False)
    assert arrived == sorted(set(arrived))
    assert 160 < len(arrived) < 200
    assert not world.connects(server.address, run.cluster.servers[1].address)


# --- the checks -----------------------------------------------------------------------------------


@pytest.fixture
def switches() -> Switches:
    checks = Switches("server-1", shared_log=False)
    checks.on_voters(["server-0"])
    return checks


@pytest.mark.parametrize("error", [InvalidRequest("the leader cannot reach it"), NoLeader()])
def test_switch_that_took_effect_must_not_be_reported_as_failed(
    switches: Switches, error: InvalidRequest | NoLeader
) -> None:
    call = switches.begin("till", CUSTOM, 4)
    switches.on_committed(5, CUSTOM)
    switches.on_ended(call, OutcomeUnknown())
    with pytest.raises(AssertionError, match="was told that it had failed"):
        switches.on_ended(call, error)


def test_earlier_switch_does_not_confirm_a_later_request(switches: Switches) -> None:
    switches.begin("till", CUSTOM, 4)
    switches.on_committed(5, CUSTOM)
    with pytest.raises(AssertionError, match="was acknowledged, but"):
        switches.on_ended(switches.begin("till", CUSTOM, 5), None)


def test_switch_to_a_built_in_plugin_must_not_be_rejected(switches: Switches) -> None:
    call = switches.begin("till", PluginSwitch("ring", ""), 4)
    with pytest.raises(AssertionError, match="wrongly rejected"):
        switches.on_ended(call, InvalidRequest("server-1, which the leader cannot reach"))
