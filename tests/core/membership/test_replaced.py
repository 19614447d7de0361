"""A container without a volume returns uninitialized, with its old name and a new id."""

import pytest
from attrs import evolve
from support.core.core_builders import voter_set
from support.core.core_harness import MS, CoreCluster, Server

from distinv.config import Timing
from distinv.entry import Voter, VoterSet
from distinv.wire.messages import Append

SLOW_TO_EVICT = Timing(autopilot_us=100 * MS)


def recreated(name: str) -> CoreCluster:
    """Return a cluster in which voter 3 has crashed, and server 4 has then started with the given
    name.
    """
    cluster = CoreCluster(3, learners=1, timing=SLOW_TO_EVICT)
    cluster[4].crash()
    cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    cluster.run(1_000)
    cluster[4].start()
    cluster[4].node.server_name = name
    return cluster


def test_recreated_server_takes_over_its_old_vote_immediately() -> None:
    """If the old id kept its vote for ten minutes, recreating a second server would cost the
    quorum.
    """
    cluster = recreated("s3")
    assert cluster.run(3_000, lambda: cluster[1].node.voters == (1, 2, 4))
    leader = cluster.settle()
    assert cluster.run(1_000, lambda: 3 not in peers(leader)), "the old id must be dropped"
    cluster[2].crash()
    leader.submit(1)
    assert cluster.run(100, lambda: cluster.numbers() == [1])


@pytest.mark.parametrize("name", ["s1", "s2", "s3", "another"])
def test_server_takes_over_the_vote_of_its_former_id(name: str) -> None:
    cluster = recreated(name)
    cluster[4].node.former_ids = (7, 3)
    assert cluster.run(3_000, lambda: cluster[1].node.voters == (1, 2, 4))


@pytest.mark.parametrize("leader", [1, 4])
def test_new_leader_learns_of_a_former_id_whose_successor_already_votes(leader: int) -> None:
    cluster = CoreCluster(5, learners=1, timing=SLOW_TO_EVICT)
    cluster[5].crash()
    cluster[4].node.former_ids = (5,)
    cluster.elect(leader)
    assert cluster.run(3_000, lambda: cluster[leader].node.voters == (1, 2, 3, 4, 6))


def test_server_that_names_its_former_id_does_not_also_replace_a_namesake() -> None:
    cluster = CoreCluster(5, learners=1, timing=SLOW_TO_EVICT)
    cluster[6].crash()
    cluster.elect(1)
    cluster.settle()
    cluster[4].crash()
    cluster[5].crash()
    cluster.run(1_000)
    cluster[6].former_ids = (5,)
    cluster[6].start()
    cluster[6].node.server_name = "s4"
    cluster.run(5_000)
    assert cluster[1].node.voters == (1, 2, 3, 4, 6)


@pytest.mark.parametrize("is_its_cluster", [False, True])
def test_server_without_a_log_joins_only_the_cluster_that_it_belongs_to(is_its_cluster) -> None:
    cluster = recreated("s3")
    cluster[4].node.bootstrap.joins = cluster[1].cluster_id if is_its_cluster else 12345
    assert cluster.run(3_000, lambda: 4 in peers(cluster[1])) is is_its_cluster


def test_claim_to_an_id_that_is_running_is_withdrawn() -> None:
    """The directory is a copy of another server's, without its journal."""
    cluster = CoreCluster(5, timing=SLOW_TO_EVICT)
    cluster[4].node.former_ids = (5,)
    cluster.elect(1)
    cluster.run(200)
    cluster[4].node.on_running(5)
    cluster[5].crash()
    cluster.run(5_000)
    assert cluster[1].node.voters == (1, 2, 3, 4, 5)


def test_voter_that_is_being_removed_keeps_its_name() -> None:
    cluster = recreated("s3")
    node = cluster[1].node
    assert cluster.run(3_000, lambda: len(node.sets) == 2)
    assert node.name_of(3) == "s3"


def peers(leader: Server) -> tuple[int, ...]:
    return leader.node.role.peers  # type: ignore[union-attr]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["s4", "s2", "s1"])
def test_server_with_a_different_name_is_not_a_replacement(name: str) -> None:
    """Names default to the data directory, so several servers may share a name."""
    cluster = recreated(name)
    cluster.run(10_000)
    assert cluster[1].node.voters == (1, 2, 3)


@pytest.mark.slow
def test_existing_learner_does_not_replace_a_voter_with_the_same_name() -> None:
    cluster = CoreCluster(3, learners=1, timing=evolve(SLOW_TO_EVICT, promote_after_us=0))
    cluster[4].node.server_name = "s3"
    cluster.elect(1)
    cluster.run(5_000)
    assert cluster[4].applied == cluster[1].applied
    cluster[3].crash()
    cluster.run(10_000)
    assert cluster[1].node.voters == (1, 2, 3)


@pytest.mark.slow
@pytest.mark.parametrize("down_ms", [1_500, 5_000])
def test_restarted_leader_keeps_its_vote_if_a_learner_has_the_same_name(down_ms: int) -> None:
    """The next leader has had no response from the old leader, and only then meets a learner with
    the same name.
    """
    cluster = CoreCluster(3, learners=1, timing=SLOW_TO_EVICT)
    cluster[4].node.server_name = "s3"
    cluster.elect(3)
    cluster.run(10_000)
    assert cluster[4].applied == cluster[3].applied
    cluster[3].crash()
    cluster.run(down_ms)
    cluster[3].start()
    cluster.run(10_000)
    assert cluster[1].node.voters == (1, 2, 3)


def two_voters_with_one_name(monkeypatch: pytest.MonkeyPatch, learners: int = 1) -> CoreCluster:
    """Return five voters without a leader, of which 4 and 5 are both called "s5"."""
    founded = voter_set(range(1, 6))
    voters = tuple(Voter(4, "s5") if each.node == 4 else each for each in founded.voters)
    renamed = VoterSet("shop", founded.cluster_id, voters)
    monkeypatch.setattr("support.core.core_builders.voter_set", lambda ids: renamed)
    timing = evolve(SLOW_TO_EVICT, link_idle_us=3_000 * MS, promote_after_us=0)
    cluster = CoreCluster(5, learners=learners, timing=timing)
    cluster[4].node.server_name = "s5"
    return cluster


@pytest.mark.parametrize("leader", [1, 4])
def test_new_leader_replaces_an_old_id_whose_successor_already_votes(monkeypatch, leader) -> None:
    """Two servers were recreated, and the first to catch up received the other's old vote."""
    cluster = two_voters_with_one_name(monkeypatch)
    cluster[5].crash()
    cluster.elect(leader)
    cluster.run(2_500)
    assert cluster[leader].node.voters == (1, 2, 3, 4, 5), "the old id must get time to restart"
    assert cluster.run(2_000, lambda: cluster[leader].node.voters == (1, 2, 3, 4, 6))


def test_voter_that_has_run_beside_another_of_its_name_keeps_its_vote(monkeypatch) -> None:
    cluster = two_voters_with_one_name(monkeypatch)
    cluster.elect(1)
    cluster.run(200)
    cluster[5].crash()
    cluster.run(5_000)
    assert cluster[1].node.voters == (1, 2, 3, 4, 5)


def test_two_voters_with_one_name_do_not_shrink_the_set(monkeypatch) -> None:
    cluster = two_voters_with_one_name(monkeypatch, learners=0)
    cluster[5].crash()
    cluster.elect(1)
    cluster.run(5_000)
    assert cluster[1].node.voters == (1, 2, 3, 4, 5)


def test_old_id_keeps_its_vote_while_the_learner_lags(monkeypatch) -> None:
    cluster = two_voters_with_one_name(monkeypatch)
    cluster[5].crash()
    leader = cluster.elect(1)
    cluster.run(1_000)
    cluster.hold_between(lambda source, to, message: to == 6 and isinstance(message, Append))
    leader.submit(1)
    cluster.run(6_000)
    assert leader.node.voters == (1, 2, 3, 4, 5)


def test_leader_remembers_the_newer_server_after_a_pause() -> None:
    cluster = CoreCluster(3, learners=1, timing=SLOW_TO_EVICT)
    cluster[4].crash()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    cluster.run(10)
    cluster[4].start()
    cluster[4].node.server_name = "s3"
    cluster.run(50)
    cluster.announce()
    assert cluster.run(50, lambda: 4 in peers(leader))
    cluster.run(200)
    leader.node.role.discount_pause(200 * MS)
    assert cluster.run(3_000, lambda: leader.node.voters == (1, 2, 4))
