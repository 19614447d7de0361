"""Server selection on a shared log, where every server accepts commands.

The client pings all servers periodically to find those with roughly the lowest latency. Among
these, it picks the server with the highest rank (rendezvous hashing). Each client assigns its own
random ranks, so clients spread evenly across the servers. Adding or removing a server only moves
clients to or from that server.
"""

from collections.abc import Sequence
from random import Random

from distinv.client.routing.servers import Server
from distinv.config import Timing
from distinv.entry import NodeId

_PINGS = 3
"""Number of pings sent to each server per round. The first ping may be needed just to connect."""


class Nearest:
    """Latency measurement and server choice. The router sends the pings."""

    def __init__(self, random: Random, timing: Timing) -> None:
        self.due_at: int | None = None
        """Time of the current round's next step, or None between rounds."""
        self._random = random
        self._timing = timing
        self._left = 0
        self._began = 0
        self._avoid: NodeId | None = None
        self._avoid_until = 0
        self._sent: dict[int, int] = {}
        """Send time of each ping in this round, by ping number."""

    def begin(self, now: int, avoid: NodeId | None = None) -> None:
        """Start a round of pings.

        Pass the server that the client has just left as `avoid`. It will not be chosen, because a
        server can answer pings and still ignore requests.
        """
        if avoid is not None:
            self._avoid = avoid
            self._avoid_until = now + self._timing.client_deadline_us
        elif now >= self._avoid_until:
            self._avoid = None
        self._left = _PINGS
        if self.due_at is None:
            self.due_at = self._began = now

    def pings_again(self, now: int) -> bool:
        """Return whether to ping the servers again. If not, the caller should call `choose`."""
        self._left -= 1
        self.due_at = now + self._timing.client_ping_us if self._left >= 0 else None
        oldest = now - _PINGS * self._timing.client_ping_us
        self._sent = {number: time for number, time in self._sent.items() if time >= oldest}
        return self.due_at is not None

    def on_ping(self, number: int, now: int) -> None:
        if self.due_at is not None:
            self._sent[number] = now

    def on_pong(self, server: Server, number: int, now: int) -> None:
        """Keep a server's shortest round trip, and give it a rank on its first answer."""
        sent_at = self._sent.pop(number, None)
        if sent_at is None:
            return
        took_us = max(1, now - sent_at)  # 0 means that there is no measurement.
        if not server.round_trip_us or took_us < server.round_trip_us:
            server.round_trip_us = took_us
        if not server.rank:
            server.rank = self._random.random()

    def choose(self, servers: Sequence[Server]) -> Server | None:
        """Return the highest-ranked of the usable servers that are about as near as the nearest."""
        serving = [server for server in servers if self._is_usable(server)]
        nearest_us = min([server.round_trip_us for server in serving], default=0)
        most_us = nearest_us * 3 // 2 + self._timing.client_near_us
        near = [server for server in serving if server.round_trip_us <= most_us]
        return max(near, key=lambda server: server.rank, default=None)

    def _is_usable(self, server: Server) -> bool:
        """Return whether a server accepts commands, is measured, and has answered in this round."""
        if server.node == self._avoid or not server.follows or not server.round_trip_us:
            return False
        return server.seen_since(self._began)
