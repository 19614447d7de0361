"""A server's responses to candidates: granting pre-votes, and promising or rejecting ballots.

This module only decides which candidate gets a promise. The node owns the promise and the log, and
makes them durable.
"""

from distinv.core.events import Send
from distinv.core.replica import Replica
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.wire.messages import (
    BallotRejected,
    Heartbeat,
    Prepare,
    PrepareRejected,
    PreVote,
    PreVoteReply,
    Promise,
)


def on_pre_vote(node: Replica, source: NodeId, message: PreVote) -> None:
    if was_removed(node, source, message.voters_index):
        return
    node.election_adapter.lateness.on_campaign(node.now)
    granted = not node.hears_leader()
    leader = 0 if granted else node.leader or 0
    node.send(source, PreVoteReply(message.number, granted, node.promised, leader))
    node.denied_pre_vote = None if granted else (source, message, node.now)


def reconsider_pre_vote(node: Replica) -> None:
    """Answer a recently denied pre-vote again, because this server has now lost its leader too.

    A follower that no quorum needs (`pacing.py`, `reads.py`) notices a failure before the others.
    Its campaign would otherwise stand still until its next retry.
    """
    if node.denied_pre_vote is not None:
        source, message, denied_at = node.denied_pre_vote
        if node.now - denied_at <= node.timing.heartbeat_us:
            on_pre_vote(node, source, message)


def was_removed(node: Replica, source: NodeId, voters_index: int) -> bool:
    """Return whether `source` appears to have been removed from the cluster.

    That is the case if the local log does not list `source` as a voter, and `source` has no newer
    voter set. A removed server's campaigns are ignored, because they could disrupt the cluster
    forever.
    """
    own = node.voters_index
    return own > 0 and voters_index <= own and not node.is_voter(source)


def on_prepare(node: Replica, source: NodeId, message: Prepare) -> None:
    ballot = message.ballot
    if was_removed(node, source, message.voters_index) or not node.accepts(source, ballot):
        return
    if ballot == node.promised:
        # A repeated `Prepare` gets an identical promise, unless its sender is already the leader.
        # After a restart, the content of the promise is lost, and the server stays silent, because
        # a repeated promise must be identical (invariant 2).
        if node.last_promise is not None and node.leader_ballot != ballot:
            node.hold_for_promise(Send(source, node.last_promise))
        return
    # A server that hears its leader promises nothing, so that a badly connected candidate cannot
    # depose a working leader. The exceptions are that leader's own new ballot, and the successor to
    # which it is transferring leadership.
    sticky = (
        node.hears_leader()
        and source != node.leader
        and (message.ordered_by == NO_BALLOT or message.ordered_by != node.leader_ballot)
    )
    if ballot < node.promised or sticky:
        heard = node.leader if node.hears_leader() and node.leader is not None else 0
        node.send(source, PrepareRejected(ballot, node.promised, heard))
        return
    node.raise_promise(ballot)
    node.postpone_backlog()
    grace_us = node.campaign_us
    # The campaign counts as failed until it produces a leader, which resets the count.
    node.campaigns.failed += 1
    node.campaigns.quiet_until = node.now + grace_us
    node.become_follower(None, ballot, grace_us)
    node.last_promise = Promise(
        ballot, node.log.last, node.commit, node.clock_us, node.membership.describe(node.commit)
    )
    node.hold(Send(source, node.last_promise))


def reject_leader(node: Replica, source: NodeId, ballot: Ballot) -> None:
    """Reject a leader whose ballot is below the promise."""
    # Naming a leader makes the receiver step down. If the promised ballot has no live leader, the
    # receiver should campaign for a higher ballot instead.
    heard = node.leader if node.leader_ballot == node.promised and node.hears_leader() else None
    node.send(source, BallotRejected(ballot, node.promised, heard or 0))


def on_ballot_rejected(node: Replica, source: NodeId, message: BallotRejected) -> None:
    if message.ballot != node.promised or message.promised <= message.ballot:
        return
    node.role.on_ballot_rejected(source, message)


# --- rolled-back disks ------------------------------------------------------------------------
# A server's disk can be rolled back to an earlier state, by restoring a file backup or a VM
# snapshot.
#
# Such a server has forgotten promises and acknowledgements made under its id, so a majority that
# includes it may not be a real majority (invariant 12). The leader can detect this. Everything that
# the server acknowledged in the leader's ballot was on its disk before the acknowledgement was
# sent, and is never truncated in that ballot. After a link is lost, for example by a restart, the
# leader's heartbeats therefore repeat the acknowledged index until the server responds. A server
# that does not hold that ballot and index knows that its disk was rolled back. The check costs no
# extra messages and no time.
#
# The leader repeats the index only while it has a majority without the servers whose links were
# lost. If two of three servers were rolled back at once and both gave up their votes, no quorum
# would remain to reassign those votes. Instead they keep their votes and catch up from the leader,
# which has every entry.
#
# A server that detects a rollback proceeds as if it had lost its disk: it archives its data and
# joins with a new id.
#
# While that leader remains in office, a rolled-back server cannot help to elect another leader. The
# leader must have had a majority without that server, or it would have stepped down in the
# meantime, and that majority denies its votes to other candidates.


def proves_rollback(node: Replica, source: NodeId, heartbeat: Heartbeat) -> bool:
    """Return whether the leader's heartbeat proves that this server has lost acknowledged data."""
    ballot, index = heartbeat.ballot, heartbeat.acknowledged
    if index is None or ballot.node != source or ballot < node.promised:
        # Entries acknowledged to an earlier leader may have been truncated legitimately.
        return False
    # This server had stored both the leader's ballot and the entries up to `index` when it
    # acknowledged them, so a lower promise or a shorter log means that data was lost.
    return ballot > node.promised or index > node.log.last_index


def retire(node: Replica) -> None:
    """Stop taking part in the protocol under the current id."""
    node.outdated = True
    node.durability.drop_held()
    node.log_message(
        "this server has lost data that it acknowledged, so its disk must have been rolled back "
        "to an earlier state. The server must not vote again under its current id",
        "error",
    )
    node.become_follower(None, node.leader_ballot)
