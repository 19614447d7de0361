"""Every message that crosses the network, one class each. Tags are append-only.

The groups, in the order of a cluster's life: finding each other, birth, election, leadership,
replication, reads, clients. *Ordered* messages travel on the reliable FIFO link; the others
bypass it, may be lost, and are small enough for one datagram.
"""

# No `from __future__ import annotations`: msgspec would compile each one again at every import.
from typing import Annotated, TypeAlias

import msgspec
from msgspec import Meta

from distinv._util.deprecation import deprecated_aliases
from distinv._util.field_types import (
    HASH_BYTES,
    ITEMS_MAX,
    NUMBER_MAX,
    Number,
    Numbers,
    Place,
    Text,
)
from distinv.entry import Ballot, Entry, Position, SnapshotHead, VoterSet
from distinv.wire.frame import SPEAKS
from distinv.wire.mark import EncodedMark
from distinv.wire.shared_limits import Limit

_MANY = Meta(max_length=ITEMS_MAX)


class _Message(msgspec.Struct, frozen=True, array_like=True):
    pass


# --- finding each other (unordered) -----------------------------------------------------------


class Seek(_Message, frozen=True, tag=1):
    """Who serves this cluster? Sent by clients; every server of that name answers by a beacon."""

    cluster_name: Text


class Beacon(_Message, frozen=True, tag=2):
    """A server makes itself known: periodically, at once on a change, and to whoever seeks."""

    cluster_name: Text
    cluster_id: Number
    """0 while blank."""
    server_name: Text
    leader: Number
    """The leader it follows, 0 for none."""
    leader_address: Place | None
    ballot: Ballot
    log_index: Number
    expect: Number
    """How many servers a blank one waits for, 0 for "as many as are found"."""
    blank_peers: Numbers
    """What a blank server has seen of others like it; none while it waits for a cluster."""
    oldest_protocol: Number = SPEAKS[0]
    newest_protocol: Number = SPEAKS[1]
    """What it speaks: see `distinv.wire.frame.SPEAKS`."""
    role: Text = ""
    """leader, follower, learner, candidate, blank; on a shared log relay or waiting"""
    commit: Number = 0
    """How far it knows the log to be committed."""
    no_quorum_us: Number = 0
    """For how long it has known of no leader; 0 when it has one. A time that has passed, as
    clocks differ."""
    limits: Annotated[tuple[Limit, ...], _MANY] = ()
    """Those of `SharedLimits` that differ from the defaults."""
    mark: EncodedMark = b""
    """On a shared log: how far it has applied."""
    forked: Number = 0
    """In a reply: the id of the receiver, whose history differs from the sender's."""


class Claim(_Message, frozen=True, tag=3):
    """I run under the id `node`; does anybody else? `Claimed` comes from who does."""

    node: Number
    nonce: Number
    """Random, echoed: what answers it is no recording."""
    boot: Number
    """The run of the asker."""


class Claimed(_Message, frozen=True, tag=4):
    """I do, too. See `distinv.server.duplicate_identity` for which of the two stops."""

    node: Number
    nonce: Number
    boot: Number
    """The run of who answers."""
    up_us: Number
    """For how long it has taken part; 0 while it still asks whether it may."""


# --- two clusters of one name (unordered, see `distinv.server.dissolving`) --------------------


class Encounter(_Message, frozen=True, tag=7):
    """You belong to another cluster of this name. Do you live, and what are you?"""

    cluster_name: Text
    nonce: Number
    """Random, echoed: what answers it is no recording."""


class Encountered(_Message, frozen=True, tag=71):
    """What a server whose cluster has a leader answers."""

    nonce: Number
    cluster_id: Number
    server_name: Text
    touched: bool
    """Its log may hold client commands."""


class ClusterDissolved(_Message, frozen=True, tag=9):
    """That cluster is no more: its last entry, which is committed, says so. True for ever."""

    cluster_name: Text
    cluster_id: Number
    successor: Number
    """The cluster of that name which goes on instead; 0: not known."""


# --- birth (ordered) --------------------------------------------------------------------------


class BirthOffer(_Message, frozen=True, tag=5):
    """Here is the cluster's first entry; accept it, or refuse it for ever."""

    proposal: VoterSet


class BirthAnswer(_Message, frozen=True, tag=6):
    """Durable: accepted, or refused for ever."""

    cluster_id: Number
    accepted: bool
    rival: VoterSet | None
    """What a refuser has accepted instead."""


class Join(_Message, frozen=True, tag=8):
    """Unordered. I belong to your cluster and am no voter: send me the log."""

    server_name: Text


# --- election (unordered) ---------------------------------------------------------------------


class ElectionMessage(_Message, frozen=True, tag=10):
    """An election plugin's own message; the core only looks at the label."""

    label: Text
    body: bytes


class NominateHint(_Message, frozen=True, tag=11):
    """The sender's election nominates the receiver."""

    label: Text


class PreVote(_Message, frozen=True, tag=12):
    """Would you hear me as a candidate? Moves no ballot."""

    number: Number
    """Echoed in the reply; counts one candidate's questions."""
    ballot: Ballot
    """What the candidate would prepare."""
    voters_index: Number
    """Where the last voter set stands in its log: who is not in ours may know a later one."""


class PreVoteReply(_Message, frozen=True, tag=13):
    number: Number
    granted: bool
    promised: Ballot
    leader: Number
    """The leader the refuser hears, 0 for none."""


class Prepare(_Message, frozen=True, tag=14):
    """Promise me to take part in no lower ballot, and tell me what you have."""

    ballot: Ballot
    ordered_by: Ballot
    """The leadership that ordered this hand-over, or `NO_BALLOT`: then stickiness holds."""
    voters_index: Number
    """As in `PreVote`."""


class VotersInPlay(msgspec.Struct, frozen=True, array_like=True):
    """One voter set of a log and where it stands."""

    index: Number
    ballot: Ballot
    voters: Numbers
    committed: bool


class Promise(_Message, frozen=True, tag=15):
    """Sent only when it is durable (invariant 2)."""

    ballot: Ballot
    last: Position
    commit: Number
    clock_us: Number
    voters: Annotated[tuple[VotersInPlay, ...], _MANY]


class PrepareRefused(_Message, frozen=True, tag=16):
    ballot: Ballot
    promised: Ballot
    leader: Number


class TransferOrder(_Message, frozen=True, tag=17):
    """The leader of `ballot` orders the receiver to take over at once."""

    ballot: Ballot


class Pull(_Message, frozen=True, tag=18):
    """Send me the entries after `after`, up to and including (`until_ballot`, `until_index`)."""

    ballot: Ballot
    """The candidate's; echoed."""
    after: Position
    until_index: Number
    until_ballot: Ballot


class PullReply(_Message, frozen=True, tag=19):
    """Ordered. Entries that follow `after`, or none when the sender does not hold that log."""

    ballot: Ballot
    after: Position
    entries: Annotated[tuple[Entry, ...], _MANY]
    held: bool
    """False: I do not hold the entry you pull up to."""
    matches: Number
    """When `after` is not in the sender's log: an index at which you should try again."""
    base: Number
    """Where the sender's log begins: what is not above that, only a snapshot holds."""


# --- leadership (unordered) -------------------------------------------------------------------


class Heartbeat(_Message, frozen=True, tag=20):
    ballot: Ballot
    commit: Number
    last_index: Number
    round: Number
    """Leadership confirmations asked so far; echoed."""
    acknowledged: Number | None = None
    """After a lost link: what the receiver has acknowledged in this ballot, 0 for the ballot alone;
    None: it has not answered in it yet. See `distinv.core.votes`."""


class HeartbeatAck(_Message, frozen=True, tag=21):
    ballot: Ballot
    verified: Number
    """Durable here and verified against this leader in this ballot (invariant 6)."""
    commit: Number
    round: Number
    clock_us: Number
    protocol: Number = SPEAKS[1]
    """The newest that it speaks: of what is later, it can hold nothing."""
    abstains: bool = False
    """It was removed on request: without another request it takes no vote."""


class BallotRefused(_Message, frozen=True, tag=22):
    """Your ballot is below what I promised."""

    ballot: Ballot
    promised: Ballot
    leader: Number
    """Who I follow in `promised`, 0 when I have not heard that leader."""


# --- replication ------------------------------------------------------------------------------


class Append(_Message, frozen=True, tag=30):
    """Ordered. Entries that follow `previous`; none to ask where the receiver stands."""

    ballot: Ballot
    previous: Position
    entries: Annotated[tuple[Entry, ...], _MANY]
    commit: Number
    round: Number


class AppendAck(_Message, frozen=True, tag=31):
    ballot: Ballot
    verified: Number
    commit: Number
    round: Number
    clock_us: Number


class AppendMismatch(_Message, frozen=True, tag=32):
    """`previous` is not in the receiver's log; `matches` is an index to try instead."""

    ballot: Ballot
    previous_index: Number
    matches: Number


class Behind(_Message, frozen=True, tag=33):
    """Unordered. The leader's log begins after `base`, and the receiver's does not reach so far:
    a snapshot is needed."""

    ballot: Ballot
    base: Number


class SnapshotPull(_Message, frozen=True, tag=34):
    """Unordered. The next piece of your snapshot, please; or of any that reaches beyond `above`."""

    digest: Annotated[bytes, Meta(max_length=HASH_BYTES)]
    """Of the snapshot that was begun; empty when none was."""
    offset: Number
    above: Number


class SnapshotPart(_Message, frozen=True, tag=35):
    """Ordered. `data` from `offset` on of the snapshot that `head` describes."""

    head: SnapshotHead | None
    """None: it is being made, ask again."""
    offset: Number
    data: bytes


# --- reads by followers (unordered) -----------------------------------------------------------


class ReadIndex(_Message, frozen=True, tag=40):
    number: Number


class ReadIndexReply(_Message, frozen=True, tag=41):
    number: Number
    ballot: Ballot
    index: Annotated[int, Meta(ge=-1, le=NUMBER_MAX)]
    """Every read that waited when the question was sent may be served once this is applied;
    -1 when the receiver does not lead."""


# --- clients (ordered) ------------------------------------------------------------------------


class OpenSession(_Message, frozen=True, tag=50):
    """Open a session; the same nonce gets the same session while it lives."""

    nonce: Number
    name: Text
    copy: Number
    pass_on: bool = False
    """As in `Request`."""
    claims: bytes = b""
    """As in `Request`."""


class SessionOpened(_Message, frozen=True, tag=51):
    nonce: Number
    session: Number
    mark: EncodedMark = b""
    """As in `Reply`."""


class Request(_Message, frozen=True, tag=52):
    """Command `number` of a session. `copy` numbers the tries of this number."""

    session: Number
    number: Number
    copy: Number
    lowest: Number
    """The lowest number still unanswered: results below it are not needed any more."""
    command: bytes
    """An encoded inventory command; empty for a void."""
    pass_on: bool = False
    """The client cannot reach the leader: a follower is to pass it on. One that cannot refuses."""
    claims: bytes = b""
    """Of the client for whom a follower passes it on: encoded `distinv.credentials.Claims`, empty
    for one that has the cluster key."""
    trace: Annotated[bytes, Meta(max_length=64)] = b""
    """The caller's trace context, for observers. It never enters the log."""
    key: Annotated[bytes, Meta(max_length=HASH_BYTES)] = b""
    """Set by a follower that passes it on: the fingerprint of the client's cluster key. The
    follower may not have applied the drop of that key yet."""


class Reply(_Message, frozen=True, tag=53):
    session: Number
    number: Number
    result: bytes
    """An encoded `distinv.inventory.protocol.outcomes.Outcome`."""
    mark: EncodedMark = b""
    """How far the server has applied. Empty when an earlier message has said so."""


class NotTaken(_Message, frozen=True, tag=54):
    """This copy was not appended and never will be. `session` is 0 for an OpenSession."""

    session: Number
    number: Number
    """The number, or the nonce of an OpenSession."""
    copy: Number
    reason: Text
    """no_leader, not_leader, no_quorum (too few servers hear each other), overloaded, gap,
    invalid_request, session_expired, version_mismatch (some server cannot carry it out yet)"""
    detail: Text
    leader: Number
    leader_address: Place | None


class Query(_Message, frozen=True, tag=55):
    number: Number
    linearizable: bool
    min_seq: Number
    query: bytes
    patience_us: Number = 0
    """How long the answer may be put off while there is nothing new to tell."""


class Answer(_Message, frozen=True, tag=56):
    number: Number
    result: bytes
    mark: EncodedMark = b""
    """As in `Reply`."""


class QueryFailed(_Message, frozen=True, tag=57):
    number: Number
    reason: Text
    detail: Text
    leader: Number
    leader_address: Place | None


class HistoryQuery(_Message, frozen=True, tag=72):
    """Does your history hold this mark? A server that cannot decide sends `QueryFailed` 0."""

    mark: EncodedMark
    server: Number
    """The last server that was known to hold it."""
    session: Number
    nonce: Number
    """With which the client has opened the session. Under protocol 2 its id may be reissued."""
    answered: Number
    """All commands of the session up to this number have been answered."""


class HistoryAnswer(_Message, frozen=True, tag=73):
    mark: EncodedMark
    held: bool


class ServerInfo(msgspec.Struct, frozen=True, array_like=True):
    node: Number
    name: Text
    address: Place | None
    role: Text
    """leader, follower, learner, unreachable"""
    index: Number
    """The last log index it is known to hold durably."""
    votes: bool
    """It is in the last voter set, whether or not it is reached."""
    lag: Number | None = None
    """Committed entries that it is not known to hold durably; None when nobody knows."""
    no_quorum_us: Number | None = None
    """For how long it has known of no leader, 0 when it has one; None when nobody knows."""


class Servers(_Message, frozen=True, tag=58):
    """The server list, pushed at every change: by the leader to the other servers, by every
    server to the clients connected to it."""

    leader: Number
    ballot: Ballot
    servers: Annotated[tuple[ServerInfo, ...], _MANY]


class Ping(_Message, frozen=True, tag=59):
    """Unordered."""

    number: Number


class Pong(_Message, frozen=True, tag=60):
    """Unordered. A server without a leader says so, and clients leave it."""

    number: Number
    leader: Number
    leader_address: Place | None
    no_quorum_us: Number = 0
    """As in `Beacon`."""


class StatusRequest(_Message, frozen=True, tag=61):
    number: Number
    digest: bool = True
    """With the inventory's, which takes long when there is much of it."""


class KeyUser(msgspec.Struct, frozen=True, array_like=True):
    """Who speaks under a cluster key, or under a credential that was made with it."""

    name: Text
    """Of the credential, or of the server; empty for a client that has the key itself."""
    host: Text
    """Empty for who has a credential."""
    silent_s: Number
    server: Number = 0
    """Its id, if it is a server."""


class KeyInUse(msgspec.Struct, frozen=True, array_like=True):
    """A cluster key that a server opens with."""

    fingerprint: Annotated[bytes, Meta(max_length=HASH_BYTES)]
    users: Annotated[tuple[KeyUser, ...], _MANY]
    """Those heard last."""


class LogStatus(msgspec.Struct, frozen=True, array_like=True):
    """A server's shared log."""

    label: Text
    problem: Text
    """Why it cannot be used just now; empty when it can."""
    warnings: Annotated[tuple[Text, ...], _MANY]
    """Settings with which the service may lose records."""


class DiskSpace(msgspec.Struct, frozen=True, array_like=True):
    """The space on the file system that holds a server's data directory."""

    free_bytes: Number
    total_bytes: Number


class StatusReply(_Message, frozen=True, tag=62):
    number: Number
    node: Number
    name: Text
    cluster_name: Text
    cluster_id: Number
    role: Text
    leader: Number
    ballot: Ballot
    last_index: Number
    commit: Number
    applied: Number
    seq: Number
    state_digest: Text
    digest: Text
    election: Text
    servers: Annotated[tuple[ServerInfo, ...], _MANY]
    sessions: Number
    """Sessions in the replicated state at `applied`."""
    no_quorum_us: Number = 0
    """As in `Beacon`."""
    clock_us: Number = 0
    """What the wall clock of its machine shows; 0 when it does not say."""
    time_us: Number = 0
    """Of a leader: the time that it would write into the log now. Else 0."""
    limits: Annotated[tuple[Limit, ...], _MANY] = ()
    """As in `Beacon`."""
    put_back_us: Number = 0
    """When it last set aside a state that its disk had been put back to; 0: none is there."""
    keys: Annotated[tuple[KeyInUse, ...], _MANY] = ()
    """It seals with the first. None: it has none, or does not say."""
    log: LogStatus | None = None
    """None: the servers keep the log themselves."""
    disk: DiskSpace | None = None
    """None: it keeps its data in memory, or does not say."""
    forks: Annotated[tuple[ServerInfo, ...], _MANY] = ()
    """Running servers that have this cluster's id but another history."""


class EndSession(_Message, frozen=True, tag=63):
    """Ordered. Close a session through the log, so that its undecided numbers are decided."""

    session: Number
    pass_on: bool = False
    """As in `Request`."""
    claims: bytes = b""
    """As in `Request`."""


class SessionEnded(_Message, frozen=True, tag=64):
    """Ordered. The session is closed: a number not applied before never will be."""

    session: Number


class AdminRequest(_Message, frozen=True, tag=65):
    """Ordered. A wish about the cluster itself, for its leader. Answered by an empty `Answer`, or
    a `QueryFailed`; what is so already is done, so it may be sent again."""

    number: Number
    what: Text
    """promote, remove, leave (remove, and let it stop), transfer; revoke, allow, revoked,
    drop_key, whoami; check (for any server, see `distinv.server.commit_checks`)"""
    server: Number
    """0 for a transfer to the best follower."""
    confirmed: bool = False
    """Who asks knows that fewer than `Limits.voters_min` may be left, and so the next failure
    stops everything."""
    name: Text = ""
    """Whose credentials are to be revoked, or allowed again; or a key's fingerprint in hex."""


class Dismissed(_Message, frozen=True, tag=66):
    """Ordered. From the leader: you have no vote, on request, and a majority of those who have one
    know it. Nothing of you is needed any more."""

    stop: bool
    """You wished to leave. Else go on without a vote."""
    voters_index: Number
    """Where the last voter set stands in the leader's log: only a later one may name you again."""


class KeyRequest(_Message, frozen=True, tag=67):
    """Ordered. For one server, from who has the cluster key: change yours."""

    number: Number
    step: Text
    """offer (a public key), add, use, drop"""
    key: Annotated[bytes, Meta(max_length=256)]
    """To add: a box, see `distinv.wire.keyring`. Else the fingerprint of the one that is meant."""


class KeyAnswer(_Message, frozen=True, tag=68):
    """Ordered."""

    number: Number
    node: Number
    server_name: Text
    public: Annotated[bytes, Meta(max_length=HASH_BYTES * 2)]
    """What was to be offered."""
    refusal: Text
    """Why it was not done; empty when it was."""


class Goodbye(_Message, frozen=True, tag=80):
    """Unordered, since protocol 3. The client closes: send it nothing more."""


class NoopRequest(_Message, frozen=True, tag=81):
    """Ordered, since protocol 3. A follower checks that commits happen: append an entry."""


# --- delivery -----------------------------------------------------------------------------


class MulticastBody(_Message, frozen=True, tag=70):
    """What a multicast strategy sends; ordered when it goes to one peer."""

    body: bytes


Message: TypeAlias = (
    Seek
    | Beacon
    | Claim
    | Claimed
    | Encounter
    | Encountered
    | ClusterDissolved
    | BirthOffer
    | BirthAnswer
    | Join
    | ElectionMessage
    | NominateHint
    | PreVote
    | PreVoteReply
    | Prepare
    | Promise
    | PrepareRefused
    | TransferOrder
    | Pull
    | PullReply
    | Heartbeat
    | HeartbeatAck
    | BallotRefused
    | Append
    | AppendAck
    | AppendMismatch
    | Behind
    | SnapshotPull
    | SnapshotPart
    | ReadIndex
    | ReadIndexReply
    | OpenSession
    | SessionOpened
    | Request
    | Reply
    | NotTaken
    | Query
    | Answer
    | QueryFailed
    | HistoryQuery
    | HistoryAnswer
    | Servers
    | Ping
    | Pong
    | StatusRequest
    | StatusReply
    | EndSession
    | SessionEnded
    | AdminRequest
    | Dismissed
    | KeyRequest
    | KeyAnswer
    | Goodbye
    | NoopRequest
    | MulticastBody
)

ORDERED: frozenset[type] = frozenset(
    {
        BirthOffer,
        BirthAnswer,
        PullReply,
        Append,
        AppendMismatch,
        SnapshotPart,
        OpenSession,
        SessionOpened,
        Request,
        Reply,
        NotTaken,
        Query,
        Answer,
        QueryFailed,
        HistoryQuery,
        HistoryAnswer,
        Servers,
        StatusRequest,
        StatusReply,
        EndSession,
        SessionEnded,
        AdminRequest,
        Dismissed,
        KeyRequest,
        KeyAnswer,
        NoopRequest,
        MulticastBody,
    }
)
"""These travel on the reliable FIFO link; all others bypass it."""

deprecated_aliases(__name__, {"Order": "distinv.wire.messages.AdminRequest"})
