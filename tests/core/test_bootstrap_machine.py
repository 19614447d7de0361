"""The bootstrap state machine produces one cluster, however offers and responses interleave."""

from __future__ import annotations

from random import Random

import pytest

from distinv.config import Limits, Timing
from distinv.core.bootstrap import (
    Bootstrap,
    BootstrapAction,
    LogMessage,
    Persist,
    ProposalChosen,
    SendOffer,
    SendResponse,
    odd_voters,
)
from distinv.entry import NO_BALLOT, NodeId, Voter, VoterSet
from distinv.storage.api import BootstrapRecord
from distinv.wire.messages import Beacon, BootstrapReply

BLANK = BootstrapRecord(None, ())
LIMITS = Limits()


def bootstrap(
    node: int,
    *,
    expect: int = 3,
    record: BootstrapRecord = BLANK,
    limits: Limits = LIMITS,
    seed: float = 0,
    joins: int = 0,
) -> Bootstrap:
    return Bootstrap(
        NodeId(node),
        f"s{node}",
        "shop",
        expect,
        record,
        timing=Timing(),
        limits=limits,
        random=Random(f"{node} {seed}"),
        now=0,
        joins=joins,
    )


def beacon(
    node: int,
    *,
    cluster_id: int = 0,
    expect: int = 3,
    leader: int = 0,
    sees: tuple[int, ...] = (),
) -> Beacon:
    return Beacon("shop", cluster_id, f"s{node}", leader, None, NO_BALLOT, 0, expect, sees)


def proposal(cluster_id: int, *nodes: int) -> VoterSet:
    return VoterSet("shop", cluster_id, tuple(Voter(node, f"s{node}") for node in nodes))


def test_server_that_returns_with_a_new_id_is_not_counted_twice() -> None:
    """The server returns at the same address with a new id. Two machines must not count as
    three.
    """
    machine = bootstrap(1, expect=3)
    here, there = ("10.0.0.2", 4747), ("10.0.0.2", 4748)
    machine.on_beacon(NodeId(2), beacon(2), 0, here)
    machine.on_beacon(NodeId(7), beacon(7), 1_000, here)
    assert machine.sees == (7,)
    at = machine.deadline()
    assert not any(isinstance(each, Persist) for each in machine.on_deadline(at)), (
        "a third server is still missing"
    )
    machine.on_beacon(NodeId(3), beacon(3), at, there)
    machine.on_deadline(at)
    assert machine.accepted is not None
    assert machine.accepted.ids == (1, 3, 7)


def test_servers_on_the_same_host_count_separately() -> None:
    machine = bootstrap(1, expect=3)
    for port in (1, 2):
        machine.on_beacon(NodeId(port + 1), beacon(port + 1), 0, ("10.0.0.2", port))
    assert machine.sees == (2, 3)


def responses(actions: list[BootstrapAction]) -> list[BootstrapReply]:
    return [action.message for action in actions if isinstance(action, SendResponse)]


class BootstrapHarness:
    """Uninitialized servers whose messages arrive in any order, late, or not at all."""

    def __init__(self, count: int, seed: int) -> None:
        self.random = Random(seed)
        self.seed = seed
        self.machines = {
            node: bootstrap(node, expect=count, seed=seed) for node in range(1, count + 1)
        }
        self.disks: dict[int, BootstrapRecord] = dict.fromkeys(self.machines, BLANK)
        self.bootstrapped: dict[int, VoterSet] = {}
        self.waiting: list[tuple[int, int, object]] = []
        self.now = 0

    def do(self, node: int, actions: list[BootstrapAction]) -> None:
        durable = False
        for action in actions:
            if isinstance(action, Persist):
                self.disks[node] = action.record
                durable = True
            elif isinstance(action, (SendOffer, SendResponse)):
                self.waiting.append((node, int(action.to), action.message))
            elif isinstance(action, ProposalChosen):
                self.bootstrapped[node] = action.proposal
        if durable and node not in self.bootstrapped:
            self.do(node, self.machines[node].on_durable())

    def step(self) -> None:
        self.now += self.random.randrange(20_000)
        node = self.random.choice(list(self.machines))
        machine, chance = self.machines[node], self.random.random()
        if chance < 0.01 and node not in self.bootstrapped:
            self.machines[node] = bootstrap(
                node, expect=len(self.machines), record=self.disks[node], seed=self.random.random()
            )  # Simulate a crash, which only the durable record survives.
        elif chance < 0.4:
            other = self.random.choice(list(self.machines))
            if other != node and node not in self.bootstrapped and other not in self.bootstrapped:
                seen = beacon(other, expect=len(self.machines))
                self.do(node, machine.on_beacon(NodeId(other), seen, self.now))
        elif chance < 0.6:
            if node not in self.bootstrapped:
                self.do(node, machine.on_deadline(self.now))
        elif self.waiting:
            source, target, message = self.waiting.pop(self.random.randrange(len(self.waiting)))
            if self.random.random() < 0.1 or target in self.bootstrapped:
                return
            there = self.machines[target]
            if isinstance(message, BootstrapReply):
                self.do(target, there.on_response(NodeId(source), message, self.now))
            else:
                offered = message.proposal  # type: ignore[attr-defined]
                self.do(target, there.on_offer(NodeId(source), offered, self.now))


@pytest.mark.parametrize("count", [1, 2, 3, 4, 5])
def test_exactly_one_cluster_is_eventually_bootstrapped(count: int) -> None:
    for seed in range(40):
        harness = BootstrapHarness(count, seed)
        for _ in range(10_000):
            harness.step()
            if harness.bootstrapped:
                break
        assert harness.bootstrapped, f"seed {seed}: no cluster after 10,000 steps"
        for _ in range(300):
            harness.step()
        ids = {each.cluster_id for each in harness.bootstrapped.values()}
        assert len(ids) == 1, f"seed {seed}: {harness.bootstrapped}"
        assert len(next(iter(harness.bootstrapped.values())).voters) == odd_voters(count, 5)


def test_one_proposal_is_accepted_and_others_are_rejected_permanently() -> None:
    machine = bootstrap(1)
    first, second = proposal(10, 1, 2, 3), proposal(20, 1, 2, 3)
    assert responses(machine.on_offer(NodeId(2), first, 0)) == [BootstrapReply(10, True, None)]
    assert responses(machine.on_offer(NodeId(3), second, 0)) == [BootstrapReply(20, False, first)]
    again = bootstrap(1, record=machine.record())
    assert responses(again.on_offer(NodeId(2), first, 0)) == [BootstrapReply(10, True, None)]
    assert responses(again.on_offer(NodeId(3), second, 0)) == [BootstrapReply(20, False, first)]


def test_accepted_proposal_is_abandoned_only_when_it_cannot_win() -> None:
    machine = bootstrap(1)
    machine.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0)
    machine.on_response(NodeId(2), BootstrapReply(10, False, None), 0)
    assert machine.accepted is not None, "the third server may still accept"
    machine.on_response(NodeId(3), BootstrapReply(10, False, None), 0)
    assert machine.accepted is None
    assert responses(machine.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0)) == [
        BootstrapReply(10, False, None)
    ]


RIVALS = {
    "valid": (proposal(20, 1, 2, 3), True),
    "other cluster name": (VoterSet("other", 20, proposal(20, 1, 2, 3).voters), False),
    "without this server": (proposal(20, 2, 3, 4), False),
    "already rejected": (proposal(5, 1, 2, 3), False),
    "malformed": (proposal(20, 3, 2, 1), False),
    "unexpected size": (proposal(20, 1), False),
}


def accept_then_get_rejected(machine: Bootstrap, rival: VoterSet | None) -> None:
    """Make the server accept proposal 10, which both other servers then reject."""
    machine.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0)
    machine.on_response(NodeId(2), BootstrapReply(10, False, None), 0)
    machine.on_response(NodeId(3), BootstrapReply(10, False, rival), 0)


@pytest.mark.parametrize("name", RIVALS)
def test_rival_proposal_is_accepted_if_valid(name: str) -> None:
    rival, usable = RIVALS[name]
    machine = bootstrap(1, record=BootstrapRecord(None, (5,)))
    accept_then_get_rejected(machine, rival)
    assert machine.accepted == (rival if usable else None)
    assert machine.record().refused == (5, 10)


def test_server_joining_an_existing_cluster_rejects_proposals() -> None:
    machine = bootstrap(1)
    machine.on_beacon(NodeId(9), beacon(9, cluster_id=77), 0)
    actions = machine.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0)
    assert responses(actions) == [BootstrapReply(10, False, None)]
    assert machine.record() == BootstrapRecord(None, (10,))


def test_proposals_are_ignored_once_the_rejection_list_is_full() -> None:
    machine = bootstrap(1, limits=Limits(bootstrap_rejections_max=2))
    machine.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0)
    for cluster_id in (20, 30, 40):
        last = machine.on_offer(NodeId(3), proposal(cluster_id, 1, 2, 3), 0)
    assert last == [], "a rejection that is not stored must not be sent"
    assert machine.record().refused == (20, 30)


def test_server_with_a_full_rejection_list_accepts_nothing() -> None:
    """The server could not record the rejection if it had to abandon the proposal later."""
    machine = bootstrap(
        1, record=BootstrapRecord(None, (5, 6)), limits=Limits(bootstrap_rejections_max=2)
    )
    assert machine.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0) == []
    assert machine.accepted is None


def test_number_of_tracked_uninitialized_peers_is_bounded() -> None:
    machine = bootstrap(1, expect=0, limits=Limits(servers_max=2))
    for node in (4, 3, 2, 4):
        machine.on_beacon(NodeId(node), beacon(node, expect=0), 0)
    assert machine.sees == (3, 4)


def test_sole_voter_finishes_bootstrap_after_a_crash() -> None:
    """Simulator seed 86: the acceptance was durable, but the cluster's first entry was not."""
    accepted = BootstrapRecord(proposal(10, 1), ())
    actions = bootstrap(1, expect=1, record=accepted).on_deadline(0)
    assert [action for action in actions if isinstance(action, ProposalChosen)]


def test_server_that_discovers_a_cluster_joins_instead_of_proposing() -> None:
    machine = bootstrap(1, expect=0)
    machine.on_beacon(NodeId(9), beacon(9, cluster_id=77), 0)
    assert machine.cluster_id == 77
    for now in range(0, 20_000_000, 250_000):
        assert not [a for a in machine.on_deadline(now) if isinstance(a, (Persist, ProposalChosen))]


MINUTE = 60_000_000


def warnings(machine: Bootstrap, until: int) -> list[str]:
    """Return the warnings logged in the minute before `until`."""
    return [
        each.text
        for now in range(until - MINUTE, until, 250_000)
        for each in machine.on_deadline(now)
        if isinstance(each, LogMessage) and each.level == "warning"
    ]


def test_server_switches_from_a_silent_cluster_to_one_with_a_leader() -> None:
    machine = bootstrap(1)
    machine.on_beacon(NodeId(9), beacon(9, cluster_id=77), 0)
    machine.on_beacon(NodeId(9), beacon(9, cluster_id=77), MINUTE)
    machine.on_beacon(NodeId(8), beacon(8, cluster_id=88, leader=8), MINUTE + 1)
    machine.on_beacon(NodeId(8), beacon(8, cluster_id=88), 2 * MINUTE)
    assert machine.cluster_id == 77, (
        "cluster 77 was seen recently at first, and later cluster 88 had no leader"
    )
    machine.on_beacon(NodeId(8), beacon(8, cluster_id=88, leader=8), 2 * MINUTE)
    assert machine.cluster_id == 88


def test_server_rejoining_its_own_cluster_joins_no_other() -> None:
    machine = bootstrap(1, joins=77)
    machine.on_beacon(NodeId(8), beacon(8, cluster_id=88, leader=8), 2 * MINUTE)
    assert machine.cluster_id == 77


def test_stuck_bootstrap_warns_once_a_minute() -> None:
    waits = bootstrap(1)
    waits.on_beacon(NodeId(9), beacon(9, cluster_id=77), 0)
    (text,) = warnings(waits, 3 * MINUTE)
    assert "waiting for cluster 000000000000004d" in text
    founds = bootstrap(1)
    founds.on_offer(NodeId(2), proposal(10, 1, 2, 3), 0)
    (text,) = warnings(founds, 3 * MINUTE)
    assert text.startswith("cannot bootstrap the cluster: no response from s2, s3 for 120 s")
    full = bootstrap(
        1, record=BootstrapRecord(None, (5, 6)), limits=Limits(bootstrap_rejections_max=2)
    )
    (text,) = warnings(full, 3 * MINUTE)
    assert "remove its data directory" in text


def test_rejected_proposals_back_off_exponentially() -> None:
    """The backoff ends when a server that rejected them restarts and lists this server in its
    beacon.
    """
    machine = bootstrap(1)
    for node in (2, 3):
        machine.on_beacon(NodeId(node), beacon(node), 0)
    now = proposals = 0
    while now < 60 * MINUTE:
        now = machine.deadline()
        for node in (2, 3):
            machine.on_beacon(NodeId(node), beacon(node), now)
        machine.on_deadline(now)
        if machine.accepted is not None:
            proposals += 1
            for node in (2, 3):
                rejection = BootstrapReply(machine.accepted.cluster_id, False, None)
                machine.on_response(NodeId(node), rejection, now)
    assert 5 < proposals < 40
    machine.on_beacon(NodeId(2), beacon(2, sees=(1, 3)), now)
    assert machine.deadline() <= now + Timing().retry_us
    machine.on_deadline(machine.deadline())
    assert machine.accepted is not None


def test_malformed_proposals_are_not_accepted() -> None:
    machine = bootstrap(1)
    strange = [
        proposal(10, 1, 2),
        proposal(10, 3, 2, 1),
        proposal(10, 2, 3, 4),
        proposal(0, 1, 2, 3),
        proposal(10, 1),
    ]
    for each in strange:
        machine.on_offer(NodeId(2), each, 0)
        assert machine.accepted is None


def test_odd_voters_rounds_down_to_an_odd_number() -> None:
    assert [odd_voters(count, 5) for count in range(1, 9)] == [1, 1, 3, 3, 5, 5, 5, 5]


@pytest.mark.parametrize("pause_us", [1_499_000, 60_000_000])
def test_process_pause_does_not_use_up_the_discovery_window(pause_us: int) -> None:
    machine, now = bootstrap(1, expect=0), pause_us
    while machine.accepted is None:
        machine.on_deadline(now)
        listened_us, now = now - pause_us, max(now, machine.deadline())
    assert 1_000_000 <= listened_us <= Timing().discovery_window_us


@pytest.mark.parametrize("expect", [1, 2])
def test_sole_voter_always_waits_for_the_whole_discovery_window(expect: int) -> None:
    """A sole voter needs no consent, so a server that knows of a cluster could not reject its
    proposal.
    """
    machine = bootstrap(1, expect=expect)
    machine.on_beacon(NodeId(2), beacon(2, expect=expect), 0)
    while machine.accepted is None:
        now = machine.deadline()
        machine.on_deadline(now)
    assert now == Timing().discovery_window_us
