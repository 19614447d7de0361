"""The messages for status and administration. See `messages.py` for the rules of all messages."""

from typing import Annotated

import msgspec
from msgspec import Meta

from distinv._util.field_types import HASH_BYTES, Number, Text
from distinv.entry import Ballot
from distinv.wire.client_messages import ServerInfo
from distinv.wire.message_base import MANY, BaseMessage, FormerIds
from distinv.wire.shared_limits import Limit, LimitUse

# --- status (ordered) ---------------------------------------------------------------------------


class StatusRequest(BaseMessage, frozen=True, tag=61):
    number: Number
    digest: bool = True
    """Whether to include the inventory digest, which is slow to compute for a large inventory."""


class KeyUser(msgspec.Struct, frozen=True, array_like=True):
    """A peer that uses a cluster key, either directly or through a credential."""

    name: Text
    """Name of the server, or of the client's credential. Empty if a client uses the key
    directly.
    """
    host: Text
    """The peer's host. Empty for a client with a credential."""
    silent_s: Number
    server: Number = 0
    """The peer's server id, or 0 for a client."""


class KeyInUse(msgspec.Struct, frozen=True, array_like=True):
    """A cluster key that a server accepts, and the peers that use it."""

    fingerprint: Annotated[bytes, Meta(max_length=HASH_BYTES)]
    users: Annotated[tuple[KeyUser, ...], MANY]
    """The most recently seen users of the key."""


class LogStatus(msgspec.Struct, frozen=True, array_like=True):
    """The status of a server's shared log."""

    label: Text
    problem: Text
    """The reason why the log is currently unusable, or empty if it is usable."""
    warnings: Annotated[tuple[Text, ...], MANY]
    """Warnings about settings that may cause the log service to lose records."""
    risks: Annotated[tuple[Text, ...], MANY] = ()
    """The warnings that mean that confirmed sales can be lost, unless the risk is accepted."""


class DiskSpace(msgspec.Struct, frozen=True, array_like=True):
    """The space on the file system that holds a server's data directory."""

    free_bytes: Number
    total_bytes: Number


class CopyInfo(msgspec.Struct, frozen=True, array_like=True):
    """How far a server with `--never-vote` is behind. See `distinv.client.status.CopyStatus`."""

    node: Number
    name: Text
    lag: Number
    age_us: Number


class StatusReply(BaseMessage, frozen=True, tag=62):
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
    servers: Annotated[tuple[ServerInfo, ...], MANY]
    sessions: Number
    """Number of sessions in the replicated state at index `applied`."""
    no_quorum_us: Number = 0
    """How long the server has been without a leader, or 0 if it has one."""
    clock_us: Number = 0
    """The server's wall clock time, or 0 if not reported."""
    time_us: Number = 0
    """The timestamp that the leader would give a new log entry now. 0 if the server is not
    leader.
    """
    limits: Annotated[tuple[Limit, ...], MANY] = ()
    """The server's `SharedLimits` that differ from the defaults."""
    put_back_us: Number = 0
    """Time when the server last found that its disk had been rolled back, and archived its data.

    The value is 0 if this has never happened.
    """
    keys: Annotated[tuple[KeyInUse, ...], MANY] = ()
    """The server's cluster keys, primary first. Empty if it has none."""
    log: LogStatus | None = None
    """Status of the shared log, or None if the cluster uses the built-in log."""
    disk: DiskSpace | None = None
    """None if the server keeps its data in memory or does not report disk space."""
    forks: Annotated[tuple[ServerInfo, ...], MANY] = ()
    """Running servers that have this cluster's id but a different history."""
    limit_use: Annotated[tuple[LimitUse, ...], MANY] = ()
    """How full the limits are at index `applied`."""
    snapshot_problem: Text = ""
    """The reason why the server currently cannot send or obtain a snapshot, if there is one."""
    protocol: Number = 0
    """The protocol version in effect at index `applied`."""
    holdouts: Annotated[tuple[Text, ...], MANY] = ()
    """For each server that keeps the cluster on that version, the reason and the remedy.

    Only a server that accepts commands reports them.
    """
    multicast: Text = ""
    """Name of the selected multicast."""
    multicast_failed: bool = False
    """Whether that multicast has been disabled after an error."""
    elections: Annotated[tuple[Text, ...], MANY] = ()
    """Names of the elections that are registered on the server."""
    multicasts: Annotated[tuple[Text, ...], MANY] = ()
    """Names of the multicasts that are registered on the server."""
    chosen_election: Text = ""
    """The election that the log selects at index `applied`, or empty if it selects none."""
    chosen_multicast: Text = ""
    plugin_problems: Annotated[tuple[Text, ...], MANY] = ()
    """For each chosen plugin that the server could not create, the reason."""
    store_problem: Text = ""
    """The reason why the store is damaged or disputed, if it is."""
    repairs: Number = 0
    """Number of times that this process has replaced a damaged store."""
    plugin_failures: Annotated[tuple[Text, ...], MANY] = ()
    """A message for each running election, discovery or observer that has failed."""
    former_ids: FormerIds = ()
    """The ids that the server has given up."""
    joins: Number = 0
    """For a server without a log, the id of the cluster that it belongs to, if any."""
    journal_damage_us: Number = 0
    """Time when the server last found its journal damaged, or 0.

    A lost journal is reported for as long as its archive exists, other damage until a restart.
    """
    cuts: Annotated[tuple[tuple[Number, Number], ...], MANY] = ()
    """The pairs of running voters that cannot reach each other. Only the leader reports them."""
    namesakes: Annotated[tuple[ServerInfo, ...], MANY] = ()
    """See `Servers.namesakes`."""
    copies: Annotated[tuple[CopyInfo, ...], MANY] = ()
    """The watched copies, including those that `servers` no longer lists."""
    is_newly_restored: bool = False
    """Whether the cluster has had no command since a restore, so that `namesakes` close it."""
    backup_problem: Text = ""
    """A message if the server's daily backup has failed or is overdue."""
    existing_data: Text = ""
    """A message if the server is empty, but its machine may have the cluster's data elsewhere."""
    lacks_lifeline: bool = False
    """Whether this voter could hold a lifeline, but cannot connect to its leader by TCP."""


# --- administration -----------------------------------------------------------------------------


class AdminRequest(BaseMessage, frozen=True, tag=65):
    """A cluster administration request, sent to the leader. Ordered.

    The reply is an empty `Answer` or a `QueryFailed`. Requests are idempotent and can be retried.
    """

    number: Number
    what: Text
    """The operation to perform.

    The values are "promote", "remove", "leave" (remove and stop), "transfer", "revoke", "allow",
    "revoked", "drop_key", "switch", "limits", "whoami", "check" and "backup". A "check" request can
    go to any server; see `distinv.server.admin.commit_checks`. So can "backup", whose answer is a
    log index (big-endian) that covers every acknowledged command. "init" goes to one uninitialized
    server, and permits it to propose a cluster.
    """
    server: Number
    """The target server. In a leadership transfer, 0 selects the best follower."""
    confirmed: bool = False
    """Whether to proceed even if fewer than `Limits.voters_min` voters would remain.

    With so few voters, the next server failure would stop the cluster.
    """
    name: Text = ""
    """The name whose credentials to revoke or reinstate, or a key fingerprint in hex.

    For a switch, it is "ELECTION/MULTICAST", where either name may be empty. For "limits", it is a
    JSON object of the shared limits to change, and the answer is an object of all of them.
    """


class Removed(BaseMessage, frozen=True, tag=66):
    """Tells a server that it was removed from the voters at an operator's request.

    The leader sends this once a majority of the remaining voters have stored the change. Ordered.
    """

    stop: bool
    """True if the receiver should shut down, and False if it should continue as a learner."""
    voters_index: Number
    """Index of the leader's latest voter set.

    The receiver stays removed unless a voter set with a higher index includes it again.
    """


class KeyRequest(BaseMessage, frozen=True, tag=67):
    """Asks one server to perform a step of a key rotation. Requires the cluster key. Ordered."""

    number: Number
    step: Text
    """The step to perform: "offer" (return a public key), "add", "use" or "drop"."""
    key: Annotated[bytes, Meta(max_length=256)]
    """In the "add" step, the encrypted new key (see `distinv.wire.keyring`).

    In the other steps, the fingerprint of a key.
    """


class KeyAnswer(BaseMessage, frozen=True, tag=68):
    """The reply to a `KeyRequest`. Ordered."""

    number: Number
    node: Number
    server_name: Text
    public: Annotated[bytes, Meta(max_length=HASH_BYTES * 2)]
    """The server's public key, in reply to the offer step."""
    refusal: Text
    """The reason why the step was rejected, or empty if it succeeded."""


class NoopRequest(BaseMessage, frozen=True, tag=81):
    """Asks the leader to append an empty entry. A follower uses this to test that commits work.

    Ordered.
    """


class PluginQuery(BaseMessage, frozen=True, tag=82):
    """The leader's request for a voter's `PluginList`. Unordered."""

    names: Text = ""
    """The plugins to try out, as ELECTION/MULTICAST."""


class PluginList(BaseMessage, frozen=True, tag=83):
    """The names of the plugins that are registered on the sender. Ordered."""

    elections: Annotated[tuple[Text, ...], MANY]
    multicasts: Annotated[tuple[Text, ...], MANY]
    tried: Text = ""
    """The query's `names`. The next fields say why they failed, if they did."""
    election_problem: Text = ""
    multicast_problem: Text = ""
