"""Seeds that have failed once, each with what it was."""

from __future__ import annotations

import pytest

from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import EVENTS_MAX, Simulation, Spinning, simulate
from distinv.testing.simulator.world import World

SEEDS = {
    500254: "a session kept the time of a key that was used again, where somebody waited for it",
    2001003: "the same, and one server only was asked",
    500079: "what was reserved expired late: a server that stayed broken led, with a slow clock",
    500419: "an id whose disk was lost still voted; two servers were promoted, and stayed broken",
    500727: "one disk was rotten when the other two voters were removed: nobody was left",
    501064: "two of five disks were rotten when the voters became three, with both of them",
    709575624454989: "two of three were removed on request, and the third stayed deaf",
    464555377523215: "leaders on slow disks left for one slow write, or to take in one server",
    1797898416669: "the vote of a sound server went to one whose disk had just gone",
    1797904415097: "on slow disks two servers refused the leader, one after the other",
    1797916925520: "a leader that woke up gave its vote to a server that had gone meanwhile",
    1797916927476: "a leader that heard nobody any more gave a vote to a server that had just gone",
    1797929574906: "the disk of who was to take the only vote was left broken",
    1797929100146: "what a watcher had missed was more than the queue of its link may hold",
    1797940361100: "two of five disks stopped just before the voters became three, with both",
    1797941741328: "a late answer to a client's earlier life was taken for a refused key",
    1797943150352: "the only voter was to hand its vote to a server that was left deaf",
    1797943151256: "the only server of a cluster that was not born yet was left flapping",
    1797945299142: "a new disk was given the next key only, while clients still had the one before",
    1798165675767: "redirects to a slow leader used a command's attempts up before its deadline",
    179818517800389: "the simulated client repeated its last command, and took no turn to send it",
    179818894005317: "a learner's disk rotted after a voter's, and it became one of three voters",
    1797908952697: "who watched at a server whose disk stood still heard of nothing any more",
}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_seed_that_failed_passes(seed: int) -> None:
    assert simulate(seed).failure == "", SEEDS[seed]


def test_a_run_with_slow_disks_may_have_more_events(monkeypatch) -> None:
    """Seed 1797896527588: it lasts longer, and an election that says much was taken for a spin."""
    plan = draw_plan(3)
    quick, slow = (Simulation(3, each) for each in (plan, plan.with_slow_disks(1_000_000)))
    monkeypatch.setattr(World, "events", EVENTS_MAX + 1)
    slow.check_spinning()
    with pytest.raises(Spinning):
        quick.check_spinning()
