"""The status of a cluster, assembled from the replies of its servers.

Released pickles name this module, so it cannot move.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import combinations

from attrs import field, frozen

from distinv._util.hosts import format_address
from distinv._util.pickles import load_older_pickles
from distinv._util.times import (
    format_time,
)
from distinv.api.json_values import WIDE_ID
from distinv.client.admin.plugin_differences import chosen_plugins, missing_plugins, mixed_plugins
from distinv.client.routing.servers import Server, host_and_port
from distinv.entry import NodeId
from distinv.model import datetime_of
from distinv.transport.api import Address
from distinv.wire.messages import KeyUser, ServerInfo, StatusReply
from distinv.wire.shared_limits import LimitUse, differences
from distinv.wire.versions import Since

UNREACHABLE = "unreachable"
SERVING = ("leader", "relay")
"""Roles in which a server accepts commands."""
_RECENT_S = 30
_NAMED_MAX = 12
_LOW_DISK_BYTES = (32 << 20, 1 << 30)
"""Minimum and maximum threshold for the low disk space warning.

The threshold is a tenth of the disk's size, clamped to this range. The alert rule uses the same
values.
"""
_LIMIT_WARNING_PERCENT = 80
"""Use of a limit from which it is reported. The alert rule uses the same value."""


@frozen
class KnownServer:
    """A server as the client knows it from beacons and server lists, without querying it."""

    node: int
    name: str
    address: Address | None
    role: str
    """The server's role: leader, follower, learner, candidate, blank or unreachable. On a shared
    log, the role is relay or waiting. Empty if the role is unknown.
    """
    votes: bool | None
    lag: int | None
    """Number of committed entries that the server may be missing.

    The value is updated every 5 seconds, and whenever the server list changes.
    """
    no_quorum_us: int
    """Time for which the server has had no leader. It is 0 if it has one, or if this is unknown."""
    reachable: bool
    """Whether the other servers can reach this server, as far as the client knows."""
    home: bool
    """Whether this is the server that the client currently talks to."""
    transport: str | None = None
    """The medium by which the client reaches the server, such as "udp" or "tcp".

    None if the client has not reached the server, or if the transport plugin names no medium.
    """
    suspect: bool = False
    """Whether the server's store is damaged, or differs from another server's."""


@frozen
class ServerStatus:
    """The status of one server.

    For a server that did not answer, fields that other servers do not report are None.
    """

    node: int = field(metadata=WIDE_ID)
    name: str
    address: Address | None
    role: str
    """The server's role: leader, follower, learner, candidate, blank or unreachable. On a shared
    log, the role is relay or waiting.

    A client on TCP may have no way to some servers, so it takes their roles from the other servers.
    """
    votes: bool
    """Whether the server is in the latest known voter set."""
    no_quorum_us: int | None
    """Time since the server last had a working leader, or 0 if it has one now."""
    index: int | None
    """Index of the last log entry that the server has applied."""
    lag: int | None
    """Number of committed entries that the server has not applied.

    For an unreachable server, this counts the committed entries that it is not known to have
    received.
    """
    seq: int | None
    """Seq of the last command that the server has applied."""
    digest: str | None
    """Inventory digest at `seq` (see `Digest`), or empty if it was not computed."""
    state_digest: str | None
    """Digest of all replicated state at `index`. It is equal on all servers at the same index."""
    disk_free_bytes: int | None = None
    """Free space in the server's data directory, or None if it is not reported."""
    election: str | None = None
    """Name of the election that the server was started with."""
    multicast: str | None = None
    """Name of the multicast that the server was started with. None before protocol 3."""
    elections: tuple[str, ...] | None = None
    """Names of the elections that are installed on the server. None before protocol 3."""
    multicasts: tuple[str, ...] | None = None
    """Names of the multicasts that are installed on the server. None before protocol 3."""
    answered: bool = True
    """Whether the server itself answered this client."""
    transport: str | None = None
    """The medium by which the server answered, such as "udp" or "tcp", if that is known."""


@frozen
class KeyStatus:
    """A cluster key that at least one server accepts."""

    fingerprint: str
    """Eight hex digits, as printed by `distinv keygen`."""
    opened_by: tuple[str, ...]
    """Names of the servers that accept the key."""
    sealed_by: tuple[str, ...]
    """Names of the servers that encrypt with the key."""
    clients: tuple[str, ...]
    """Clients that last connected with this key, or with a credential created from it.

    Clients are identified by their credential's name, or else by their host. Inactive clients and
    former servers are shown with the time when they were last seen.
    """
    having: frozenset[int] = field(default=frozenset(), metadata=WIDE_ID)
    """Ids of the servers that accept the key."""
    sealing: frozenset[int] = field(default=frozenset(), metadata=WIDE_ID)
    """Ids of the servers that encrypt with the key."""

    @property
    def clients_text(self) -> str:
        """Text that lists the first few clients, and says how many more there are."""
        more = len(self.clients) - _NAMED_MAX
        return ", ".join(self.clients[:_NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


@frozen
class ClusterStatus:
    """The status of a cluster: its leader, its servers and their progress."""

    name: str
    cluster_id: int = field(metadata=WIDE_ID)
    leader: str | None
    """Name of the leader, or None if there is none. On a shared log, the name of a ready server."""
    term: int
    election: str
    seq: int
    """Highest seq on any server."""
    digest: str
    state_digest: str
    """Digest of the entire state on the most up-to-date server. `digest` comes from the same
    server.
    """
    sessions: int
    servers: tuple[ServerStatus, ...]
    """All servers, sorted by name."""
    time_ahead_us: int | None = None
    """How far the log time is ahead of the leader's clock, or None if no leader reports it.

    Reservations expire according to the log time. An offset of a few seconds is normal. A negative
    value means that the log time is behind.
    """
    other_limits: tuple[str, ...] = ()
    """One message for each server whose shared limits differ from the cluster's."""
    put_back: tuple[str, ...] = ()
    """One message for each server whose disk was rolled back to an earlier state."""
    keys: tuple[KeyStatus, ...] = ()
    """The cluster keys in use. There are several during a rotation, and none without encryption."""
    log: str | None = None
    """Description of the shared log, or None if the cluster uses the built-in log."""
    log_problems: tuple[str, ...] = ()
    """One message for each server that currently cannot use the shared log."""
    log_warnings: tuple[str, ...] = ()
    """Warnings about log service settings that may cause records to be lost."""
    low_disk: tuple[str, ...] = ()
    """One message for each server whose disk is nearly full."""
    forks: tuple[str, ...] = ()
    """One message for each server that has detected a diverged copy of its cluster."""
    filling_limits: tuple[str, ...] = ()
    """One message for each limit of which at least 80% is used."""
    unchecked: tuple[str, ...] = field(default=(), kw_only=True)
    """One message for each server that did not answer, although the cluster is in contact with it.
    """
    mixed_plugins: tuple[str, ...] = ()
    """Messages about servers that use different elections or multicasts, and failed plugins."""
    missing_plugins: tuple[str, ...] = ()
    """One message for each election or multicast that is installed on only some servers."""
    chosen_plugins: tuple[str, ...] = ()
    """A message for each plugin that has been selected with `InventoryClient.switch`."""
    store_problems: tuple[str, ...] = ()
    """One message for each store that is damaged, or that differs from another server's."""


def cluster_status(
    replies: Sequence[StatusReply],
    addresses: Mapping[int, Address | None],
    transports: Mapping[int, str | None] | None = None,
) -> ClusterStatus:
    """Build the cluster status from one or more replies.

    The status also includes servers that appear in a server list but did not reply. `addresses`
    contains the addresses that the client knows. These take precedence over the addresses in the
    replies. `transports` contains the medium by which the client reaches each server.
    """
    transports = transports or {}
    newest = max(replies, key=lambda reply: (reply.ballot, reply.role in SERVING, reply.commit))
    furthest = max(replies, key=lambda reply: reply.applied)
    commit = max(reply.commit for reply in replies)
    infos = {info.node: info for reply in (*replies, newest) for info in reply.servers}
    answered = {reply.node: reply for reply in replies}
    reported = {node: info.address for node, info in infos.items()}
    voters = {info.node for info in newest.servers if info.votes}
    servers = [
        _answered(
            reply,
            addresses.get(reply.node) or reported.get(reply.node),
            commit,
            votes=reply.node in voters,
            transport=transports.get(reply.node),
        )
        for reply in replies
    ]
    silent = [info for info in newest.servers if info.node not in answered]
    is_indirect = "tcp" in transports.values()
    servers += [_silent(info, info.role if is_indirect else UNREACHABLE) for info in silent]
    leader = answered.get(newest.leader) or infos.get(newest.leader)
    return ClusterStatus(
        newest.cluster_name,
        newest.cluster_id,
        None if leader is None else leader.name,
        newest.ballot.term,
        newest.election,
        furthest.seq,
        furthest.digest,
        furthest.state_digest,
        furthest.sessions,
        tuple(sorted(servers, key=lambda server: (server.name, server.node))),
        newest.time_us - newest.clock_us if newest.role == "leader" and newest.clock_us else None,
        other_limits(newest, replies),
        put_back(replies),
        keys_in_use(replies),
        None if newest.log is None else newest.log.label,
        tuple(
            [
                f"{reply.name} cannot use {reply.log.label}: {reply.log.problem}"
                for reply in replies
                if reply.log is not None and reply.log.problem
            ]
        ),
        tuple({line: None for reply in replies if reply.log for line in reply.log.warnings}),
        low_disk=low_disk(replies),
        store_problems=store_problems(replies),
        forks=tuple([_describe_forks(reply) for reply in replies if reply.forks]),
        filling_limits=tuple(map(describe_use, filling_limits(replies))),
        chosen_plugins=chosen_plugins(replies),
        unchecked=tuple(sorted([describe_unchecked(info) for info in silent if is_running(info)])),
        mixed_plugins=mixed_plugins(replies),
        missing_plugins=missing_plugins(replies),
    )


def is_running(info: ServerInfo) -> bool:
    """Return whether the cluster is in contact with a server."""
    return info.role not in ("", UNREACHABLE)


def describe_unchecked(info: ServerInfo) -> str:
    return (
        f"{info.name} did not answer this client, but the cluster reports it as a running "
        f"{info.role}. Its data, disk, clock and settings were not checked"
    )


def keys_in_use(replies: Sequence[StatusReply]) -> tuple[KeyStatus, ...]:
    """Return the keys in use, starting with the one that most servers encrypt with."""
    found = dict.fromkeys([key.fingerprint for reply in replies for key in reply.keys])
    users = _key_users(replies)
    keys = []
    for each in found:
        having = [reply for reply in replies if each in [key.fingerprint for key in reply.keys]]
        sealing = [reply for reply in having if reply.keys[0].fingerprint == each]
        keys.append(
            KeyStatus(
                each.hex(),
                tuple(sorted([reply.name for reply in having])),
                tuple(sorted([reply.name for reply in sealing])),
                tuple([_describe_user(user) for key, user in users if key == each]),
                frozenset([reply.node for reply in having]),
                frozenset([reply.node for reply in sealing]),
            )
        )
    return tuple(sorted(keys, key=lambda key: (-len(key.sealed_by), key.fingerprint)))


def _key_users(replies: Sequence[StatusReply]) -> list[tuple[bytes, KeyUser]]:
    """Return (fingerprint, user) pairs that show which clients use which keys.

    An active client is listed with every key that it used recently. An inactive client is listed
    with its last key. Former servers are listed as users too.
    """
    listed = {info.node for reply in replies for info in reply.servers}
    listed |= {reply.node for reply in replies}
    found = [
        (key.fingerprint, user)
        for reply in replies
        for key in reply.keys
        for user in key.users
        if user.server not in listed
    ]
    found.sort(key=lambda each: (each[1].silent_s, each[1].name, each[1].host))
    users: dict[tuple[str, str, int], dict[bytes, KeyUser]] = {}
    for fingerprint, user in found:
        keys = users.setdefault((user.name, user.host, user.server), {})
        if not keys or user.silent_s <= _RECENT_S:
            keys.setdefault(fingerprint, user)
    return [each for keys in users.values() for each in keys.items()]


def _describe_user(user: KeyUser) -> str:
    who = user.name or f"a key holder at {user.host}"
    if user.server:
        who = f"the server {user.name}"
    minutes = user.silent_s // 60
    if minutes < 1:
        return who
    if minutes < 120:
        return f"{who} ({minutes} min ago)"
    hours = minutes // 60
    return f"{who} ({hours} h ago)" if hours < 48 else f"{who} ({hours // 24} days ago)"


def _describe_forks(reply: StatusReply) -> str:
    others = ", ".join(
        each.name if each.address is None else f"{each.name} at {format_address(each.address)}"
        for each in reply.forks
    )
    return (
        f"another cluster is also named {reply.cluster_name!r}: {reply.name} and {others} have "
        "the same cluster id but different histories. One of the clusters uses a copy of the "
        "other's shared log"
    )


def put_back(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each server whose disk was rolled back, with the time of detection."""
    return tuple(
        [
            f"the disk of {reply.name} was rolled back to an earlier state "
            f"({format_time(datetime_of(reply.put_back_us))}); its data was "
            "archived, and it has joined as a new server"
            for reply in replies
            if reply.put_back_us
        ]
    )


def store_problems(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each bad store, including those of servers that did not reply."""
    listed = [info for reply in replies for info in reply.servers if info.suspect]
    found = {info.node: f"{info.name} has a damaged or disputed store" for info in listed}
    found |= {
        each.node: each.store_problem and f"{each.name} {each.store_problem}" for each in replies
    }
    # Older servers do not compare their states themselves.
    differing = [
        f"{one.name} and {other.name} have different states at entry {one.applied}"
        for one, other in combinations(
            [each for each in replies if each.state_digest and not each.forks], 2
        )
        if (one.cluster_id, one.applied) == (other.cluster_id, other.applied)
        and one.state_digest != other.state_digest
    ]
    return tuple(sorted(filter(None, found.values())) or differing)


def low_disk(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each server whose disk is nearly full."""
    least, most = _LOW_DISK_BYTES
    return tuple(
        [
            f"the disk of {reply.name} is nearly full: {size_text(disk.free_bytes)} of "
            f"{size_text(disk.total_bytes)} are free. Free up space, because a server stops when "
            "its disk is full"
            for reply in replies
            if (disk := reply.disk) is not None
            and disk.free_bytes < max(least, min(disk.total_bytes // 10, most))
        ]
    )


def filling_limits(replies: Sequence[StatusReply]) -> list[LimitUse]:
    """Return the limits that are nearly full, on the most up-to-date server that reports any.

    A server with other limits is excluded from the cluster, so its figures can be outdated. Older
    servers report none.
    """
    reporting = [reply for reply in replies if reply.limit_use and reply.role != "blank"]
    if not reporting:
        return []
    uses = max(reporting, key=lambda reply: reply.applied).limit_use
    return [use for use in uses if 100 * use.used >= _LIMIT_WARNING_PERCENT * use.maximum]


def describe_use(use: LimitUse) -> str:
    percent = 100 * use.used // use.maximum if use.maximum else 100
    return f"the limit {use.name} is {percent}% used ({use.used:,} of {use.maximum:,})"


def size_text(size: int) -> str:
    """Format a number of bytes as MB or GB."""
    return f"{size / 10**9:,.1f} GB" if size >= 10**9 else f"{size // 10**6} MB"


def other_limits(newest: StatusReply, replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each server whose limits differ from the limits in `newest`.

    Older servers do not report their limits, so they are skipped.
    """
    if not newest.clock_us:
        return ()
    found = []
    for reply in replies:
        is_joining = reply.protocol < Since.LIMIT_CHANGES <= newest.protocol
        if reply.clock_us and reply.limits != newest.limits and not is_joining:
            differs = "is excluded because its limits differ from those of"
            if newest.log is not None or (reply.leader and reply.protocol):
                differs = "has different limits from"
            how = differences(newest.limits, reply.limits, f"at {newest.name}", f"at {reply.name}")
            found.append(f"{reply.name} {differs} {newest.name}: {how}")
    return tuple(found)


def known_servers(
    servers: Sequence[Server],
    current: NodeId | None,
    now: int,
    medium_of: Callable[[Address], str | None] = lambda address: None,
) -> tuple[KnownServer, ...]:
    """Convert the client's server table to `KnownServer` values, sorted by name."""
    found = [
        KnownServer(
            each.node,
            each.name,
            each.address and host_and_port(each.address),
            each.role,
            each.votes,
            each.lag,
            0 if each.leaderless_since is None else now - each.leaderless_since,
            each.role != UNREACHABLE,
            each.node == current,
            None if each.source_address is None else medium_of(each.source_address),
            each.suspect,
        )
        for each in servers
    ]
    return tuple(sorted(found, key=lambda each: (each.name, each.node)))


def _answered(
    reply: StatusReply, address: Address | None, commit: int, *, votes: bool, transport: str | None
) -> ServerStatus:
    return ServerStatus(
        reply.node,
        reply.name,
        address,
        reply.role,
        votes,
        reply.no_quorum_us,
        reply.applied,
        max(0, commit - reply.applied),
        reply.seq,
        reply.digest,
        reply.state_digest,
        None if reply.disk is None else reply.disk.free_bytes,
        reply.election,
        reply.multicast or None,
        reply.elections or None,
        reply.multicasts or None,
        transport=transport,
    )


def _silent(info: ServerInfo, role: str) -> ServerStatus:
    return ServerStatus(
        info.node,
        info.name,
        info.address,
        role or UNREACHABLE,
        info.votes,
        info.no_quorum_us,
        None,
        info.lag,
        None,
        None,
        None,
        answered=False,
    )


load_older_pickles(globals())
