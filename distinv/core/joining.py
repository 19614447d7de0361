"""Becoming a member of a cluster, by bootstrapping it or by asking to join it.

`bootstrap.py` decides which servers bootstrap a cluster together. This module carries out those
decisions, each only after the records that it depends on are durable.
"""

from distinv.core.bootstrap import BootstrapAction, LogMessage, Persist, SendOffer, SendResponse
from distinv.core.events import BeaconSeen, Bootstrapped, Send
from distinv.core.follower import Follower
from distinv.core.replica import Replica
from distinv.entry import NO_BALLOT, ORIGIN, EntryKind, NodeId, VoterSet, encode_voters, make_entry
from distinv.storage.api import BootstrapRecord
from distinv.wire.messages import BootstrapOffer, BootstrapReply, Join


def on_beacon(node: Replica, event: BeaconSeen) -> None:
    beacon = event.beacon
    if beacon.cluster_name != node.cluster_name or event.source == node.self_id:
        return
    # Servers with different limits could compute different results from the same log.
    if node.limit_options.excludes(beacon):
        if node.bootstrap is not None:
            node.bootstrap.on_incompatible(beacon, node.now)
        return
    if node.bootstrap is not None:
        run_bootstrap_actions(
            node, node.bootstrap.on_beacon(event.source, beacon, node.now, event.address)
        )
    # A server that belongs to one cluster must not ask another with the same name for its log.
    if node.bootstrap is not None and node.bootstrap.joins not in (0, beacon.cluster_id):
        return
    # Only a leader handles `Join`. A new leader knows only the voters, so a learner must ask a
    # leader with a higher ballot even while it still hears the previous one.
    leads = beacon.cluster_id != 0 and beacon.leader == event.source
    if leads and (node.wants_log() or beacon.ballot > node.leader_ballot):
        node.send(event.source, Join(node.server_name))


def run_bootstrap_actions(node: Replica, actions: list[BootstrapAction]) -> None:
    for action in actions:
        if isinstance(action, Persist):
            node.record(action.record)
            node.bootstrap_write_id = node.durability.next_write_id
        elif isinstance(action, (SendResponse, SendOffer)):
            node.hold(Send(action.to, action.message))
        elif isinstance(action, LogMessage):
            node.log_message(action.text, action.level)
        else:
            start_cluster(node, action.proposal)


def start_cluster(node: Replica, proposal: VoterSet) -> None:
    """Start the new cluster's log with the proposal, which is identical on every server."""
    names = ", ".join(voter.name for voter in proposal.voters)
    node.log_message(f"bootstrapped cluster {proposal.cluster_name!r} with voters {names}")
    node.append(make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, encode_voters(proposal)))
    finish_bootstrap(node, proposal.cluster_id, is_founder=True)
    node.commit = 1
    node.on_voters_changed()
    if isinstance(node.role, Follower) and node.leader is None:
        node.role.call_election()  # As far as this server knows, there has been no leader yet.


def finish_bootstrap(node: Replica, cluster_id: int, *, is_founder: bool = False) -> None:
    node.bootstrap = None
    node.record(BootstrapRecord(None, ()))
    node.emit(Bootstrapped(cluster_id, is_founder))


def on_bootstrap_offer(node: Replica, source: NodeId, message: BootstrapOffer) -> None:
    if node.bootstrap is not None:
        run_bootstrap_actions(node, node.bootstrap.on_offer(source, message.proposal, node.now))
        return
    # The sender has not noticed that this server already belongs to a cluster. A member accepts no
    # other proposal, but must make the log that proves its membership durable before responding.
    current, proposal = node.membership.current(), message.proposal
    if current is not None and proposal.cluster_name == node.cluster_name:
        same = proposal.cluster_id == current.cluster_id
        node.hold(Send(source, BootstrapReply(proposal.cluster_id, same, None)))


def on_bootstrap_response(node: Replica, source: NodeId, message: BootstrapReply) -> None:
    if node.bootstrap is not None:
        run_bootstrap_actions(node, node.bootstrap.on_response(source, message, node.now))
