"""Conformance suite for election plugins."""

from random import Random
from typing import ClassVar, Self

import pytest

from distinv.config import SECOND
from distinv.election.api import ElectionFactory
from distinv.entry import Ballot, NodeId
from distinv.testing.conformance.election_harness import (
    ANSWER_US,
    BODY_BYTES_MAX,
    TIMING,
    ElectionHarness,
)
from distinv.testing.conformance.suite import DeterministicSuite, check_growth, deliver_noise, noise
from distinv.testing.simulator.simulation import simulate

TIMEOUT_US = 10 * SECOND
"""Maximum time that a test waits for a nomination."""
SETTLE_US = 2 * SECOND
"""Time to let the election settle after a new leader takes over. Older messages may still arrive
during this time.
"""
SENDS_PER_HEARTBEAT = 64
DEADLINES_PER_HEARTBEAT = 10
ROUND_SENDS_MAX = 200
"""Maximum number of messages in an election among seven servers.

The limit is generous: if each of the 21 pairs of servers exchanges one request and two replies, the
total is only 63.
"""
STATE_GROWTH_BYTES_MAX = 20_000
SEEDS = 10


class ElectionSuite(DeterministicSuite):
    """Conformance tests for an election plugin.

    A faulty election can delay a cluster but cannot make it unsafe, so most tests are about
    progress: some server must be nominated, the nominee must be eligible to lead, and no server may
    flood the others with messages.
    """

    factory: ClassVar[ElectionFactory]
    agrees: ClassVar[bool] = True

    @classmethod
    def of(cls, factory: ElectionFactory, *, agrees: bool = True) -> type[Self]:
        """Return a test class for the election plugin that `factory` creates.

        Args:
            factory: Factory of the plugin under test.
            agrees: Whether all servers nominate the same candidate. Pass False if they may differ
                by design, for example because they choose at random. Competing nominees make an
                election slower.
        """
        return cls._of(factory=staticmethod(factory), agrees=agrees)

    # --- nominations --------------------------------------------------------------------------

    def test_alone_it_nominates_itself(self) -> None:
        """The only server of a cluster nominates itself."""
        net = ElectionHarness(self.factory, 1)
        net.suspect([1], None)
        net.require(net.run_until_nominated(SECOND), "no nomination within a second")

    @pytest.mark.parametrize("count", [2, 3, 5, 7])
    def test_without_faults_all_nominate_the_same(self, count: int) -> None:
        """Without faults, all servers nominate the same candidate.

        Two nominees would campaign against each other, and both might lose.
        """
        net = self._leaderless(count)
        net.suspect(net.alive(), count)
        net.require(net.run_until_nominated(SECOND), "no nomination within a second")
        net.run(net.now + ANSWER_US // 2)
        if not self.agrees:
            pytest.skip(
                "this election plugin does not guarantee that all servers nominate the same "
                "candidate"
            )
        net.require(
            len(net.nominated()) == 1, f"servers nominated different candidates: {net.nominated()}"
        )

    @pytest.mark.parametrize("loss", [0.0, 0.1, 0.3])
    @pytest.mark.parametrize("count", range(1, 8))
    def test_somebody_alive_is_nominated(self, count: int, loss: float) -> None:
        """A live server is nominated despite message loss and crashed servers.

        The leader and a minority of the other servers are down. The election must succeed even if
        only one server notices that the leader has failed.
        """
        for seed in range(6):
            net = self._leaderless(count, seed=seed, loss=loss)
            alive = net.alive()
            net.kill(*net.random.sample(alive, (len(alive) - 1) // 2))
            alive = net.alive()
            suspicious = alive if seed % 2 else alive[seed // 2 % len(alive) :]
            net.suspect(suspicious, count, within_us=300_000)
            assert net.run_until_nominated(TIMEOUT_US), (
                f"seed {seed}: no live server was nominated within {TIMEOUT_US / SECOND:g} s; "
                f"{net.format_trace()}"
            )

    def test_a_nominee_that_dies_is_followed_by_another(self) -> None:
        """If the nominee crashes before taking office, another server is elected."""
        for seed in range(10):
            net = self._leaderless(5, seed=seed, elects=True)
            net.suspect(net.alive(), 5, within_us=50_000)
            nominee = net.run_until_nominated(TIMEOUT_US)
            assert nominee is not None, f"no server was nominated; {net.format_trace()}"
            net.kill(nominee)
            found = net.run_until_elected(TIMEOUT_US)
            net.require(found, f"seed {seed}: no leader after nominee {nominee} crashed")

    def test_a_crash_in_the_middle_costs_a_round_only(self) -> None:
        """A leader is elected even if servers crash at any point of the election."""
        for seed in range(20):
            net = self._leaderless(7, seed=seed, loss=0.1 * (seed % 3), elects=True)
            net.suspect(net.alive(), 7, within_us=100_000)
            for node in net.random.sample(net.alive(), 2):
                net.at(net.random.randrange(250_000), net.kill, node)
            net.run(400_000)
            if net.leader is None:
                net.suspect(net.alive(), None, within_us=100_000)
            found = net.run_until_elected(TIMEOUT_US)
            net.require(found, f"seed {seed}: no leader")

    def test_voters_come_and_go_in_the_middle(self) -> None:
        """After the voter set changes during an election, only current voters are nominated.

        The log can change the voter set at any time. Newly added voters are eligible.
        """
        for seed in range(10):
            net = self._leaderless(5, seed=seed, loss=0.1)
            net.suspect(net.alive(), 5, within_us=50_000)
            net.run(net.random.randrange(1, 200_000))
            voters = (1, 2, 6)
            net.join(6, voters)
            for node in net.alive():
                net.vote_with(node, voters)
            changed = net.now
            net.run(changed + TIMEOUT_US, lambda: bool(net.nominated(changed)))  # noqa: B023
            nominees = net.nominated(changed)
            net.require(nominees, f"seed {seed}: no nomination after the voter set changed")
            assert set(nominees) <= set(voters), (
                f"seed {seed}: one of the nominated servers {nominees} is not a voter; "
                f"{net.format_trace()}"
            )

    def test_one_that_does_not_vote_nominates_nobody_but_voters(self) -> None:
        """A server that is not a voter cannot lead, so it must nominate only voters."""
        net = ElectionHarness(self.factory, 2)
        net.join(9, (1, 2))
        net.call(9, lambda election: election.on_suspect(NodeId(1), net.now))
        for body in self._bodies():
            net.send(1, 9, body)
        net.run(5 * SECOND)

    def test_one_that_is_voted_out_in_the_middle_nominates_no_longer_itself(self) -> None:
        """A server that is removed from the voter set during an election stops nominating itself.

        Otherwise it would disrupt the remaining voters.
        """
        for after_us in (0, ANSWER_US // 2, ANSWER_US * 3):
            net = self._leaderless(4)
            net.suspect(net.alive(), 4)
            net.run(after_us + 1)
            for node in net.alive():
                net.vote_with(node, (1, 2))
            net.run(net.now + 5 * SECOND)

    # --- ending an election -------------------------------------------------------------------

    def test_a_leader_ends_it_at_once_where_it_is_heard(self) -> None:
        """A server stops nominating candidates as soon as it learns that there is a leader."""
        for count in (1, 2, 5):
            for after_us in (0, 1_000, ANSWER_US + 1):
                net = ElectionHarness(self.factory, count)
                net.call(1, lambda election: election.on_suspect(None, net.now))  # noqa: B023
                net.kill(*range(2, count + 1))  # No other server suspects the leader or replies.
                net.run(after_us)
                begun = len(net.nominations)
                net.leader = NodeId(count)
                ballot = Ballot(3, count)
                net.call(
                    1,
                    lambda election: election.on_leader(NodeId(count), ballot, net.now),  # noqa: B023
                )
                net.run(net.now + TIMEOUT_US)
                net.require(len(net.nominations) == begun, "nomination after on_leader()")

    def test_under_a_leader_that_all_hear_nobody_is_nominated(self) -> None:
        """Under a healthy leader, nominations and election messages stop.

        Messages that were already in flight may have effects for a short while.
        """
        for seed in range(10):
            net = self._leaderless(5, seed=seed, loss=0.1 * (seed % 3))
            net.suspect(net.alive(), 5, within_us=50_000)
            net.run(net.random.randrange(300_000))
            net.lead(4)
            calm = net.now + SETTLE_US
            net.run(calm + 5 * TIMEOUT_US)
            late = [each for each in net.nominations if each.at > calm]
            assert not late, (
                f"seed {seed}: a server was nominated although the leader was healthy: "
                f"{late[0]}; {net.format_trace()}"
            )
            late_sends = [when for when, _, _ in net.sends if when > calm]
            assert not late_sends, (
                f"seed {seed}: election messages were sent although the leader was healthy; "
                f"{net.format_trace()}"
            )

    # --- resource limits ----------------------------------------------------------------------

    def test_one_election_takes_few_messages(self) -> None:
        """An election needs few messages, because they compete with heartbeats for the network."""
        net = self._leaderless(7, elects=True)
        net.suspect(net.alive(), 7)
        found = net.run_until_elected(2 * SECOND)
        net.require(found, "no leader within two seconds")
        net.run(net.now + SETTLE_US)
        count = len(net.sends)
        net.require(count <= ROUND_SENDS_MAX, f"too many messages for six servers: {count}")

    def test_as_long_as_nobody_leads_it_keeps_within_its_budget(self) -> None:
        """While there is no leader, the plugin stays within the core's rate limits.

        Per heartbeat interval, the core executes at most 64 messages, ten deadlines and one
        nomination. It drops the rest, so an election that needs more does not work.
        """
        net = self._leaderless(7)
        net.suspect(net.alive(), 7, within_us=50_000)
        net.run(20 * SECOND)
        sends = [(when, source) for when, source, _ in net.sends]
        nominations = [(each.at, each.by) for each in net.nominations]
        for what, events, most in (
            ("messages", sends, SENDS_PER_HEARTBEAT),
            ("deadlines", net.deadlines_fired, DEADLINES_PER_HEARTBEAT),
            ("nominations", nominations, 1),
        ):
            count, node, when = _busiest(events)
            assert count <= most, (
                f"server {node} produced {count} {what} within {TIMING.heartbeat_us / 1000:g} "
                f"ms, but the limit is {most} (the burst began at {when / 1000:g} ms)"
            )

    def test_after_a_deadline_comes_a_later_one(self) -> None:
        """After `on_deadline()`, the next deadline is in the future, even if the call was late.

        A deadline that stays due would make the server spin.
        """
        for late_us in (0, 1_000, 10 * SECOND):
            net = self._leaderless(3, loss=1.0)
            net.suspect([1], 3)
            net.run(1)
            for _ in range(20):
                due = net.machines[NodeId(1)].deadline()
                if due is None:
                    break
                net.now = max(net.now, due + late_us)
                net.fire_deadline(NodeId(1))

    # --- malformed messages -------------------------------------------------------------------

    def test_garbage_is_ignored(self) -> None:
        """Malformed messages do not raise exceptions.

        A peer may run another version or another election plugin, or send garbage. The server logs
        an exception and carries on, but the message is lost.
        """
        random = Random(11)
        for state in ("idle", "electing", "following"):
            net = ElectionHarness(self.factory, 3)
            if state == "electing":
                net.call(2, lambda election: election.on_suspect(NodeId(3), 0))
            elif state == "following":
                net.lead(3)
            for body in noise(random, self._bodies()):
                deliver_noise(net, body, f"an election in state {state!r}")

    def test_garbage_is_not_remembered(self) -> None:
        """Malformed messages do not make memory grow, because a server runs for months."""
        net = ElectionHarness(self.factory, 3)
        election = net.machines[NodeId(2)]
        list(election.on_suspect(None, 0))
        check_growth(
            election, self._bodies(), now=0, noise_bytes=60, growth_bytes_max=STATE_GROWTH_BYTES_MAX
        )

    def test_a_message_does_not_start_a_storm(self) -> None:
        """Stray messages do not cause an endless exchange of replies."""
        random = Random(13)
        real = self._bodies()
        net = ElectionHarness(self.factory, 5)
        net.lead(5)
        for body in [*real, *(random.randbytes(20) for _ in range(20))]:
            for to in (1, 2, 3, 4, 5):
                net.send(1 if to != 1 else 2, to, body[:BODY_BYTES_MAX])
        sent = len(net.sends)
        net.run(SETTLE_US)
        net.lead(5)
        net.run(net.now + SETTLE_US)
        calm = net.now
        net.run(calm + TIMEOUT_US)
        late = [when for when, _, _ in net.sends[sent:] if when > calm]
        net.require(not late, f"{len(late)} messages were sent long after the election")

    # --- whole clusters -----------------------------------------------------------------------

    @pytest.mark.parametrize("seed", range(SEEDS))
    def test_clusters_under_faults_are_safe_and_live(self, seed: int) -> None:
        """Simulated clusters that use the plugin stay safe and make progress.

        The simulator crashes servers, drops datagrams and partitions the network. Once all faults
        are healed, every client call must complete.
        """
        outcome = simulate(seed, election=self.factory, strict=True)
        assert outcome.failure == "", f"seed {seed}: {outcome.failure}; {outcome.plan.describe()}"

    # --- helpers ------------------------------------------------------------------------------

    def _leaderless(
        self, count: int, *, seed: int = 0, loss: float = 0.0, elects: bool = False
    ) -> ElectionHarness:
        """Return a cluster of `count` servers whose leader has just crashed.

        The leader was the server with the highest id. If `count` is 1, no server crashes.
        """
        net = ElectionHarness(self.factory, count, seed=seed, loss=loss, elects=elects)
        if count > 1:
            net.lead(count)
            net.kill(count)
        return net

    def _run_with_faults(self, *, seed: int) -> ElectionHarness:
        """Run a scenario with message loss, crashes and a change of voters."""
        net = self._leaderless(5, seed=seed, loss=0.2, elects=True)
        net.suspect(net.alive(), 5, within_us=50_000)
        net.at(150_000, net.kill, 4)
        net.run(SECOND)
        net.suspect(net.alive(), 4, within_us=50_000)
        net.run(net.now + 2 * SECOND)
        for node in net.alive():
            net.vote_with(node, (1, 2))
        net.leader = None
        net.suspect([1, 2], None, within_us=50_000)
        net.run(net.now + 2 * SECOND)
        return net

    def _bodies(self) -> list[bytes]:
        """Return up to 200 distinct message bodies that the plugin sends in an election."""
        net = self._leaderless(4, seed=5)
        net.suspect(net.alive(), 4)
        net.run(SECOND)
        return list(dict.fromkeys(send.body for _, _, send in net.sends))[:200]


def _busiest(events: list[tuple[int, NodeId]]) -> tuple[int, int, int]:
    """Find the heartbeat interval in which a single server was busiest.

    Return the number of events, the server, and the start time of the interval.
    """
    worst = (0, 0, 0)
    recent: dict[NodeId, list[int]] = {}
    for when, node in events:
        mine = [each for each in recent.get(node, []) if each > when - TIMING.heartbeat_us]
        mine.append(when)
        recent[node] = mine
        if len(mine) > worst[0]:
            worst = (len(mine), node, mine[0])
    return worst
