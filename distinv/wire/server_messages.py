"""The messages between servers. See `messages.py` for the rules of all messages.

The groups follow the life of a cluster: discovery, bootstrap, election, leadership, replication and
reads. Clients take part in discovery, and fetch snapshots for backups.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

from distinv._util.field_types import HASH_BYTES, NUMBER_MAX, AddressField, Number, Numbers, Text
from distinv.entry import Ballot, Entry, Position, SnapshotHead, VoterSet
from distinv.wire.mark import EncodedMark
from distinv.wire.message_base import MANY, BaseMessage, FormerIds
from distinv.wire.shared_limits import Limit
from distinv.wire.versions import NEWEST_PROTOCOL, PROTOCOL_VERSIONS

JOIN_ONLY = 65_535
"""`Beacon.expect` of a server that must not vote. No release proposes a voter that expects another
number of servers than the proposer does.
"""


# --- discovery (unordered) --------------------------------------------------------------------


class Discover(BaseMessage, frozen=True, tag=1):
    """A client's discovery request. Every server of the named cluster replies with a `Beacon`."""

    cluster_name: Text


class Beacon(BaseMessage, frozen=True, tag=2):
    """A server's announcement, sent periodically, after a change, and in reply to `Discover`."""

    cluster_name: Text
    cluster_id: Number
    """The sender's cluster id, or 0 while it is uninitialized."""
    server_name: Text
    leader: Number
    """Id of the sender's leader, or 0 if it has none."""
    leader_address: AddressField | None
    ballot: Ballot
    log_index: Number
    expect: Number
    """Number of servers that an uninitialized server waits for; 0 means as many as it finds."""
    blank_peers: Numbers
    """Ids of the uninitialized servers that the sender has discovered.

    Empty if the sender is waiting to join an existing cluster.
    """
    oldest_protocol: Number = PROTOCOL_VERSIONS[0]
    newest_protocol: Number = NEWEST_PROTOCOL
    """Range of supported protocol versions; see `distinv.wire.versions.PROTOCOL_VERSIONS`."""
    role: Text = ""
    """The sender's role: "leader", "follower", "learner", "candidate" or "blank" (uninitialized).

    On a shared log, the role is "relay" or "waiting".
    """
    commit: Number = 0
    """The sender's commit index."""
    no_quorum_us: Number = 0
    """Time for which the sender has had no leader, or 0. A duration, since clocks may differ."""
    limits: Annotated[tuple[Limit, ...], MANY] = ()
    """The sender's `SharedLimits` that differ from the defaults."""
    mark: EncodedMark = b""
    """How far the sender has applied the log. Empty unless the cluster uses a shared log."""
    forked: Number = 0
    """Set to the receiver's id to tell it that its history has diverged from the sender's.

    Otherwise 0.
    """
    pending_limits: Annotated[tuple[Limit, ...], MANY] | None = None
    """The sender's `LimitOptions.pending`."""
    has_data: bool = False
    """Whether the sender's state contains client data."""
    awaits_init: bool = False
    """Whether the sender is uninitialized, and proposes no cluster without permission."""


class IdentityProbe(BaseMessage, frozen=True, tag=3):
    """Checks whether the server id `node` is in use by another process.

    Such a process replies with `IdentityConflict`.
    """

    node: Number
    nonce: Number
    """A random value that the reply must echo, to rule out replays."""
    boot: Number
    """The sender's boot id."""


class IdentityConflict(BaseMessage, frozen=True, tag=4):
    """The reply to an `IdentityProbe`, from a process with the same server id.

    See `distinv.server.peers.duplicate_identity` for which of the two processes stops.
    """

    node: Number
    nonce: Number
    boot: Number
    """The sender's boot id."""
    up_us: Number
    """How long the sender has been active in the cluster, or 0 if it is still starting up."""


# --- duplicate cluster names (unordered, see `distinv.server.peers.dissolving`) ---------------


class ClusterProbe(BaseMessage, frozen=True, tag=7):
    """Asks whether another cluster with the same name is running and in use."""

    cluster_name: Text
    nonce: Number
    """A random value that the reply must echo, to rule out replays."""


class ClusterProbeReply(BaseMessage, frozen=True, tag=71):
    """The reply to a `ClusterProbe`, sent only if the server's cluster has a leader."""

    nonce: Number
    cluster_id: Number
    server_name: Text
    touched: bool
    """Whether the sender's log may contain client commands."""


class ClusterDissolved(BaseMessage, frozen=True, tag=9):
    """Reports that a cluster has permanently dissolved by committing its final entry."""

    cluster_name: Text
    cluster_id: Number
    successor: Number
    """Id of the cluster that takes over the dissolved cluster's name, or 0 if unknown."""


# --- bootstrap (ordered) ----------------------------------------------------------------------


class BootstrapOffer(BaseMessage, frozen=True, tag=5):
    """Proposes a new cluster's first entry, which the receiver accepts or permanently rejects."""

    proposal: VoterSet


class BootstrapReply(BaseMessage, frozen=True, tag=6):
    """Accepts or permanently rejects a `BootstrapOffer`. Sent only once the decision is durable."""

    cluster_id: Number
    accepted: bool
    rival: VoterSet | None
    """Unused, but fields are identified by their position."""


class Join(BaseMessage, frozen=True, tag=8):
    """Asks the leader to replicate its log to a non-voting member. Unordered."""

    server_name: Text


# --- election (unordered) ---------------------------------------------------------------------


class ElectionMessage(BaseMessage, frozen=True, tag=10):
    """A message between election plugins. The consensus core reads `label` but never `body`."""

    label: Text
    body: bytes


class NominateHint(BaseMessage, frozen=True, tag=11):
    """Tells the receiver that the sender's election plugin has nominated it."""

    label: Text


class PreVote(BaseMessage, frozen=True, tag=12):
    """Asks whether the receiver would support the sender as a candidate. Changes no ballot."""

    number: Number
    """The candidate's request number, echoed in the reply."""
    ballot: Ballot
    """The ballot that the candidate would prepare."""
    voters_index: Number
    """Index of the candidate's latest voter set, which may be newer than the receiver's."""


class PreVoteReply(BaseMessage, frozen=True, tag=13):
    number: Number
    granted: bool
    promised: Ballot
    leader: Number
    """If the vote is rejected, the id of the sender's current leader, or 0 if it has none."""


class Prepare(BaseMessage, frozen=True, tag=14):
    """Asks the receiver to promise to reject lower ballots, and to report the state of its log."""

    ballot: Ballot
    ordered_by: Ballot
    """The old leader's ballot if this election is a leadership transfer, or else `NO_BALLOT`.

    Only a transfer can replace a leader that is still working.
    """
    voters_index: Number
    """Index of the candidate's latest voter set. See `PreVote.voters_index`."""


class VotersInPlay(msgspec.Struct, frozen=True, array_like=True):
    """A voter set and its position in the log."""

    index: Number
    ballot: Ballot
    voters: Numbers
    committed: bool


class Promise(BaseMessage, frozen=True, tag=15):
    """The positive reply to a `Prepare`, sent only once the promise is durable (invariant 2)."""

    ballot: Ballot
    last: Position
    commit: Number
    clock_us: Number
    voters: Annotated[tuple[VotersInPlay, ...], MANY]


class PrepareRejected(BaseMessage, frozen=True, tag=16):
    ballot: Ballot
    promised: Ballot
    leader: Number


class TransferRequest(BaseMessage, frozen=True, tag=17):
    """Tells the receiver to take over from the leader of `ballot` immediately."""

    ballot: Ballot


class Pull(BaseMessage, frozen=True, tag=18):
    """Requests a range of log entries.

    The range starts after the position `after`. It ends with the entry that has the index
    `until_index` and the ballot `until_ballot`.
    """

    ballot: Ballot
    """The candidate's ballot, echoed in the reply."""
    after: Position
    until_index: Number
    until_ballot: Ballot


class PullReply(BaseMessage, frozen=True, tag=19):
    """The entries that follow `after`, or none if the sender does not have them. Ordered."""

    ballot: Ballot
    after: Position
    entries: Annotated[tuple[Entry, ...], MANY]
    held: bool
    """Whether the sender has the last entry that was requested."""
    matches: Number
    """The index from which to retry the request if `after` is not in the responder's log."""
    base: Number
    """Index of the sender's last compacted entry. Entries up to here exist only in a snapshot."""


# --- leadership (unordered) -------------------------------------------------------------------


class Heartbeat(BaseMessage, frozen=True, tag=20):
    ballot: Ballot
    commit: Number
    last_index: Number
    round: Number
    """Counts how often the leader has asked followers to confirm its leadership. Replies echo
    it.
    """
    acknowledged: Number | None = None
    """The highest index that the follower has acknowledged to this leader.

    The leader sends this index after a link reset, so that the follower can detect whether it has
    lost data (see `distinv.core.votes`). 0 means that the follower has replied but acknowledged no
    entries. None means that it has not replied yet.
    """


class HeartbeatAck(BaseMessage, frozen=True, tag=21):
    ballot: Ballot
    verified: Number
    """The sender has durably stored the leader's entries up to this index. See invariant 6."""
    commit: Number
    round: Number
    clock_us: Number
    protocol: Number = NEWEST_PROTOCOL
    """The newest protocol version that the sender supports."""
    abstains: bool = False
    """Whether the sender was removed on request, and so must not be promoted automatically."""
    multicast: Text | None = None
    """Name of the sender's multicast strategy, or empty if the sender uses only its links.

    After a switch, "#" and the number of switches follow the name.
    """
    former_ids: FormerIds = ()
    """The ids that the sender has given up, and whose votes it can take."""
    applied: Number | None = None
    """The last entry that the sender's store has applied."""


class BallotRejected(BaseMessage, frozen=True, tag=22):
    """Rejects a ballot that is lower than the one that the sender has promised."""

    ballot: Ballot
    promised: Ballot
    leader: Number
    """Id of the leader that holds the `promised` ballot, or 0 if the sender does not know it."""


class LeaderGone(BaseMessage, frozen=True, tag=90):
    """Release 3.0 reports a leader's closed port with this message. It is ignored."""

    ballot: Ballot


# --- replication ------------------------------------------------------------------------------


class Append(BaseMessage, frozen=True, tag=30):
    """The entries that follow `previous`. An empty Append probes the receiver's log. Ordered."""

    ballot: Ballot
    previous: Position
    entries: Annotated[tuple[Entry, ...], MANY]
    commit: Number
    round: Number


class AppendAck(BaseMessage, frozen=True, tag=31):
    ballot: Ballot
    verified: Number
    commit: Number
    round: Number
    clock_us: Number


class AppendMismatch(BaseMessage, frozen=True, tag=32):
    """Rejects an `Append` because the follower's log does not contain the preceding entry.

    The leader should retry from the index `matches`.
    """

    ballot: Ballot
    previous_index: Number
    matches: Number


class SnapshotNeeded(BaseMessage, frozen=True, tag=33):
    """Tells a follower to fetch a snapshot. Unordered.

    The follower needs entries up to `base`, which the leader has already compacted.
    """

    ballot: Ballot
    base: Number


class SnapshotPull(BaseMessage, frozen=True, tag=34):
    """Requests the next chunk of a snapshot. Ordered.

    The reply may contain a chunk of a different snapshot, provided that the snapshot's index is
    greater than `above`.
    """

    digest: Annotated[bytes, Meta(max_length=HASH_BYTES)]
    """Digest of the snapshot being fetched, or empty if no transfer has started."""
    offset: Number
    above: Number
    size: Number = 0
    """Maximum number of bytes to send, or 0 for a whole chunk."""


class SnapshotPart(BaseMessage, frozen=True, tag=35):
    """A chunk of the snapshot that `head` describes, starting at `offset`. Ordered."""

    head: SnapshotHead | None
    """Description of the snapshot, or None if the snapshot is not ready and must be requested
    again.
    """
    offset: Number
    data: bytes
    problem: Text = ""
    """If `head` is None, the reason why the sender cannot provide a snapshot, if there is one."""


SAMPLES_MAX = 8
UNHEARD_MAX = 16


class StoreReport(BaseMessage, frozen=True, tag=84):
    """The condition of the sender's store, sent to all servers. Unordered."""

    applied: Number
    samples: Annotated[tuple[tuple[Number, Number], ...], Meta(max_length=SAMPLES_MAX)]
    """Pairs of an entry's hash and the state digest after it, both shortened. Oldest first."""
    suspect: bool
    """Whether the store is damaged, outvoted or disputed."""
    withdrawn: bool
    """Whether the sender serves no clients."""
    rejected: Annotated[bytes, Meta(max_length=HASH_BYTES)]
    """Digest of the last snapshot in which the sender found damage, or empty.

    The fault may be the sender's own.
    """
    abstains: bool = False
    """Whether the sender can take no sample until it gets a snapshot."""
    unheard: Annotated[tuple[Number, ...], Meta(max_length=UNHEARD_MAX)] = ()
    """The running servers whose reports the sender does not receive."""
    relays: Number = 0
    """On a shared log, how many other running servers the sender knows."""


class CopyRecord(msgspec.Struct, frozen=True, array_like=True):
    """A leader's note on a server with `--never-vote`. See `distinv.server.peers.copies`."""

    node: Number
    name: Text
    host: Text
    boot: Number
    """Boot id of the process that was last seen or was removed. 0 if promoted or replaced."""
    is_watched: bool
    index: Number
    """The last committed entry that the copy is known to have stored."""
    current_us: Number
    """The copy has every entry that was committed before this wall-clock time.

    Until a new copy has caught up, this is the time at which it joined, or its predecessor's time.
    """
    generation: Number
    """Increases whenever a leader starts or stops watching the server."""
    ballot: Ballot
    revision: Number
    """Increases with every change that the leader of `ballot` makes."""


class CopyRecords(BaseMessage, frozen=True, tag=87):
    """A leader's current records, or a follower's saved ones. Ordered."""

    cluster_id: Number
    records: Annotated[tuple[CopyRecord, ...], MANY]


# --- follower reads (unordered) ---------------------------------------------------------------


class ReadIndex(BaseMessage, frozen=True, tag=40):
    number: Number


class ReadIndexReply(BaseMessage, frozen=True, tag=41):
    number: Number
    ballot: Ballot
    index: Annotated[int, Meta(ge=-1, le=NUMBER_MAX)]
    """The index that the follower must apply before it answers its waiting reads.

    The index covers only the reads that were waiting when the follower sent `ReadIndex`. It is -1
    if the replying server is not the leader.
    """


# --- multicast ----------------------------------------------------------------------------


class MulticastBody(BaseMessage, frozen=True, tag=70):
    """A message from a multicast strategy. It is ordered if it is sent to a single peer."""

    body: bytes
    instance: Number = 0
    """Identifies the strategy's name and the switch that selected it."""
