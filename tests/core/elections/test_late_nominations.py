"""The core knows who nominated a leader, and names an election that is too slow to do it."""

import pytest
from support.core.core_harness import CoreCluster

from distinv.config import Timing
from distinv.core.events import Received
from distinv.core.late_nominations import LateNominations
from distinv.election.bully import Bully
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.wire.messages import NominateHint, Prepare

OLD, NEW = NodeId(1), NodeId(2)


def warns(lateness: LateNominations, term: int, campaign_ms: int | None, leader_ms: int) -> bool:
    lateness.on_suspect(OLD, 0)
    lateness.on_action(NEW)
    if campaign_ms is not None:
        lateness.on_campaign(campaign_ms * 1_000)
        lateness.on_campaign(leader_ms * 1_000)
    return "'mine'" in lateness.on_leader(
        Ballot(term, NEW), leader_ms * 1_000, by_own_watchdog=True
    )


def test_third_late_nomination_of_five_causes_a_warning() -> None:
    lateness = LateNominations("mine", Timing())
    delays_ms = [600, 599, 900, 1, 700, 1, 1, 700]
    warned = [term for term, ms in enumerate(delays_ms, 1) if warns(lateness, term, ms, ms + 5)]
    assert warned == [5]


@pytest.mark.parametrize(
    ("terms", "campaign_ms", "leader_ms"),
    [
        pytest.param([1, 2, 3], 10, 900, id="failed campaign"),
        pytest.param([1, 2, 3], 700, 9_000, id="no quorum"),
        pytest.param([1, 1, 1], 700, 705, id="false suspicion"),
        pytest.param([1, 2, 3], None, 705, id="unseen campaign"),
    ],
)
def test_election_is_not_blamed_for_other_delays(
    terms: list[int], campaign_ms: int | None, leader_ms: int
) -> None:
    lateness = LateNominations("mine", Timing())
    assert not any(warns(lateness, term, campaign_ms, leader_ms) for term in terms)


def test_idle_election_is_named_by_the_winner_at_once() -> None:
    cluster = CoreCluster(3)
    cluster.elect(1)
    cluster.settle().crash()
    winner = cluster.settle()
    assert winner.node.campaigns.nominated_by == "watchdog"
    warned = [cluster[id] for id in (2, 3) if "watchdog" in "".join(cluster[id].log_lines)]
    assert warned == [winner]


def test_leader_knows_that_the_plugin_nominated_it() -> None:
    assert CoreCluster(3, election=Bully).settle().node.campaigns.nominated_by == "plugin"


@pytest.mark.parametrize(("after_ms", "nominator"), [(5, "handover"), (500, "plugin")])
def test_nomination_during_the_senders_campaign_is_a_handover(
    after_ms: int, nominator: str
) -> None:
    cluster = CoreCluster(3)
    cluster[NEW].turn(Received(OLD, Prepare(Ballot(1, OLD), NO_BALLOT, 1)))
    cluster.run(after_ms)
    cluster[NEW].turn(Received(OLD, NominateHint("mine")))
    assert cluster[NEW].campaigns
    assert cluster[NEW].node.campaigns.nominated_by == nominator


def test_leader_lists_its_unreachable_followers() -> None:
    cluster = CoreCluster(3)
    leader = cluster.elect(1)
    cluster[3].crash()
    cluster.run(700)
    assert leader.node.role.unreachable == (3,)
