"""The cluster as its servers describe it, put together into one picture."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import frozen

from distinv.client.availability import place
from distinv.client.servers import Server
from distinv.entry import NodeId
from distinv.model import datetime_of
from distinv.transport.api import Address
from distinv.wire.messages import KeyUser, ServerInfo, StatusReply
from distinv.wire.shared_limits import differences

UNREACHABLE = "unreachable"
SERVING = ("leader", "relay")
"""The roles that take commands."""
_JUST_NOW_S = 30
_NAMED_MAX = 12
_LOW_DISK_BYTES = (32 << 20, 1 << 30)
"""Space is low below a tenth of the disk, within these bounds. The alert rule has the same."""


@frozen
class KnownServer:
    """One server, as the servers' own list has it, or its announcement. Nobody was asked."""

    node: int
    name: str
    address: Address | None
    role: str
    """leader, follower, learner, candidate, blank, or unreachable; empty while nobody said."""
    votes: bool | None
    lag: int | None
    """Committed log entries that it is not known to hold; told with the list and every 5 s."""
    no_quorum_us: int
    """For how long it has known of no leader; 0 when it has one, or nobody said."""
    reachable: bool
    """The others reach it, as far as is known."""
    home: bool
    """It is the one this client talks to."""


@frozen
class ServerStatus:
    """One server. Of an unreachable one only what the others say is known; the rest is None."""

    node: int
    name: str
    address: Address | None
    role: str
    """leader, follower, learner, candidate, blank, unreachable; on a shared log relay, waiting."""
    votes: bool
    """It is in the last voter set that is known."""
    no_quorum_us: int | None
    """For how long it has known of no leader that a quorum stands behind; 0 when it has one."""
    index: int | None
    """The last log entry it has applied."""
    lag: int | None
    """Log entries that are committed and not applied there; of an unreachable one, those that it
    is not known to hold."""
    seq: int | None
    """The place of the last command applied there."""
    digest: str | None
    """Of the inventory at `seq`, see `Digest`; empty when it was not computed."""
    state_digest: str | None
    """Of everything replicated at `index`: equal on all servers at one index."""
    disk_free_bytes: int | None = None
    """Free space in its data directory; None if it does not say."""


@frozen
class KeyStatus:
    """A cluster key that some server opens with."""

    fingerprint: str
    """Eight hex digits, as `distinv keygen` tells them."""
    opened_by: tuple[str, ...]
    """The servers that have it."""
    sealed_by: tuple[str, ...]
    """Those that speak under it."""
    clients: tuple[str, ...]
    """Who used it last, or a credential that was made with it: by name; of those that have the key
    itself, their machines. Also who has not been heard for some time, which it says; among them
    servers that are in no list any more."""
    having: frozenset[int] = frozenset()
    """The ids of the servers that have it."""
    sealing: frozenset[int] = frozenset()
    """The ids of those that speak under it."""

    @property
    def clients_text(self) -> str:
        """The first of them, and how many more there are."""
        more = len(self.clients) - _NAMED_MAX
        return ", ".join(self.clients[:_NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


@frozen
class ClusterStatus:
    """Who leads, who follows, and how far each server has come."""

    name: str
    cluster_id: int
    leader: str | None
    """The leader's name; None while there is none. On a shared log: a server that serves."""
    term: int
    election: str
    seq: int
    """The highest of any server."""
    digest: str
    state_digest: str
    """Both of the server that has come furthest."""
    sessions: int
    servers: tuple[ServerStatus, ...]
    """By name."""
    time_ahead_us: int | None = None
    """How far the cluster's time, by which reservations expire, is ahead of the leader's clock;
    negative when it is behind. Some seconds are usual; None while no leader says it."""
    other_limits: tuple[str, ...] = ()
    """A line for each server that takes no part because it is configured otherwise."""
    put_back: tuple[str, ...] = ()
    """A line for each server whose disk had been put back to an earlier state."""
    keys: tuple[KeyStatus, ...] = ()
    """The cluster keys in use: several while they are changed, none without a key."""
    log: str | None = None
    """The shared log, in words. None: the servers keep the log themselves."""
    log_problems: tuple[str, ...] = ()
    """A line for each server that cannot use it just now."""
    log_warnings: tuple[str, ...] = ()
    """Settings with which its service may lose records."""
    low_disk: tuple[str, ...] = ()
    """A line for each server whose disk is nearly full."""
    forks: tuple[str, ...] = ()
    """A line for each server that hears others with this cluster's id but another history."""


def cluster_status(
    replies: Sequence[StatusReply], addresses: Mapping[int, Address | None]
) -> ClusterStatus:
    """One picture of at least one reply. Servers that others name and that are silent are in it.

    `addresses`: where the servers were heard from, which is better than what others say.
    """
    newest = max(replies, key=lambda reply: (reply.ballot, reply.role in SERVING, reply.commit))
    furthest = max(replies, key=lambda reply: reply.applied)
    commit = max(reply.commit for reply in replies)
    infos = {info.node: info for reply in (*replies, newest) for info in reply.servers}
    answered = {reply.node: reply for reply in replies}
    told = {node: info.address for node, info in infos.items()}
    voters = {info.node for info in newest.servers if info.votes}
    servers = [
        _answered(
            reply,
            addresses.get(reply.node) or told.get(reply.node),
            commit,
            votes=reply.node in voters,
        )
        for reply in replies
    ]
    servers += [_silent(info) for info in newest.servers if info.node not in answered]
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
        forks=tuple([_describe_forks(reply) for reply in replies if reply.forks]),
    )


def keys_in_use(replies: Sequence[StatusReply]) -> tuple[KeyStatus, ...]:
    """Which there are, those first that most servers seal with."""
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
                tuple([_shown(user) for key, user in users if key == each]),
                frozenset([reply.node for reply in having]),
                frozenset([reply.node for reply in sealing]),
            )
        )
    return tuple(sorted(keys, key=lambda key: (-len(key.sealed_by), key.fingerprint)))


def _key_users(replies: Sequence[StatusReply]) -> list[tuple[bytes, KeyUser]]:
    """Which keys each client uses: those that it spoke under just now, or else the last one.

    Servers have heard it at different times, and a name or a machine may stand for several. Of the
    servers only those that are in no list any more, as they have been away for long.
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
        if not keys or user.silent_s <= _JUST_NOW_S:
            keys.setdefault(fingerprint, user)
    return [each for keys in users.values() for each in keys.items()]


def _shown(user: KeyUser) -> str:
    who = user.name or f"somebody with the key itself at {user.host}"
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
        each.name if each.address is None else f"{each.name} at {place(each.address)}"
        for each in reply.forks
    )
    return (
        f"another cluster is also named {reply.cluster_name!r}: {reply.name} and {others} have "
        "one cluster id but different histories. One side uses a copy of the shared log"
    )


def put_back(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Which servers' disks had been put back to an earlier state, and when that was noticed."""
    return tuple(
        [
            f"the disk of {reply.name} had been put back to an earlier state "
            f"({datetime_of(reply.put_back_us).astimezone():%Y-%m-%d %H:%M}): what it held is set "
            "aside, and it has joined as a new server"
            for reply in replies
            if reply.put_back_us
        ]
    )


def low_disk(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Which servers will soon be unable to write."""
    least, most = _LOW_DISK_BYTES
    return tuple(
        [
            f"the disk of {reply.name} is nearly full: {size_text(disk.free_bytes)} of "
            f"{size_text(disk.total_bytes)} are free. Make room: a server stops when it is full"
            for reply in replies
            if (disk := reply.disk) is not None
            and disk.free_bytes < max(least, min(disk.total_bytes // 10, most))
        ]
    )


def size_text(size: int) -> str:
    """A number of bytes, for people."""
    return f"{size / 10**9:,.1f} GB" if size >= 10**9 else f"{size // 10**6} MB"


def other_limits(newest: StatusReply, replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Which servers have other shared limits than `newest`: by name and both values.

    Those of an earlier release tell neither their clock nor their limits.
    """
    if not newest.clock_us:
        return ()
    differs = "takes no part with" if newest.log is None else "has other limits than"
    return tuple(
        [
            f"{reply.name} {differs} {newest.name}: "
            + differences(newest.limits, reply.limits, f"at {newest.name}", f"at {reply.name}")
            for reply in replies
            if reply.clock_us and reply.limits != newest.limits
        ]
    )


def known_servers(
    servers: Sequence[Server], home: NodeId | None, now: int
) -> tuple[KnownServer, ...]:
    """A client's live list, by name."""
    found = [
        KnownServer(
            each.node,
            each.name,
            each.address,
            each.role,
            each.votes,
            each.lag,
            0 if each.alone_since is None else now - each.alone_since,
            each.role != UNREACHABLE,
            each.node == home,
        )
        for each in servers
    ]
    return tuple(sorted(found, key=lambda each: (each.name, each.node)))


def _answered(
    reply: StatusReply, address: Address | None, commit: int, *, votes: bool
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
    )


def _silent(info: ServerInfo) -> ServerStatus:
    return ServerStatus(
        info.node,
        info.name,
        info.address,
        UNREACHABLE,
        info.votes,
        info.no_quorum_us,
        None,
        info.lag,
        None,
        None,
        None,
    )
