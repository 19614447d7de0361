"""The fault budget allows as many faults as possible while keeping progress possible."""

from typing import Any

from attrs import evolve

from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import Simulation


def bootstrapped(servers: int, **settings: Any) -> SimCluster:
    """Return a bootstrapped cluster that has not run yet, with as many voters as possible."""
    calm = {"late": (), "born": True, "heal_all": False, "evict_us": 600_000_000, "faults": ()}
    return Simulation(1, evolve(draw_plan(1), servers=servers, **{**calm, **settings})).cluster


def rots(run: SimCluster, number: int) -> bool:
    """Corrupt a server's disk if the budget allows it, and return whether it did."""
    server = run.servers[number]
    may = run.budget.may_lose(server, rots=True)
    if may:
        assert server.disk.rot(0.0) == 1
    return may


def removed(run: SimCluster, number: int) -> bool:
    """Request a voter's removal if the budget allows it, and return whether it did."""
    server = run.servers[number]
    may = run.budget.may_remove(server)
    if may:
        run.budget.change_vote(server, votes=False)
    return may


def test_budget_allows_corrupting_a_minority_of_disks() -> None:
    for servers, most in ((1, 0), (3, 1), (5, 2)):
        run = bootstrapped(servers)
        assert sum(rots(run, number) for number in range(servers)) == most


def test_budget_forbids_removal_while_too_many_disks_are_corrupted() -> None:
    """Among three voters, the server with the corrupted disk could end up as the only voter."""
    run = bootstrapped(3)
    assert rots(run, 0)
    assert not removed(run, 1)
    run = bootstrapped(5)
    assert rots(run, 0)
    assert removed(run, 1), "two of the remaining three voters are healthy"
    run = bootstrapped(5)
    assert rots(run, 0)
    assert rots(run, 1)
    assert not removed(run, 2)


def test_fewer_disks_may_be_corrupted_while_a_voter_is_being_removed() -> None:
    """A removal may take effect long after it was requested."""
    run = bootstrapped(5)
    assert removed(run, 4)
    assert rots(run, 0)
    assert not rots(run, 1)
    run.budget.change_vote(run.servers[4], votes=True)
    assert rots(run, 1)


def test_fault_budget_assumes_that_voters_are_removed_one_at_a_time() -> None:
    """The first removal leaves three voters, which may include both corrupted disks."""
    run = bootstrapped(5)
    assert rots(run, 3)
    assert removed(run, 0)
    assert removed(run, 2)
    assert not rots(run, 2)


def test_fault_budget_expects_evictions_to_reduce_the_number_of_voters() -> None:
    run = bootstrapped(5, evict_us=300_000)
    assert rots(run, 0)
    assert not rots(run, 1)


def test_fault_budget_is_stricter_for_corrupted_disks_than_for_lost_disks() -> None:
    """A server with a lost disk is silent, so it is evicted first and never left as sole voter."""
    run = bootstrapped(5, evict_us=300_000)
    for number in (0, 1):
        assert run.budget.may_lose(run.servers[number])
        run.budget.lose(run.servers[number])
    assert not run.budget.may_lose(run.servers[2])


def test_choose_quorum_returns_the_smallest_possible_majority() -> None:
    assert len(bootstrapped(3).budget.choose_quorum()) == 2
    assert len(bootstrapped(5).budget.choose_quorum()) == 3
    assert len(bootstrapped(3, heal_all=True).budget.choose_quorum()) == 3


def test_choose_quorum_still_counts_a_voter_whose_disk_was_lost() -> None:
    """Three of four servers vote, and one of them returns with a new id.

    Counting the old id, there may then be five voters, so healing two servers is not enough.
    """
    run = bootstrapped(4)
    assert len(run.budget.choose_quorum()) == 2
    run.budget.lose(next(each for each in run.servers if each.node_id in run.budget.sets()[0]))
    assert len(run.budget.choose_quorum()) == 4
