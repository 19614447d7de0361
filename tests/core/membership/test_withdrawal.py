"""A server with a bad store replicates and votes, but does not serve, lead or gain a vote."""

from support.core.core_harness import CoreCluster

from distinv.core.events import StoreDurable, Withdraw


def test_withdrawn_leader_transfers_leadership_to_a_server_that_can_serve() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].turn(Withdraw(True))
    leader.node.damaged = {3: True}
    leader.turn(Withdraw(True))
    assert not leader.serves
    assert cluster.run(200, lambda: cluster[2].serves)


def test_withdrawn_leader_commits_and_serves_again_only_after_applying_its_entries() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.node.damaged = {2: True, 3: True}
    leader.submit(1)
    leader.submit(2)  # This command waits for the write of the first.
    leader.turn(Withdraw(True), Withdraw(False))
    assert not leader.serves
    assert [each.number for each in leader.not_appended] == [2]
    leader.turn(Withdraw(True))
    cluster.run(500)
    assert (leader.leads, leader.serves, cluster.numbers()) == (True, False, [1])
    leader.turn(Withdraw(False))
    assert leader.serves


def test_operator_can_neither_promote_a_damaged_server_nor_make_it_lead() -> None:
    cluster = CoreCluster(learners=1)
    leader = cluster.elect(1)
    cluster.announce()
    assert cluster.run(3_000, lambda: 4 in leader.node.role.peers)
    leader.node.damaged = {2: True, 4: False}
    leader.transfer(1, 2)
    leader.change_vote(2, 4, votes=True)
    assert ["needs repair" in each.detail for each in leader.responses.values()] == [True, True]


def test_compaction_can_drop_the_most_recent_entries() -> None:
    leader = CoreCluster(1).elect(1)
    leader.step(StoreDurable(leader.applied))
    assert leader.node.log.base.index == 0
    leader.step(StoreDurable(leader.applied, keep_recent=False))
    assert leader.node.log.base.index == leader.applied > 0
