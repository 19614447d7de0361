"""Known pitfalls that concern voters: joining, returning and stale servers.

The pitfalls of reconfiguration are listed in tests/test_traps.py.
"""

from collections.abc import Sequence

import pytest
from support.core.core_harness import CoreCluster, log_of, voter_set
from support.core.voter_changes import has_voters, propose

from distinv.config import Limits
from distinv.election.api import ElectionContext
from distinv.entry import Ballot, EntryKind, NodeId, encode_voters, make_entry
from distinv.testing.simulator.hostile import Silent
from distinv.wire.codec import encode
from distinv.wire.endpoint import PAYLOAD_BYTES_MIN
from distinv.wire.frame import CHUNK_BYTES, HEADER_BYTES
from distinv.wire.messages import NominateHint, Promise, Pull, VotersInPlay
from distinv.wire.seal import KeySeal


def test_joining_server_does_not_stall_the_cluster() -> None:
    """A new server starts as a learner, so its slow disk and its silence do not matter."""
    cluster = CoreCluster(1, learners=3)
    leader = cluster.settle()
    for number, server in enumerate(cluster.servers.values()):
        if server is not leader:
            server.stalled = True
            leader.submit(number)
            cluster.run(20)
            assert number in cluster.numbers()
    cluster.run(5_000)
    assert cluster.leader is leader


def test_two_servers_form_one_voter_and_one_learner() -> None:
    """Two voters cannot safely tolerate a failure, so the cluster never has exactly two."""
    cluster = CoreCluster(2, bootstrapped=False, expect=2)
    voter = cluster.settle()
    assert voter.node.voters == (voter.id,)
    learner = next(server for server in cluster.servers.values() if server is not voter)
    voter.submit(1)
    cluster.settle()
    learner.crash()
    voter.submit(2)
    assert cluster.run(100, lambda: cluster.numbers() == [1, 2]), (
        "losing the learner must not matter"
    )
    learner.start()
    cluster.settle()
    voter.crash()
    cluster.run(20_000)
    assert cluster.leader is None, "the learner must not form a quorum alone"
    assert not learner.campaigns
    voter.start()
    assert cluster.settle() is voter
    assert cluster.numbers() == [1, 2]


def test_candidate_needs_a_majority_of_the_voters_in_the_best_log() -> None:
    """Servers 2 and 3 are a majority of the voters that 3 knows, but both lack a command."""
    cluster = CoreCluster(4, logs={id: log_of((1, 2, 3)) for id in range(1, 5)})
    leader = cluster.elect(1)
    witness, outdated = cluster[2], cluster[3]
    outdated.crash()
    propose(cluster, 1, 2, 4)
    assert cluster.run(100, lambda: has_voters(cluster, 1, 2, 4))
    witness.crash()
    leader.submit(1)
    assert cluster.run(300, lambda: cluster.numbers() == [1])
    leader.crash()
    cluster[4].crash()

    witness.start()
    outdated.start()
    outdated.node.become_candidate("requested by the test")
    outdated.turn()
    assert cluster.run(100, lambda: bool(cluster.messages(Promise, 2, 3)))
    assert not cluster.run(300, lambda: outdated.leads)

    cluster[4].start()
    cluster.announce()
    cluster.settle().submit(2)
    assert cluster.run(100, lambda: cluster.numbers() == [1, 2])


def test_server_with_an_empty_disk_cannot_use_its_old_vote() -> None:
    """An id is never reused, so the server returns as learner 4, whose empty disk counts for
    nothing.

    The remaining voter needs another voter that still has its data.
    """
    cluster = CoreCluster(3, learners=1)
    for server in (cluster[2], cluster[3]):
        server.crash()
    cluster.run(5_000)
    assert cluster.leader is None, "voter 1 and uninitialized server 4 are not a quorum"
    cluster[2].start()
    leader = cluster.settle()
    assert leader.id in (1, 2)
    assert leader.node.voters == (1, 2, 3)
    leader.submit(1)
    cluster.settle()
    assert cluster[4].applied == leader.applied, "the learner must still receive the log"


@pytest.mark.parametrize("catch_up_max_entries", [5, 10_000])
@pytest.mark.parametrize("missing", [1, 30])
def test_nominee_with_a_stale_log_pulls_or_forfeits(
    missing: int, catch_up_max_entries: int
) -> None:
    """The nominee pulls a small gap, but forfeits to the more up-to-date server if the gap is
    large.
    """
    cluster = CoreCluster(limits=Limits(catch_up_max_entries=catch_up_max_entries))
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(3)
    for number in range(missing):
        leader.submit(number)
        cluster.run(5)
    cluster.run(400)
    leader.crash()
    cluster.heal()
    cluster.run(50)
    cluster[3].node.become_candidate("requested by the test", cluster[3].node.leader_ballot)
    cluster[3].turn()
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    assert cluster.leader is not None
    forfeits = missing > catch_up_max_entries
    assert cluster.leader.id == (2 if forfeits else 3)
    assert bool(cluster.messages(NominateHint, 3, 2)) == forfeits
    assert bool(cluster.messages(Pull, 3)) == (not forfeits)
    cluster.settle()
    assert cluster.numbers() == [*range(missing)]


@pytest.mark.slow
def test_largest_promise_fits_in_one_datagram() -> None:
    """A promise carries positions and not entries, so its size does not depend on the log.

    It fits in the smallest datagram even if two voter sets of the maximum size are in play.
    """
    cluster = CoreCluster(5)
    leader = cluster.elect(5)
    for number in range(200):
        leader.submit(number)
        cluster.run(2)
    cluster.settle()
    cluster.elect(1)
    promise = cluster.messages(Promise, to=1)[-1]
    assert promise.last.index > 200
    high = (1 << 63) - 1
    ballot = Ballot(high, high)
    voters = VotersInPlay(high, ballot, (high,) * Limits().voters_max, False)
    largest = Promise(ballot, promise.last._replace(index=high), high, high, (voters, voters))
    room_bytes = PAYLOAD_BYTES_MIN - HEADER_BYTES - KeySeal(bytes(32)).overhead_bytes - CHUNK_BYTES
    assert len(encode(promise)) < len(encode(largest)) <= room_bytes


class Listening(Silent):
    """An election that only records the voters."""

    def __init__(self, context: ElectionContext) -> None:
        super().__init__(context)
        self.voters: list[NodeId] = []

    def on_members(self, voters: Sequence[NodeId], now: int) -> tuple[()]:
        self.voters = list(voters)
        return ()


def test_election_plugin_is_notified_when_a_voter_change_is_undone() -> None:
    """The election learns of a voter set when it is appended, and must also learn when it is
    dropped.
    """
    elections: list[Listening] = []

    def listening(context: ElectionContext) -> Listening:
        elections.append(Listening(context))
        return elections[-1]

    ids = [NodeId(number) for number in (1, 2, 3)]
    log = log_of(ids)
    voters = encode_voters(voter_set([*ids, NodeId(8), NodeId(9)]))
    change = make_entry(log[-1].position, Ballot(1, ids[2]), 0, EntryKind.VOTERS, voters)
    cluster = CoreCluster(election=listening, logs={3: [*log, change]})
    cluster[3].crash()
    cluster.elect(1)
    cluster[1].submit(1)
    cluster.settle()
    cluster[3].start()
    late = elections[-1]
    assert late.voters == [1, 2, 3, 8, 9]
    cluster.settle()
    assert late.voters == [1, 2, 3]
