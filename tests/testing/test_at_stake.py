"""What a run may lose is never so much that nobody could go on, and no less than that."""

from __future__ import annotations

from typing import Any

from attrs import evolve

from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import Simulation


def born(servers: int, **settings: Any) -> Simulation:
    """A cluster that has not run yet: as many servers as may vote."""
    calm = {"late": (), "born": True, "heal_all": False, "evict_us": 600_000_000, "faults": ()}
    return Simulation(1, evolve(draw_plan(1), servers=servers, **{**calm, **settings}))


def rots(run: Simulation, number: int) -> bool:
    """One more disk rots, if it may."""
    server = run.servers[number]
    may = run.stake.may_lose(server, rots=True)
    if may:
        assert server.disk.rot(0.0) == 1
    return may


def removed(run: Simulation, number: int) -> bool:
    """One more server shall not vote, if that may be ordered."""
    server = run.servers[number]
    may = run.stake.may_remove(server)
    if may:
        run.stake.change_vote(server, votes=False)
    return may


def test_a_minority_of_the_disks_may_rot() -> None:
    for servers, most in ((1, 0), (3, 1), (5, 2)):
        run = born(servers)
        assert sum(rots(run, number) for number in range(servers)) == most


def test_the_voters_do_not_become_fewer_while_too_many_disks_are_rotten() -> None:
    """Of three voters with one rotten disk that could be the only one left."""
    run = born(3)
    assert rots(run, 0)
    assert not removed(run, 1)
    run = born(5)
    assert rots(run, 0)
    assert removed(run, 1), "two of the other three are well"
    run = born(5)
    assert rots(run, 0)
    assert rots(run, 1)
    assert not removed(run, 2)


def test_a_disk_does_not_rot_when_the_voters_are_about_to_become_fewer() -> None:
    """The order may be carried out much later than it was given."""
    run = born(5)
    assert removed(run, 4)
    assert rots(run, 0)
    assert not rots(run, 1)
    run.stake.change_vote(run.servers[4], votes=True)
    assert rots(run, 1)


def test_the_second_server_to_be_removed_may_outlast_the_first_change() -> None:
    """Removing the first leaves three voters, which may include both rotten disks."""
    run = born(5)
    assert rots(run, 3)
    assert removed(run, 0)
    assert removed(run, 2)
    assert not rots(run, 2)


def test_who_is_evicted_makes_the_voters_fewer_too() -> None:
    run = born(5, evict_us=300_000)
    assert rots(run, 0)
    assert not rots(run, 1)


def test_a_disk_that_is_lost_is_known_to_be_lost() -> None:
    """Its server is silent: it is let go first, and does not stay as the only one."""
    run = born(5, evict_us=300_000)
    for number in (0, 1):
        assert run.stake.may_lose(run.servers[number])
        run.stake.lose(run.servers[number])
    assert not run.stake.may_lose(run.servers[2])


def test_no_more_than_a_bare_quorum_heals() -> None:
    assert len(born(3).stake.choose_quorum()) == 2
    assert len(born(5).stake.choose_quorum()) == 3
    assert len(born(3, heal_all=True).stake.choose_quorum()) == 3


def test_an_id_without_a_disk_takes_the_place_of_one_that_could_vote() -> None:
    """Three of four servers vote. One returns under another id: with the old one there may be five
    voters, and of the four that could be well two are not enough."""
    run = born(4)
    assert len(run.stake.choose_quorum()) == 2
    run.stake.lose(next(each for each in run.servers if each.node_id in run.stake.sets()[0]))
    assert len(run.stake.choose_quorum()) == 4
