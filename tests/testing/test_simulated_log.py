"""Simulations on a shared log pass, and detect injected bugs."""

import pytest
from attrs import evolve
from small_plans import MS, RECOVERY_BUGS, calm_plan
from support.sweeps import sweep

from distinv.errors import LogUnavailable
from distinv.sharedlog import records, relay
from distinv.sharedlog.api import ValueTooLarge
from distinv.testing.simulator.cluster.settings import LATER_SEEDS
from distinv.testing.simulator.cluster.shared_log import SimLog
from distinv.testing.simulator.faults.kinds import Blank, ChangeVote, Clog, HandOver, Revoke
from distinv.testing.simulator.injected_bugs import SHARED_LOG_BUGS
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import simulate
from distinv.wire.batch import decode_batch

pytestmark = pytest.mark.slow

TARGETED_PLANS = {
    "terms-ignored": calm_plan(
        Revoke(300 * MS, 0),
        Revoke(400 * MS, 1),
        servers=2,
        clients=2,
        sealed=True,
        duplicate=0.5,
        think_us=30 * MS,
        duration_us=600 * MS,
    ),
    "read-without-barrier": calm_plan(
        Clog(150 * MS, "server-0", "server-1", 200 * MS),
        servers=2,
        clients=3,
        think_us=60 * MS,
        delay_us=3 * MS,
        duration_us=300 * MS,
    ),
    "loss-unnoticed": calm_plan(servers=2),
}


def run(seed, plan):
    return simulate(seed, plan=evolve(plan, shared_log=True), trace=True)


def assert_pass_and_cover_rare_events(outcomes):
    wanted = {"from a snapshot at entry", "has lost records", "is down for", "is asked to stop"}
    for outcome in outcomes:
        assert outcome.failure == "", f"seed {outcome.seed}"
        wanted = {words for words in wanted if words not in "\n".join(outcome.lines)}
        if not wanted:
            break
    assert wanted == set()


def test_shared_log_faults_affect_the_service_and_the_relays():
    plan = calm_plan(
        HandOver(200 * MS),
        ChangeVote(300 * MS, "server-1", False),
        Blank(600 * MS, "server-2", 50 * MS),
        keep=3,
        duration_us=800 * MS,
    )
    assert_pass_and_cover_rare_events(run(seed, plan) for seed in range(20))


def test_random_shared_log_runs_pass_and_cover_rare_events():
    seeds = range(LATER_SEEDS, LATER_SEEDS + 100)
    assert_pass_and_cover_rare_events(run(seed, draw_plan(seed)) for seed in seeds)


@pytest.mark.parametrize("seed", range(LATER_SEEDS, LATER_SEEDS + 3))
def test_abandoned_batches_take_effect_at_most_once(seed, monkeypatch):
    append = SimLog.append

    async def unreliable(log, payload):
        server = log._server
        batch = records.decode_envelope_untrusted(payload).batch
        chance = server.random.random() if batch and not server.world.healed else 1
        if chance < 0.1:
            server.world.after(server.random.randrange(500_000), server.service.add, payload)
            raise LogUnavailable("no response")
        if chance < 0.4 and len(decode_batch(batch)) > 1:
            raise ValueTooLarge("too large", len(payload) - 1)
        return await append(log, payload)

    monkeypatch.setattr(SimLog, "append", unreliable)
    monkeypatch.setattr(relay, "_SMALL_BATCH_BYTES", 0)
    assert run(seed, draw_plan(seed)).failure == ""


def test_shared_log_simulation_is_deterministic():
    plan = calm_plan(HandOver(100 * MS), loss=0.1, duplicate=0.1)
    assert run(1, plan).digest == run(1, plan).digest != run(2, plan).digest


@pytest.mark.parametrize(
    "bug", sweep([bug for bug in SHARED_LOG_BUGS if bug not in RECOVERY_BUGS], default=1)
)
@pytest.mark.sampled
def test_simulator_detects_injected_shared_log_bug(bug):
    with SHARED_LOG_BUGS[bug]():
        seed = next(
            n for n in range(60) if run(n, TARGETED_PLANS[bug]).failure.startswith("safety")
        )
    assert run(seed, TARGETED_PLANS[bug]).failure == ""
