"""The simulator on a shared log: it passes, and it would notice."""

import pytest
from attrs import evolve

from distinv.errors import LogUnavailable
from distinv.sharedlog import records, relay
from distinv.sharedlog.api import ValueTooLarge
from distinv.testing.simulator.drawing import LATER_SEEDS
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.planted import OF_SHARED_LOGS
from distinv.testing.simulator.shared_log import SimLog
from distinv.testing.simulator.simulation import simulate
from distinv.wire.batch import decode_batch


def run(seed, **changes):
    return simulate(seed, plan=evolve(draw_plan(seed), shared_log=True, **changes), trace=True)


def test_runs_pass_and_reach_what_is_rare():
    wanted = {"goes on from a snapshot", "has lost records", "is down for", "is told to stop"}
    for seed in range(LATER_SEEDS, LATER_SEEDS + 100):
        outcome = run(seed)
        assert outcome.failure == ""
        wanted = {words for words in wanted if words not in "\n".join(outcome.lines)}
        if not wanted:
            break
    assert wanted == set()


@pytest.mark.parametrize("seed", range(LATER_SEEDS, LATER_SEEDS + 3))
def test_batches_that_are_given_up_take_effect_at_most_once(seed, monkeypatch):
    append = SimLog.append

    async def unreliable(log, payload):
        server = log._server
        batch = records.decode_envelope_untrusted(payload).batch
        chance = server.random.random() if batch and not server.world.healed else 1
        if chance < 0.1:
            server.world.after(server.random.randrange(500_000), server.service.add, payload)
            raise LogUnavailable("no answer")
        if chance < 0.4 and len(decode_batch(batch)) > 1:
            raise ValueTooLarge("too large", len(payload) - 1)
        return await append(log, payload)

    monkeypatch.setattr(SimLog, "append", unreliable)
    monkeypatch.setattr(relay, "_SMALL_BATCH_BYTES", 0)
    assert run(seed).failure == ""


def test_a_seed_is_a_run():
    assert run(24).digest == run(24).digest != run(23).digest


@pytest.mark.parametrize("bug", OF_SHARED_LOGS)
def test_a_planted_bug_is_found(bug):
    busy = {"duplicate": 0.1, "clients": 4, "delay_us": 3_000}
    seeds = [n for n in range(LATER_SEEDS, LATER_SEEDS + 200) if draw_plan(n).sealed]
    with OF_SHARED_LOGS[bug]():
        seed = next(n for n in seeds if run(n, **busy).failure.startswith("safety"))
    assert run(seed, **busy).failure == ""


def test_no_second_snapshot_is_begun_before_the_journal_knows_of_the_first():
    """After a crash in between, the server took its store for one without a journal."""
    assert run(179817935007177).failure == ""


def test_all_stop_when_the_service_is_rolled_back_during_the_upload_of_a_snapshot():
    assert run(179818240009272).failure == ""


def test_the_service_loses_more_than_an_empty_record():
    """The only witness went on from a snapshot, rightly, and the run demanded a stop."""
    assert run(179819216000448).failure == ""
