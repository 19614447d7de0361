"""Server discovery for a client: which servers belong to its cluster, and how to reach them.

The finder keeps the table of servers, and sends the searches and pings. `router.py` chooses the
current server from that table. Where a method takes `is_connected`, the flag says whether there is
a current server. `is_urgent` is true if there is none, or if that server has no leader.
"""

from collections.abc import Callable
from typing import NamedTuple

from distinv.client.availability import ConnectionProblems
from distinv.client.context import Context
from distinv.client.retries import Backoff
from distinv.client.routing.dialer import Dialer
from distinv.client.routing.servers import Server, ServerTable, host_and_port
from distinv.entry import NodeId
from distinv.wire.codec import encode
from distinv.wire.events import Incoming
from distinv.wire.messages import Beacon, ClusterDissolved, Discover, Ping, ServerInfo
from distinv.wire.passing_over import PassingOver

_SILENT_BEACONS = 3
"""Number of beacon intervals after which a namesake counts as stopped."""


class _Namesake(NamedTuple):
    server: ServerInfo
    heard_at: int


class Finder:
    """Searches for servers, and admits only those of the client's own cluster and history."""

    def __init__(
        self, context: Context, *, is_bound: Callable[[], bool], on_forgotten: Callable[[], None]
    ) -> None:
        """Create the finder.

        `is_bound` returns whether the client has a session or has seen data. `on_forgotten` is
        called after the finder has discarded the cluster's servers, to look for another cluster.
        """
        self.table = ServerTable(context.limits.servers_max)
        self._context = context
        self._endpoint = endpoint = context.endpoint
        self._timing = timing = context.timing
        self._is_bound = is_bound
        self._on_forgotten = on_forgotten
        self._seek = encode(Discover(context.cluster_name))
        self.dialer = Dialer(context, self.table, self._seek)
        self.problems = ConnectionProblems(context.cluster_name, has_key=bool(endpoint.key_prints))
        self.passing_over = PassingOver(timing)
        self.lost_at = 0
        """Time when the current server was lost. Only servers seen since then count as alive."""
        self.seen_at = 0
        """Time of the last message from a server of this client's cluster."""
        self.forked: dict[NodeId, int] = {}
        """Servers that are missing changes that this client has seen. Each value is the time of
        detection.
        """
        self._duplicate_clusters: dict[int, int] = {}
        """Ids of other clusters with the same name, with the time at which each was first seen."""
        self._namesakes: dict[int, _Namesake] = {}
        """Those of the other clusters that had a leader and data, by id."""
        self._search_backoff = Backoff(context.random, timing.client_ping_us, timing.beacon_us)
        self.search_at = 0
        self._searched_at: int | None = None
        self._pings = 0

    # --- The client's own cluster -------------------------------------------------------------

    def admits(self, incoming: Incoming, beacon: Beacon, now: int, *, is_connected: bool) -> bool:
        """Return whether a beacon comes from this client's cluster.

        The client stays with the first cluster that it finds, because its session and data would be
        invalid in any other. As an exception, a client with no session and no data may switch to
        the beacon's cluster when its own servers are all unreachable.
        """
        if beacon.cluster_name != self._context.cluster_name:
            return False
        endpoint = self._endpoint
        if beacon.cluster_id and endpoint.cluster_id == 0:
            endpoint.cluster_id = beacon.cluster_id
            self.lost_at = now
        if not incoming.foreign and beacon.cluster_id in (0, endpoint.cluster_id):
            return incoming.peer not in self.forked
        if self.dialer.is_stray(incoming.address):
            return False
        self._note_other_cluster(incoming, beacon, now, is_connected=is_connected)
        if is_connected or self._is_bound() or not self._all_servers_silent(now):
            return False
        self.turn_to(beacon.cluster_id, now)
        return True

    def turn_to(self, cluster_id: int, now: int) -> None:
        """Choose another cluster. Call this only while there is no current server."""
        self._endpoint.cluster_id = cluster_id
        self._forget_cluster(now)

    def is_of_namesake(self, incoming: Incoming, beacon: Beacon) -> bool:
        if beacon.cluster_name != self._context.cluster_name:
            return False
        is_other = beacon.cluster_id not in (0, self._endpoint.cluster_id)
        return is_other and not self.dialer.is_stray(incoming.address)

    def serving_namesakes(self, now: int) -> list[ServerInfo]:
        """Return one server of each other cluster of this name that has a leader and data."""
        since = now - _SILENT_BEACONS * self._timing.beacon_us
        return [
            namesake.server
            for cluster_id, namesake in self._namesakes.items()
            if cluster_id != self._endpoint.cluster_id and namesake.heard_at > since
        ]

    def _note_other_cluster(
        self, incoming: Incoming, beacon: Beacon, now: int, *, is_connected: bool
    ) -> None:
        """Record a cluster with the same name and another id, so that errors can mention it."""
        self.problems.foreign(incoming.address, beacon.cluster_id)
        if len(self._duplicate_clusters) < self._context.limits.servers_max:
            self._duplicate_clusters.setdefault(beacon.cluster_id, now)
        if beacon.leader and beacon.has_data and beacon.cluster_id in self._duplicate_clusters:
            address = host_and_port(incoming.address)
            server = ServerInfo(incoming.peer, beacon.server_name, address, "", 0, False)
            self._namesakes[beacon.cluster_id] = _Namesake(server, now)
        if is_connected or not self._is_bound():
            return
        # A cluster that ran at the same time as the client's own cannot be a restore of it.
        first_seen_at = self._duplicate_clusters.get(beacon.cluster_id, now)
        if first_seen_at >= self.seen_at:
            self.problems.on_new_cluster(incoming.address)

    def record(self, incoming: Incoming, beacon: Beacon, now: int, *, is_connected: bool) -> Server:
        """Enter the sender of an admitted beacon in the table, and open a link to it."""
        address = incoming.address
        if self.dialer.is_active:
            address = self.dialer.on_beacon(incoming.peer, address, now)
        server = self.table.add_seen(incoming.peer, address, beacon.server_name, now)
        if address == incoming.address:
            server.beacon_at = now
        server.follows = beacon.leader
        server.awaits_init = beacon.awaits_init
        server.role = beacon.role or server.role
        server.set_time_without_leader(beacon.no_quorum_us, now)
        self.table.update_lag(server, beacon.commit)
        is_linked = self._endpoint.connected(incoming.peer)
        if is_linked and not is_connected and self._has_moved(server, now):
            self._endpoint.forget(incoming.peer)
        if not self._endpoint.connected(incoming.peer):
            self._endpoint.connect(incoming.peer, address, now)
        return server

    def _has_moved(self, server: Server, now: int) -> bool:
        """Return whether a server seems to have moved: its old address is silent, and its beacons
        come from a new address.
        """
        if now - self.lost_at < self._timing.client_ping_us:
            return False
        linked_at = self._endpoint.address_of(server.node)
        return linked_at != server.source_address and not server.seen_since(self.lost_at)

    def on_dissolved(self, message: ClusterDissolved, now: int) -> None:
        """Leave a dissolved cluster. Call this only while there is no current server.

        Nothing is lost, because only a cluster without client data can dissolve.
        """
        named = message.cluster_name == self._context.cluster_name
        if not named or message.cluster_id != self._endpoint.cluster_id:
            return
        if message.cluster_id:
            self.problems.other_history = None
            self._endpoint.cluster_id = 0
            self._forget_cluster(now)

    def _all_servers_silent(self, now: int) -> bool:
        """Return whether the client's own servers have been silent long enough to give them up."""
        since = now - self._timing.suspect_ceiling_us
        if self.lost_at > since:
            return False
        return not any(server.seen_since(since) for server in self.table.all())

    def _forget_cluster(self, now: int) -> None:
        for server in self.table.all():
            self._endpoint.forget(server.node)
        self.table.clear()
        self.passing_over.reset()
        self.lost_at = now
        self._on_forgotten()

    def exclude(self, server: Server, now: int) -> None:
        """Ignore a server for a while, because it lacks changes that this client has seen."""
        self.problems.on_missing_changes(server.address)
        if len(self.forked) >= self._context.limits.servers_max:
            del self.forked[next(iter(self.forked))]
        self.forked[server.node] = now

    # --- Searches and pings -------------------------------------------------------------------

    def hurry(self) -> None:
        """Bring the next search forward to one ping interval after the last search."""
        if self._searched_at is not None:
            self.search_at = min(self.search_at, self._searched_at + self._timing.client_ping_us)

    def search_soon(self, now: int) -> None:
        """Search at once, but no sooner than half a ping interval after the last search."""
        self._search_backoff.failures = 0
        self.search_at = now
        if self._searched_at is not None:
            self.search_at = max(now, self._searched_at + self._timing.client_ping_us // 2)

    def slow_down(self, now: int) -> None:
        """Search for servers less often, because the current server is working."""
        self._search_backoff.failures = 0
        quiet = self._timing.link_idle_us
        self.search_at = now + quiet + self._context.random.randrange(quiet)

    def back_off(self, now: int, *, has_calls: bool) -> None:
        """Schedule the next search, after one that began without a usable server."""
        pause = self._search_backoff.interval_us()
        if has_calls:
            pause = min(pause, self._timing.client_backoff_ceiling_us)
        self.search_at = now + pause

    def search(self, now: int, *, is_urgent: bool) -> None:
        """Ask for a beacon at each address where a server may be."""
        targets = self._context.targets()[: 4 * self._context.limits.servers_max]
        for address in targets:
            self._endpoint.send_to(address, self._seek, now)
        if self.dialer.is_active:
            self.dialer.on_search(self._context.connectable(targets), now, is_urgent=is_urgent)
        self._searched_at = now
        if is_urgent:
            # Retry the servers that had a different history. Their data may have been restored in
            # the meantime.
            since = now - self._timing.beacon_us
            self.forked = {node: time for node, time in self.forked.items() if time > since}

    def ping(self, node: NodeId, now: int, *, is_urgent: bool) -> int | None:
        """Ping a server. If the server is reported to have moved, also try its new address.

        Return the ping's number, or None if there is no link to the server yet.
        """
        server = self.table.get(node)
        if server is not None:
            if self.dialer.is_active:
                self.dialer.on_ping(server, now, is_urgent=is_urgent)
            self._try_reported_address(server, now, is_linked=self._endpoint.connected(node))
        return self.ping_known_address(node, now)

    def ping_known_address(self, node: NodeId, now: int) -> int | None:
        """Like `ping`, but look for no other way to the server, even if it stays silent."""
        endpoint = self._endpoint
        server = self.table.get(node)
        if endpoint.connected(node):
            self._pings += 1
            endpoint.send_now(node, encode(Ping(self._pings)), now)
            return self._pings
        # A handshake serves as the ping. On TCP, it must wait for a beacon; see `dialer`.
        if server is not None and server.address and not self.dialer.is_tcp(server.address):
            endpoint.connect(node, server.address, now)
        return None

    def _try_reported_address(self, server: Server, now: int, *, is_linked: bool) -> None:
        """Ask for a beacon where the others see a server, if the ping goes somewhere else."""
        reported = server.reported_address
        if reported is None:
            return
        pinged = self._endpoint.address_of(server.node) if is_linked else server.address
        if reported != pinged and now >= server.seek_after:
            server.seek_after = now + self._timing.client_ping_us // 2
            self._endpoint.send_to(reported, self._seek, now)
