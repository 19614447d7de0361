"""A client's knowledge of the servers: their addresses, their liveness, and the leader."""

from typing import Self

from attrs import define, field

from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.transport.api import Address
from distinv.wire.messages import ServerInfo

WILDCARDS = ("", "0.0.0.0", "::")
"""Wildcard hosts, which a server can bind to but a client cannot connect to."""


class Dialed(tuple[str, int]):
    """An address as reached through one particular TCP connection.

    It equals only itself, because two connections to a load balancer can lead to different servers.
    """

    opened_at: int
    has_answered = False

    def __new__(cls, address: Address, now: int) -> Self:
        made = super().__new__(cls, address)
        made.opened_at = now
        return made

    __hash__ = object.__hash__

    def __eq__(self, other: object) -> bool:
        return self is other

    def __ne__(self, other: object) -> bool:
        return self is not other


def host_and_port(address: Address) -> Address:
    """Return a plain address, even if `address` is a `Dialed`."""
    return address[0], address[1]


@define(eq=False)
class Server:
    """The client's knowledge of one server."""

    node: NodeId
    name: str = ""
    source_address: Address | None = None
    """Source address of the server's own datagrams. It is preferred to a reported address."""
    reported_address: Address | None = None
    seek_after: int = 0
    """Earliest time at which another discovery request may be sent to `reported_address`."""
    heard_at: int | None = None
    """Time when the server was last known to be alive."""
    linked_at: int | None = field(default=None, kw_only=True)
    """Time at which the server last completed a handshake, or moved."""
    beacon_at: int = 0
    """Time of the last beacon from `source_address`, or of the last attempt to move the link."""
    explored_at: int | None = None
    """Time when the client last failed to find the server behind the named addresses."""
    follows: int | None = None
    """Id of the server's leader, 0 if it has none, or None if this is unknown."""
    suspect: bool = field(default=False, kw_only=True)
    awaits_init: bool = field(default=False, kw_only=True)
    """Whether the server is empty, and founds no cluster without `distinv init`."""
    role: str = ""
    """Role as reported by the servers, such as leader, follower, learner or unreachable."""
    votes: bool | None = None
    lag: int | None = None
    leaderless_since: int | None = None
    """Time at which the server lost its leader, on the client's clock.

    None if the server has a leader, or if the time is unknown.
    """
    round_trip_us: int = 0
    """Round-trip time without load, or 0. `Nearest` and `WitnessChoice` measure it."""
    rank: float = 0.0
    """Used by `Nearest`."""

    @property
    def address(self) -> Address | None:
        return self.source_address or self.reported_address

    @property
    def is_hidden(self) -> bool:
        """Whether the client has looked for a way to the server, and has found none."""
        return self.source_address is None and self.explored_at is not None

    def seen_since(self, time: int) -> bool:
        return self.heard_at is not None and self.heard_at >= time

    def linked_since(self, time: int) -> bool:
        return self.linked_at is not None and self.linked_at >= time

    def set_time_without_leader(self, no_quorum_us: int, now: int) -> None:
        """Record a report of how long the server has had no leader (0 if it has one)."""
        self.leaderless_since = now - no_quorum_us if no_quorum_us else None


class ServerTable:
    """A bounded table of known servers and the leader hint, from beacons and server lists."""

    def __init__(self, servers_max: int) -> None:
        self._servers_max = servers_max
        self.clear()

    def clear(self) -> None:
        self._servers: dict[NodeId, Server] = {}
        self.leader: NodeId | None = None
        """The most recently reported leader, which may have failed since."""
        self.ballot: Ballot = NO_BALLOT
        self.namesakes: tuple[ServerInfo, ...] = ()
        """The other serving clusters of this name, as the current server reports them."""
        self._commit = 0
        """Highest commit index that any server has reported."""

    def __len__(self) -> int:
        return len(self._servers)

    def get(self, node: NodeId) -> Server | None:
        return self._servers.get(node)

    def all(self) -> list[Server]:
        """Return all servers, in order of discovery."""
        return list(self._servers.values())

    def at(self, address: Address) -> list[Server]:
        wanted = host_and_port(address)
        return [
            server
            for server in self._servers.values()
            if server.address is not None and host_and_port(server.address) == wanted
        ]

    def add_seen(self, node: NodeId, address: Address, name: str, now: int) -> Server:
        """Record the address from which a server has sent a datagram."""
        server = self._enter(node)
        server.source_address = address
        server.name = name or server.name
        return server

    def remove(self, node: NodeId) -> None:
        self._servers.pop(node, None)
        if self.leader == node:
            self.leader = None

    def update_lag(self, server: Server, commit: int) -> None:
        """Update a server's lag from the commit index that it reports."""
        self._commit = max(self._commit, commit)
        server.lag = self._commit - commit

    def add_reported(self, node: NodeId, address: Address | None, name: str = "") -> Server:
        """Record an address that another server reports for `node`."""
        server = self._enter(node)
        if address is not None and address[0] not in WILDCARDS and 0 < address[1] < 65536:
            server.reported_address = address
        server.name = name or server.name
        return server

    def replace(
        self, infos: tuple[ServerInfo, ...], keep: tuple[NodeId | None, ...], now: int
    ) -> None:
        """Replace the known servers with the list that the cluster sent. Servers in `keep` are
        never removed.
        """
        if not infos:
            return  # An empty list says nothing about the servers.
        named = {info.node for info in infos}
        gone = [node for node in self._servers if node not in named and node not in keep]
        for node in gone:
            del self._servers[node]
        for info in infos[: self._servers_max]:
            server = self.add_reported(NodeId(info.node), info.address, info.name)
            if server.role == "unreachable" and info.role != "unreachable":
                server.explored_at = None  # The server is back, so look for it again at once.
            server.role = info.role
            server.votes = info.votes
            server.lag = info.lag
            server.suspect = info.suspect
            if info.no_quorum_us is not None:
                server.set_time_without_leader(info.no_quorum_us, now)

    def _enter(self, node: NodeId) -> Server:
        server = self._servers.get(node)
        if server is None:
            if len(self._servers) >= self._servers_max:
                self._evict()
            server = self._servers[node] = Server(node)
        return server

    def _evict(self) -> None:
        """Forget the server, other than the leader, that has been silent the longest."""
        candidates = [node for node in self._servers if node != self.leader]
        if candidates:
            del self._servers[min(candidates, key=lambda node: self._servers[node].heard_at or 0)]

    def learn_leader(self, leader: NodeId, ballot: Ballot | None) -> bool:
        """Record which server is reported to be the leader, and return whether anything changed.

        A report with an outdated ballot is ignored. A report without a ballot is always accepted.
        """
        if ballot is None:
            changed = leader != self.leader
        elif ballot < self.ballot:
            return False
        else:
            changed = leader != self.leader or ballot > self.ballot
            self.ballot = ballot
        self.leader = leader
        return changed

    def best_alive(self, since: int, avoid: NodeId | None) -> Server | None:
        """Return the best server seen since `since`, or None.

        The leader is the best choice, followed by any server that has a leader. The server `avoid`
        is the last resort.
        """
        alive = [server for server in self._servers.values() if server.seen_since(since)]
        return max(alive, key=lambda server: self._merit(server, avoid), default=None)

    def _merit(self, server: Server, avoid: NodeId | None) -> tuple[bool, bool, bool]:
        return (server.node != avoid, server.node == self.leader, server.follows != 0)
