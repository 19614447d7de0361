"""The announcer, which advertises this server and processes the beacons of other servers.

Beacons go to all listeners, and the server list goes to connected clients.
"""

from collections.abc import Callable

from msgspec.structs import replace

from distinv._util.hosts import format_address, without_zone
from distinv._util.throttle import Throttle
from distinv.server.admin.key_users import KeyUsers
from distinv.server.clients.handler import ClientHandler
from distinv.server.clients.histories import Histories
from distinv.server.context import Context
from distinv.server.peers.address_hints import AddressHints
from distinv.server.peers.copies import Copies
from distinv.server.peers.discovery_watch import DiscoveryWatch
from distinv.server.peers.dissolving import Dissolving
from distinv.server.peers.namesakes import Namesakes
from distinv.server.peers.server_list import ServerList
from distinv.server.peers.voter_watch import VoterWatch
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.events import Incoming, Notice
from distinv.wire.messages import Beacon, ServerInfo
from distinv.wire.shared_limits import encode_limits

_NAMESAKES_MAX = 8


class Announcer:
    """Sends this server's beacons and server list."""

    def __init__(
        self,
        context: Context,
        client_handler: ClientHandler,
        dissolving: Dissolving,
        mark: Callable[[], bytes],
        now: int,
    ) -> None:
        timing, limits = context.timing, context.limits
        self._context = context
        self._node = context.node
        self._endpoint = context.endpoint
        self._client_handler = client_handler
        self._restore_gate = client_handler.restore_gate
        self._settings = context.settings
        self._dissolving = dissolving
        self._targets = context.targets
        self._mark = mark
        self._timing = timing
        self._random = context.random
        self._log = context.log
        self.announce_at = now
        self.server_list = ServerList(context, client_handler, now)
        self.hints = AddressHints(context, self.server_list)
        self._discovery_watch = DiscoveryWatch(context, self.server_list)
        self._voter_watch = VoterWatch(context, self.server_list, now)
        self.copies = Copies(context, self.server_list)
        self.histories = Histories(context, client_handler)
        self.server_list.forked = self.histories.forked
        self.namesakes = Namesakes(context)
        self.server_list.seen_namesakes = self._seen_namesakes
        self.key_users = KeyUsers(client_handler, context.endpoint, self.server_list.name_of)
        self._alarms = Throttle(timing.alarm_us, limits.servers_max)
        """Rate limit for duplicate cluster name errors, by the other cluster's id."""
        self._warnings = Throttle(timing.alarm_us, limits.notices_max)
        """Rate limit for endpoint notices, by kind and address."""
        self._foreign_beacons = Throttle(timing.beacon_us, limits.servers_max)
        """Rate limit for the beacons sent to servers of other clusters."""
        self._introductions = Throttle(2 * timing.beacon_unjoined_us, limits.servers_max)
        """Rate limit for `_introduce`, by address. Two servers would otherwise reply forever."""

    # --- beacons ------------------------------------------------------------------------------

    def announce_by(self, time: int) -> None:
        """Schedule the next beacon for no later than `time`."""
        self.announce_at = min(self.announce_at, time)

    def on_deadline(self, now: int) -> None:
        """Send the periodic beacon if it is due, and do the upkeep that shares its timer."""
        self._restore_gate.on_deadline(now)
        self.histories.on_deadline(now)
        for incoming in self._restore_gate.take_due_discovers():
            self._send_beacon_to(incoming, now)
        if now < self.announce_at:
            return
        if not self._node.identified:
            # The id must not be announced before it is durable.
            self.announce_at = now + self._timing.link_ack_us
            return
        has_leader = self._node.leader is not None
        interval_us = self._timing.beacon_us if has_leader else self._timing.beacon_unjoined_us
        # The jitter of 25 % keeps the servers from sending at the same moment.
        self.announce_at = now + interval_us * 3 // 4 + self._random.randrange(interval_us // 2)
        body = encode(self._beacon(now))
        # Also send to the servers named in the log, so that they learn which of our addresses they
        # can reach.
        targets = [*self._targets(), *self._node.announced_addresses()]
        self._discovery_watch.on_announce(targets, now)
        targets += [each for each in self.hints.beacon_targets() if each not in targets]
        if self._settings.never_vote and self._node.leader is not None:
            # Only a beacon tells the leader that it must watch this server as a copy.
            leader_address = self._endpoint.address_of(self._node.leader)
            if leader_address is not None and leader_address not in targets:
                targets.append(leader_address)
        for target in targets:
            self._endpoint.send_to(target, body, now)
        self.hints.connect(now)
        self.key_users.update(now)
        self._client_handler.drop_idle_clients(now - self._timing.link_idle_us)
        self.server_list.refresh(now)
        self._voter_watch.review(now)

    def reply_to_discover(self, incoming: Incoming, cluster_name: str, now: int) -> None:
        """Answer a client that is looking for a cluster with our name.

        The cluster id need not match, because the client may still know the id of a cluster that
        ours has replaced.
        """
        if cluster_name != self._settings.cluster_name:
            return
        self._dissolving.on_discover(incoming, now)
        if not self._node.identified or incoming.peer == self._node.self_id:
            return  # The restore gate's broadcast also reaches its sender.
        if self._restore_gate.is_closed:
            self._restore_gate.delay_discover(incoming)
        else:
            self._send_beacon_to(incoming, now)

    def _send_beacon_to(self, incoming: Incoming, now: int) -> None:
        self._endpoint.send_to(incoming.address, encode(self._beacon(now)), now, incoming.seal)

    def _beacon(self, now: int, forked: int = 0) -> Beacon:
        """Describe this server. `forked` names any peer whose history conflicts with ours."""
        node = self._node
        leader = node.leader
        if node.bootstrap is not None or node.log.dissolved is not None:
            leader = None  # Nobody should join a cluster that does not exist yet, or any more.
        address = None
        if leader is not None and leader != node.self_id:
            address = self._endpoint.address_of(leader)
        return Beacon(
            self._settings.cluster_name,
            self._endpoint.cluster_id,
            self._settings.server_name,
            leader or 0,
            without_zone(address),
            node.leader_ballot,
            node.log.last_index,
            self._settings.expect,
            node.bootstrap.sees if node.bootstrap is not None else (),
            *self._endpoint.speaks,
            role=self.server_list.role(),
            commit=node.commit,
            no_quorum_us=self.server_list.leaderless.lasts_us(now),
            limits=encode_limits(node.limit_options.wanted),
            pending_limits=node.limit_options.pending,
            mark=self._mark(),
            forked=forked,
            has_data=self._has_data(),
            awaits_init=node.bootstrap is not None and node.bootstrap.awaits_init,
        )

    def _has_data(self) -> bool:
        if self._node.log_status() is None:
            return self._node.has_client_data
        return self._context.machine.has_client_data  # A relay always calls itself used.

    # --- other servers ------------------------------------------------------------------------

    def on_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> bool:
        """Handle a beacon. Return True if its sender is in this cluster or is uninitialized."""
        endpoint = self._endpoint
        own_id = endpoint.cluster_id
        if beacon.cluster_name != self._settings.cluster_name:
            return False
        # A broadcast also reaches its sender. `duplicate_identity.py` deals with another process
        # that uses this id.
        if incoming.peer == self._node.self_id:
            return False
        # If the sender's cluster has been dissolved, the sender is notified, and is not a peer.
        if self._dissolving.on_beacon(incoming, beacon, now):
            return False
        if own_id and beacon.cluster_id:  # Both servers belong to a cluster.
            if beacon.cluster_id != own_id:
                self._restore_gate.on_foreign_beacon(incoming, beacon, now)
                self.namesakes.on_beacon(incoming, beacon, now)
                self._alarm(incoming, beacon, now)
                return False
            self.histories.on_beacon(incoming, beacon, now, self._notify_foreign_server)
        self._discovery_watch.on_beacon()
        if not endpoint.connected(incoming.peer):
            endpoint.connect(incoming.peer, incoming.address, now, incoming.seal)
        if self.server_list.on_beacon(incoming.peer, beacon, now):
            where = format_address(incoming.address)
            self._log(f"discovered server {beacon.server_name} at {where}", "debug")
        self._help_discovery(incoming, beacon, now, is_initialized=own_id != 0)
        return True

    def _help_discovery(
        self, incoming: Incoming, beacon: Beacon, now: int, *, is_initialized: bool
    ) -> None:
        """Send a beacon at once if the peer or this server is looking for a cluster or a leader."""
        node = self._node
        peer_lacks_cluster = beacon.cluster_id == 0
        peer_lacks_leader = beacon.leader == 0
        if peer_lacks_cluster or (peer_lacks_leader and node.serving):
            if is_initialized:
                # This reply ends the peer's search, so it needs no rate limit.
                self._send_beacon_to(incoming, now)
            else:
                self._introduce(incoming.address, incoming, now)
        elif peer_lacks_leader and node.leader is not None:
            self._introduce(incoming.address, incoming, now)  # The beacon names our leader.
        elif node.leader is None and beacon.leader_address is not None:
            self._introduce(beacon.leader_address, incoming, now)  # Approach the peer's leader.

    def _introduce(self, address: Address, cause: Incoming, now: int) -> None:
        """Send a beacon to a peer or a leader that this server's address list may lack."""
        if self._node.identified and self._introductions.allows(address, now):
            self._endpoint.send_to(address, encode(self._beacon(now)), now, cause.seal)

    def _notify_foreign_server(self, incoming: Incoming, now: int) -> None:
        """Send a beacon to a server with a conflicting history, so that it also detects the
        conflict.
        """
        if self._foreign_beacons.allows(incoming.peer, now):
            body = encode(self._beacon(now, forked=incoming.peer))
            self._endpoint.send_to(incoming.address, body, now, incoming.seal)

    def _seen_namesakes(self) -> tuple[ServerInfo, ...]:
        """Return the serving namesakes, including those that use a copy of the shared log.

        A newly restored cluster instead reports every server that keeps it closed.
        """
        if servers_to_stop := self._restore_gate.servers_to_stop():
            return servers_to_stop[:_NAMESAKES_MAX]
        copies = [replace(each, index=0) for each in self.histories.forks() if each.role == "relay"]
        copies.sort(key=lambda server: server.node)
        return (*self.namesakes.serving(), *copies)[:_NAMESAKES_MAX]

    def _alarm(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        """Log a duplicate cluster name once a minute, and notify the other cluster."""
        self._notify_foreign_server(incoming, now)
        # The sender may be a follower, so also notify its leader, which tells all its servers.
        # Both clusters must have data, so that this beacon cannot make either of them dissolve.
        if beacon.leader_address is not None and beacon.has_data and self._node.has_client_data:
            self._introduce(beacon.leader_address, incoming, now)
        if not self._alarms.allows(beacon.cluster_id, now):
            return
        self._log(
            f"another cluster is also named {beacon.cluster_name!r}: server {beacon.server_name} "
            f"at {format_address(incoming.address)} belongs to cluster "
            f"{beacon.cluster_id:016x}, and this server to {self._endpoint.cluster_id:016x}. The "
            "clusters will not be merged; rename or stop one of them",
            "error",
        )

    def on_notice(self, notice: Notice, now: int) -> None:
        """Log that a peer uses a different key or version. The message is rate-limited."""
        source: object = notice.address
        if self._endpoint.is_reliable(notice.address):
            source = notice.address[0], notice.detail  # Each connection has another port.
        if not self._warnings.allows((notice.kind, source), now):
            return
        # Another cluster on the same network is harmless unless it has the same name.
        level = "debug" if notice.kind == "foreign_cluster" else "warning"
        self._log(f"{format_address(notice.address)}: {notice.detail or notice.kind}", level)
