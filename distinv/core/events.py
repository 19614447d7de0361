"""The events that a `Sequencer` handles, and the effects that it returns."""

from collections.abc import Sequence
from enum import Enum
from typing import Literal, TypeAlias

import msgspec

from distinv.election.api import Election
from distinv.entry import Ballot, NodeId, Position
from distinv.storage.api import BaseRecord, Record
from distinv.transport.api import Address
from distinv.wire.batch import LogCommand
from distinv.wire.messages import Beacon, Message


class _Value(msgspec.Struct, frozen=True):
    """Base class of events and effects. It uses msgspec, which creates objects three times faster
    than attrs.
    """


# --- events -----------------------------------------------------------------------------------


class Received(_Value, frozen=True):
    """A message from a process whose identity the endpoint has verified."""

    source: NodeId
    message: Message


class BeaconSeen(_Value, frozen=True):
    """A server's beacon. It is untrusted, and only a hint that the server is worth contacting."""

    source: NodeId
    beacon: Beacon
    address: Address | None = None
    """Address that the beacon came from."""


class ProtocolReported(_Value, frozen=True):
    """A process reported its newest supported protocol version, in a beacon or a handshake."""

    source: NodeId
    protocol: int
    server_name: str = ""
    """Name of the server, or "" if the report came from a handshake, whose sender might be a
    client.
    """
    proved: bool = True
    """Whether the version comes from a handshake. Beacons can be replayed, so a beacon alone never
    raises the recorded version.
    """


class OtherClusterFound(_Value, frozen=True):
    """Another cluster with this name has a leader and has just responded to a probe."""

    cluster_id: int
    server_name: str
    has_client_data: bool
    """Whether the other cluster may hold client commands."""


class ClusterGone(_Value, frozen=True):
    """A cluster with this name was dissolved, so uninitialized servers need not wait for it."""

    cluster_id: int
    successor: int = 0
    """Id of the cluster that replaces it, or 0 if unknown."""


class Persisted(_Value, frozen=True):
    """Every write up to and including `write_id` is durable."""

    write_id: int


class EntryApplied(_Value, frozen=True):
    """The store has applied the log up to `index`."""

    index: int


class StoreDurable(_Value, frozen=True):
    """The store is durable up to `index`, so the log entries up to there may be dropped."""

    index: int
    keep_recent: bool = True
    """Whether to keep recent entries for servers that lag."""


class Withdraw(_Value, frozen=True):
    """Stop serving clients because the store is bad, or resume."""

    withdrawn: bool


class Installed(_Value, frozen=True):
    """A snapshot has durably replaced the store, and the log now starts after it."""

    base: BaseRecord
    has_client_data: bool = True
    """Whether the snapshot may contain client data."""


class Submit(_Value, frozen=True):
    """Append these commands if this node is the leader. Commands are batched automatically."""

    commands: Sequence[LogCommand]


class Tick(_Value, frozen=True):
    """Request to advance the log time to `due_us`, the time of the next expiry.

    The request is ignored if another write is about to advance the log time.
    """

    due_us: int


class AppendNoop(_Value, frozen=True):
    """Append a no-op to prove that the log works, unless another entry is about to commit."""


class Stopping(_Value, frozen=True):
    """The server is about to run its last turn."""


class Read(_Value, frozen=True):
    """Request the index for a linearizable read. The response is `ReadReady` or `ReadFailed`."""

    request_id: int


class LinkLost(_Value, frozen=True):
    """The ordered link to `peer` was reset, and the messages in flight are lost."""

    peer: NodeId


class MulticastEnded(_Value, frozen=True):
    """The multicast strategy no longer serves `peer`, and its last messages may never arrive."""

    peer: NodeId


class ElectionReplaced(_Value, frozen=True):
    """Use a new election plugin from now on."""

    label: str
    election: Election


class PeerRefused(_Value, frozen=True):
    """The kernel reports that nothing listens on the peer's port, so its process is gone."""

    peer: NodeId


class TransferLeadership(_Value, frozen=True):
    """Transfer leadership to `target`, or to the best follower if `target` is None.

    If `request_id` is not 0, `AdminResult` reports the outcome once the transfer has ended.
    """

    target: NodeId | None
    request_id: int = 0


class VoteChange(_Value, frozen=True):
    """Add `server` to the voter set, or remove it. The response is `AdminResult`."""

    request_id: int
    server: NodeId
    votes: bool
    stop: bool = False
    """Whether the server is leaving, and may stop once it has been removed."""
    confirmed: bool = True
    """Whether the change may leave fewer than `Limits.voters_min` voters."""


class TimeReached(_Value, frozen=True):
    """The time returned by `deadline()` has been reached."""


class EndTurn(_Value, frozen=True):
    """Signals the end of a turn. The node then batches the queued commands and issues one disk
    write.
    """


class LogEvent(_Value, frozen=True):
    """Base class of the events of a server on a shared log (see `distinv.sharedlog.events`)."""


Event: TypeAlias = (
    Received
    | BeaconSeen
    | ProtocolReported
    | OtherClusterFound
    | ClusterGone
    | Persisted
    | EntryApplied
    | StoreDurable
    | Withdraw
    | Installed
    | Submit
    | Tick
    | AppendNoop
    | Stopping
    | Read
    | LinkLost
    | MulticastEnded
    | ElectionReplaced
    | PeerRefused
    | TransferLeadership
    | VoteChange
    | TimeReached
    | EndTurn
    | LogEvent
)

# --- effects ----------------------------------------------------------------------------------


class Send(_Value, frozen=True):
    to: NodeId
    message: Message


class MulticastMessage(_Value, frozen=True):
    """Send the same message to several peers, using the multicast strategy."""

    peers: tuple[NodeId, ...]
    message: Message


class SendEntries(_Value, frozen=True):
    """Send an `Append`, or a `PullReply` if `pulled` is true. The entries are read from storage if
    necessary.
    """

    to: NodeId
    ballot: Ballot
    previous: Position
    last: int
    pulled: bool


class FetchSnapshot(_Value, frozen=True):
    """Fetch a snapshot from `source`, which has compacted the entries that this node needs, then
    pass `Installed` to `step`.
    """

    source: NodeId


class Write(_Value, frozen=True):
    """Write these records atomically and durably, then pass `Persisted(write_id)` to `step`."""

    write_id: int
    records: tuple[Record, ...]


class Committed(_Value, frozen=True):
    """Entries up to `index` are committed and locally durable. Apply them in order."""

    index: int


class ReadReady(_Value, frozen=True):
    """These reads may be served once the store has applied `index`."""

    request_ids: tuple[int, ...]
    index: int


class ReadFailed(_Value, frozen=True):
    """These reads cannot be served here. The reason is "no_leader", "not_leader" or "no_quorum"."""

    request_ids: tuple[int, ...]
    reason: str


class NotAppended(_Value, frozen=True):
    """Reports that these commands were not appended to the log. They will not be appended later
    unless they are submitted again.
    """

    commands: tuple[LogCommand, ...]
    reason: str
    """A value of `RequestNotAppended.reason`, optionally followed by ": " and a detail for the
    caller.
    """


class DropSubmissions(_Value, frozen=True):
    """Reject the accepted commands that have not been submitted to the log yet.

    This effect is emitted when the server stops serving. It applies even if the server resumes
    within the same turn.
    """


class AdminResult(_Value, frozen=True):
    """Outcome of an admin request.

    For a voter change, `done` means that a majority of the voters knows that the change is
    committed. If not `done`, `detail` gives the reason: "no_leader" or "not_leader" (retry at the
    next leader), "not_yet" (still in progress), "overloaded", "unknown_server", or a human-readable
    explanation.
    """

    request_id: int
    done: bool
    detail: str


class Probe(_Value, frozen=True):
    """Check whether the peer's port is still open. If it is closed, pass `PeerRefused` to
    `step`.
    """

    peer: NodeId


class ServerState(Enum):
    """State of a server, as shown by `distinv status`."""

    UNINITIALIZED = "blank"
    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"
    RELAY = "relay"
    """The server uses a shared log and is serving clients."""
    WAITING = "waiting"
    """The server cannot use its shared log, or has not caught up with it."""


class LeaderChanged(_Value, frozen=True):
    """This node's view of the leader has changed. `serving` is true if this node leads and may
    serve clients.
    """

    leader: NodeId | None
    ballot: Ballot
    serving: bool


class MembersChanged(_Value, frozen=True):
    """The voters, the learners or their reachability may have changed."""


class Bootstrapped(_Value, frozen=True):
    """The cluster has been bootstrapped with this id, which every datagram carries from now on."""

    cluster_id: int
    is_founder: bool = False
    """Whether this server has created the cluster, alone or with others, and not joined it."""


Nominator: TypeAlias = Literal["plugin", "watchdog", "handover"]
"""The cause of a campaign. In a handover, a leader or a candidate chooses, possibly itself."""


class LogMessage(_Value, frozen=True):
    """A message for the server's log, such as a change of leader or the reason for an election."""

    level: str
    """One of "debug", "info", "warning" or "error"."""
    text: str
    error: Exception | None = None
    """The exception, if the message reports a bug. Its traceback is logged."""
    election_ns: int | None = None
    """For a step of a traced election, its time according to `time.perf_counter_ns`."""
    ends_election: bool = False
    """Whether this is the step in which the server learns the result of a traced election."""
    plugin_messages: int = 0
    """Number of the election plugin's messages and nominations that this step stands for."""
    vote_messages: int = 0
    """Number of the campaign's requests and responses that this step stands for."""
    nominated_by: str = ""
    """If this server has won in this step: "plugin", "watchdog" or "handover"."""


ELECTION_FIELDS = (
    "election_ns",
    "ends_election",
    "plugin_messages",
    "vote_messages",
    "nominated_by",
)
"""The fields of a `LogMessage` that a step of an election adds to its log record."""


class LogRequest(_Value, frozen=True):
    """Base class of the effects of a server on a shared log (see `distinv.sharedlog.events`)."""


Effect: TypeAlias = (
    Send
    | MulticastMessage
    | SendEntries
    | FetchSnapshot
    | Write
    | Committed
    | ReadReady
    | ReadFailed
    | NotAppended
    | DropSubmissions
    | AdminResult
    | Probe
    | LeaderChanged
    | MembersChanged
    | Bootstrapped
    | LogMessage
    | LogRequest
)


class InvariantBroken(AssertionError):
    """An invariant of the protocol was violated, which indicates a bug. The server stops serving
    and shuts down.
    """
