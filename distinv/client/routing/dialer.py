"""The client's decisions about TCP connections, as a state machine without I/O.

A client opens a connection of its own in two cases:

- An address does not answer. The client then falls back from UDP, or bypasses a connection that
  hangs. It returns to UDP as soon as the server answers there.
- A server that the client needs has no working address. A named address may belong to a load
  balancer, so the client *explores*: it connects there repeatedly, until it reaches that server.

The endpoint sees each connection as a separate address, so links survive a change of connection.
The first datagram on a connection is always `Discover`. A handshake must wait for the beacon,
because a handshake that reaches the wrong server resets the client's link with that server.
"""

from collections.abc import Sequence
from ipaddress import ip_address
from typing import NamedTuple

from distinv._util.hosts import format_address
from distinv.client.context import Context
from distinv.client.routing.servers import Dialed, Server, ServerTable, host_and_port
from distinv.entry import NodeId
from distinv.transport.api import Address

_ROUNDS_MAX = 6
"""Rounds of an exploration. Each opens one connection per server, and at least three.

A balancer that chooses at random hides a server for all rounds with a probability below 0.3%.
"""
_ROUNDS_WITHOUT_BALANCER = 3
"""Rounds after which an address that always leads to the same server is given up."""
_CONNECTIONS_MAX = 64
"""Maximum number of connections, in addition to one for each known server."""
_LISTED_MAX = 5


class _Redial(NamedTuple):
    """The backoff for connections to one address."""

    not_before: int
    pause_us: int
    """The interval that led to `not_before`."""


class Dialer:
    """Chooses the connections to open and close, and the address at which to use each server.

    `medium` is the medium of the client's transport. The dialer is inactive unless that is "tcp" or
    `falls_back` is true.
    """

    def __init__(self, context: Context, table: ServerTable, discover: bytes) -> None:
        self.is_active = context.falls_back or context.medium == "tcp"
        self.closed: list[Dialed] = []
        """Connections that the driver should close."""
        self.due_at: int | None = None
        """Time at which to call `on_deadline`."""
        self._medium = context.medium
        self._discovery_problem = context.discovery_problem
        self._falls_back = context.falls_back
        self._endpoint = context.endpoint
        self._timing = context.timing
        self._delay_us = context.timing.client_silence_us // 2
        self._discover = discover
        self._table = table
        self._named: Sequence[Address] = ()
        """The addresses that the user or the discovery plugin has given."""
        self.has_dialed = False
        self._open: dict[Dialed, int] = {}
        """Time at which to close each connection, unless it is in use by then."""
        self._silent_addresses: dict[Address, int] = {}
        """Time of the first unanswered request to each address."""
        self._silent_servers: dict[NodeId, int] = {}
        """Times of the first unanswered request, as in `_silent_addresses`."""
        self._retry_udp_at: dict[Address, int] = {}
        self._backoff: dict[Address, _Redial] = {}
        self._entrances: dict[Address, NodeId | None] = {}
        """Named addresses that answer on TCP, with their server, or None if there were several."""
        self._wanted: dict[NodeId, None] = {}
        """Servers that the current exploration looks for."""
        self._round: dict[Dialed, None] = {}
        """Unanswered connections of the current round."""
        self._rounds = 0
        self._round_ends_at = 0
        self._busy_until = 0
        self._is_urgent = False
        self._setup_us = 0
        """Time that the latest new connection took to answer, which is long on a far path."""

    # --- State --------------------------------------------------------------------------------

    def medium_of(self, address: Address | None) -> str | None:
        """Return the medium by which the client sends to an address."""
        return "tcp" if type(address) is Dialed else self._medium

    def is_tcp(self, address: Address | None) -> bool:
        return address is not None and self.medium_of(address) == "tcp"

    @property
    def uses_tcp(self) -> bool:
        """Whether the client reaches any server over TCP."""
        return any(self.is_tcp(server.source_address) for server in self._table.all())

    @property
    def _has_balancer(self) -> bool:
        """Whether a named address has led to more than one server."""
        return None in self._entrances.values()

    @property
    def _patience_us(self) -> int:
        """Time to wait for an answer on a connection."""
        return self._timing.client_silence_us + self._setup_us

    def is_busy(self, now: int) -> bool:
        """Return whether more servers may be about to become reachable."""
        return bool(self._wanted) or now < self._busy_until

    def is_stray(self, address: Address) -> bool:
        """Return whether `address` may be a server's loopback address beyond a tunnel.

        On this machine, such an address can belong to an unrelated process.
        """
        if not self._entrances or host_and_port(address) in self._named:
            return False
        try:
            return ip_address(address[0]).is_loopback
        except ValueError:
            return False

    def describe_attempts(self) -> str:
        """Return sentences that say where the client has looked for servers, or an empty string."""
        text = self._describe_addresses()
        if problem := self._discovery_problem():
            text += f" {problem}"
        return text

    def _describe_addresses(self) -> str:
        """Return a sentence that lists the named addresses and the media, or an empty string."""
        if not (self.is_active and self._named):
            return ""
        places = ", ".join(map(format_address, self._named[:_LISTED_MAX]))
        if len(self._named) > _LISTED_MAX:
            places += f" and {len(self._named) - _LISTED_MAX} more"
        if not self._falls_back:
            media = "TCP"
        elif self.has_dialed:
            media = "UDP and TCP"
        else:
            media = "UDP"
        return f" Tried {places} over {media}."

    # --- Requests that the router has sent ----------------------------------------------------

    def on_search(self, targets: Sequence[Address], now: int, *, is_urgent: bool) -> None:
        """Record a `Discover` to each target. `is_urgent` means that no server is usable."""
        self._named = targets
        self._forget_outdated(now)
        sources = [server.source_address for server in self._table.all()]
        connections = [source for source in sources if type(source) is Dialed]
        connected = dict.fromkeys(map(host_and_port, connections))
        for address in targets:
            # An address with a working connection need not answer this search.
            if is_urgent or address not in connected:
                self._silent_addresses.setdefault(address, now)
        if is_urgent:  # The search itself does not use the dialer's connections.
            for connection in connections:
                self._seek(connection, now)
        if self._falls_back:
            for address in connected:
                if address not in targets:
                    self._seek(address, now)  # UDP may work again.
        self._wake_by(now + self._delay_us)

    def _forget_outdated(self, now: int) -> None:
        """Drop the entrances that are no longer named, and the backoffs that have gone unused."""
        self._entrances = {
            address: node for address, node in self._entrances.items() if address in self._named
        }
        self._backoff = {
            address: redial
            for address, redial in self._backoff.items()
            if now < redial.not_before + redial.pause_us
        }

    def on_ping(self, server: Server, now: int, *, is_urgent: bool) -> None:
        """Record that the client needs an answer from `server`."""
        self._is_urgent = is_urgent
        if self.is_tcp(server.address) and not self._endpoint.connected(server.node):
            assert server.address is not None
            self._seek(server.address, now)  # On TCP, a handshake must wait for a beacon.
        if server.source_address is None and self._entrances:
            # The client is on TCP and has never heard from this server, so waiting is pointless.
            self._reach(server, now)
        else:
            self._silent_servers.setdefault(server.node, now)
            self._wake_by(now + self._delay_us)

    def on_poll(self) -> None:
        """Allow an immediate exploration, because a poll needs every server."""
        if self._has_balancer:
            for server in self._table.all():
                server.explored_at = None

    # --- Answers ------------------------------------------------------------------------------

    def on_beacon(self, node: NodeId, address: Address, now: int) -> Address:
        """Handle a beacon, and return the address at which to use its sender for now."""
        if type(address) is Dialed and not address.has_answered:
            address.has_answered = True
            self._setup_us = min(now - address.opened_at, self._timing.client_read_us)
        self._note_answer(node, address, now)
        server = self._table.get(node)
        if server is None or server.source_address is None:
            return address
        known = server.source_address
        if known == address:
            return address
        if self.is_tcp(address) and not self._seems_lost(server, address, now):
            return known  # Do not leave an address that works for a connection.
        involves_tcp = self.is_tcp(address) or self.is_tcp(known)
        if involves_tcp and self._endpoint.connected(node):
            # The link moves once the server has answered at the new address.
            self._endpoint.connect(node, address, now)
            server.beacon_at = now
            return known
        return address

    def on_located(self, server: Server, address: Address, now: int) -> None:
        """Record a completed handshake, or a link that has moved to another address."""
        self._note_answer(server.node, address, now)
        server.explored_at = None
        self._wanted.pop(server.node, None)
        if self._falls_back and type(address) is Dialed:
            # Perhaps UDP works, and only a few datagrams were lost.
            retry_at = now + self._timing.client_answer_us
            self._retry_udp_at[host_and_port(address)] = retry_at
            self._wake_by(retry_at)

    def _note_answer(self, node: NodeId, address: Address, now: int) -> None:
        """Record that `node` has answered at an address, which is therefore no longer silent."""
        place = host_and_port(address)
        self._silent_addresses.pop(place, None)
        self._backoff.pop(place, None)
        if self.is_tcp(address):
            self._note_tcp_answer(node, address, now)
            return
        # UDP works, so the connections to this address are no longer needed.
        self._entrances.pop(place, None)
        for connection in [*self._open]:
            if host_and_port(connection) == place:
                self._close_if_unused(connection, now)

    def _note_tcp_answer(self, node: NodeId, address: Address, now: int) -> None:
        """Learn where a named address leads, and end a round whose connections have answered."""
        self._busy_until = now + self._patience_us
        place = host_and_port(address)
        if place in self._named:
            earlier = self._entrances.setdefault(place, node)
            if earlier != node:
                self._entrances[place] = None  # The address belongs to a load balancer.
        if type(address) is not Dialed:
            return
        self._check_at(address, now + self._patience_us)
        if address in self._round:
            del self._round[address]
            if not self._round:
                self._round_ends_at = now
                self._wake_by(now)

    def _seems_lost(self, server: Server, address: Address, now: int) -> bool:
        """Return whether a server has been silent at its old address since before the client
        connected to `address`.
        """
        since = now - self._timing.client_ping_us
        if type(address) is Dialed:
            since = min(since, address.opened_at)
        if server.seen_since(since):
            return False
        if not self.is_tcp(server.source_address):
            since -= self._timing.client_silence_us  # It may have answered at another address.
        return server.beacon_at < since - self._setup_us

    # --- Timers -------------------------------------------------------------------------------

    def on_deadline(self, now: int) -> None:
        """Run every timer that is due. `_has_come` schedules the others again."""
        self.due_at = None
        self._redial_silent_addresses(now)
        self._reach_silent_servers(now)
        for address, retry_at in [*self._retry_udp_at.items()]:
            if self._has_come(retry_at, now):
                del self._retry_udp_at[address]
                self._seek(address, now)
        if self._wanted and self._has_come(self._round_ends_at, now):
            self._next_round(now)
        for connection, close_at in [*self._open.items()]:
            if self._has_come(close_at, now):
                self._close_if_unused(connection, now)

    def _redial_silent_addresses(self, now: int) -> None:
        """Connect to each address that has not answered a search in time."""
        for address, since in [*self._silent_addresses.items()]:
            if self._has_come(since + self._delay_us, now):
                del self._silent_addresses[address]
                self._redial(address, now)

    def _reach_silent_servers(self, now: int) -> None:
        """Look for another way to each server that has not answered a ping in time."""
        for node, since in [*self._silent_servers.items()]:
            server = self._table.get(node)
            if server is None or server.seen_since(since) or server.beacon_at >= since:
                del self._silent_servers[node]  # The server is gone, or has answered.
            elif self._has_come(since + self._delay_us, now):
                del self._silent_servers[node]
                self._reach(server, now)

    def _has_come(self, time: int, now: int) -> bool:
        """Return whether `time` has come. If not, schedule a deadline for it."""
        if now < time:
            self._wake_by(time)
        return now >= time

    def _wake_by(self, time: int) -> None:
        if self.due_at is None or time < self.due_at:
            self.due_at = time

    # --- Connections --------------------------------------------------------------------------

    def _reach(self, server: Server, now: int) -> None:
        """Try every way to a server that does not answer."""
        if server.source_address is not None:
            self._redial(host_and_port(server.source_address), now)
        if server.reported_address is not None and self._falls_back:
            self._redial(server.reported_address, now)
        if self._should_explore_for(server, now) and server.node not in self._wanted:
            if not self._wanted:  # Start an exploration.
                self._round_ends_at = now
                self._wake_by(now)
            self._wanted[server.node] = None
            self._rounds = 0  # Each wanted server gets the full number of rounds.

    def _should_explore_for(self, server: Server, now: int) -> bool:
        """Return whether more connections to the named addresses may lead to `server`."""
        if not self._entrances:
            return False
        if server.role == "unreachable" and not self._is_urgent:
            return False  # The cluster reports it as down, and the client can do without it.
        if self._was_explored_recently(server, now):
            return False
        if server.source_address is not None:
            # The client has reached the server before. Explore only if that was through a balancer.
            place = host_and_port(server.source_address)
            return place in self._entrances and self._entrances[place] is None
        # An entrance may be a balancer that has shown only one server so far. That is no reason to
        # explore for a server whose own address is named.
        return self._has_balancer or server.reported_address not in self._named

    def _was_explored_recently(self, server: Server, now: int) -> bool:
        """Return whether it is too early to repeat an exploration that did not find `server`."""
        if server.explored_at is None:
            return False
        if self._has_balancer or self._is_urgent:
            pause_us = self._timing.beacon_us
        else:
            pause_us = self._timing.link_idle_us
        return now < server.explored_at + pause_us

    def _next_round(self, now: int) -> None:
        """Open the connections of an exploration's next round, or give up if it has none left."""
        self._round.clear()
        for address, node in self._entrances.items():
            if not self._deserves_round(address, node):
                continue
            for _ in range(max(3, len(self._table))):
                connection = self._dial(address, now)
                if connection is not None:
                    self._round[connection] = None
        self._rounds += 1
        if self._round:
            self._round_ends_at = now + self._patience_us
            self._wake_by(self._round_ends_at)
            return
        for server in self._table.all():
            if server.node in self._wanted:
                server.explored_at = now
        self._wanted.clear()

    def _deserves_round(self, entrance: Address, node: NodeId | None) -> bool:
        """Return whether to connect again to an entrance that has led only to `node`, if any."""
        if node is None:
            return self._rounds < _ROUNDS_MAX
        server = self._table.get(node)
        if server is not None and server.reported_address == entrance:
            return False  # The address is the server's own, so it leads to no other.
        return self._rounds < _ROUNDS_WITHOUT_BALANCER

    def _redial(self, address: Address, now: int) -> None:
        """Open another connection to a silent address, with exponential backoff."""
        first = _Redial(not_before=now, pause_us=self._timing.client_ping_us // 2)
        redial = self._backoff.get(address, first)
        if now < redial.not_before:
            return
        if self._falls_back:
            self._seek(address, now)  # A server that has just started should be found on UDP.
        self._dial(address, now)
        pause_us = min(2 * redial.pause_us, self._timing.client_backoff_ceiling_us)
        self._backoff[address] = _Redial(now + pause_us, pause_us)

    def _dial(self, address: Address, now: int) -> Dialed | None:
        """Open a connection, closing the oldest unused one at the limit. Return None if full."""
        if len(self._open) >= _CONNECTIONS_MAX + len(self._table):
            unused = [connection for connection in self._open if not self._is_used(connection)]
            if not unused:
                return None
            oldest = unused[0]
            if oldest.opened_at == now:
                return None  # It has had no chance to answer.
            self._close_if_unused(oldest, now)
        self.has_dialed = True
        connection = Dialed(address, now)
        self._check_at(connection, now + self._timing.client_read_us)
        self._seek(connection, now)  # The driver connects when it sends the first datagram.
        return connection

    def _seek(self, address: Address, now: int) -> None:
        """Ask whichever server is at `address` for a beacon."""
        self._endpoint.send_to(address, self._discover, now)

    def _check_at(self, connection: Dialed, time: int) -> None:
        """Keep a connection open until `time`, and close it then unless it is in use."""
        self._open[connection] = time
        self._wake_by(time)

    def _is_used(self, connection: Dialed) -> bool:
        return any(
            connection in (server.source_address, self._endpoint.address_of(server.node))
            for server in self._table.all()
        )

    def _close_if_unused(self, connection: Dialed, now: int) -> None:
        if self._is_used(connection):
            self._check_at(connection, now + self._timing.beacon_us)
        else:
            del self._open[connection]
            self.closed.append(connection)

    def is_open(self, connection: Dialed) -> bool:
        return connection in self._open
