"""Stand-ins for driving the components of `distinv.client.routing` directly, without any I/O."""

from random import Random

from distinv.client.context import Context
from distinv.config import Limits, Timing
from distinv.entry import Ballot
from distinv.wire.codec import decode_untrusted
from distinv.wire.events import Incoming
from distinv.wire.messages import Beacon, Discover, ServerInfo

MS = 1_000
SECOND = 1_000_000
T = 100 * SECOND
"""The time at which each scenario begins."""
TIMING = Timing()
PING = TIMING.client_ping_us
SILENCE = TIMING.client_silence_us
CLUSTER = 7


def at(node: int) -> tuple[str, int]:
    """Return a server's own address."""
    return f"192.0.2.{node}", 4747


ELSEWHERE = at(200)


class LongestPauses(Random):
    """Makes every random pause as long as it can be."""

    def randrange(self, stop):
        return stop - 1


class RecordingEndpoint:
    """Records what the client would send. A test completes a handshake by adding to `links`."""

    key_prints = ()

    def __init__(self) -> None:
        self.cluster_id = 0
        self.links = {}
        """Address of each connected server."""
        self.clear()

    def clear(self) -> None:
        self.sought = []
        """Time and address of each `Discover`."""
        self.pings = []
        """Time and receiver of each `Ping`."""
        self.last_ping = {}
        """Number of the latest `Ping` to each server."""
        self.handshakes = []
        self.resets = []

    def connected(self, peer):
        return peer in self.links

    def round_trip_to(self, peer):
        return 0

    def address_of(self, peer):
        return self.links.get(peer)

    def connect(self, peer, address, now):
        self.handshakes.append((peer, address))

    def forget(self, peer):
        self.links.pop(peer, None)

    def reset(self, peer, now):
        self.resets.append(peer)

    def send_to(self, address, body, now):
        assert decode_untrusted(body) == Discover("shop")
        self.sought.append((now, address))

    def send_now(self, peer, body, now):
        self.pings.append((now, peer))
        self.last_ping[peer] = decode_untrusted(body).number


def context_for(targets=(), *, medium="udp", falls_back=False, servers_max=64) -> Context:
    return Context(
        cluster_name="shop",
        name="till",
        endpoint=RecordingEndpoint(),
        timing=TIMING,
        limits=Limits(servers_max=servers_max),
        random=LongestPauses(0),
        targets=lambda: targets,
        medium=medium,
        falls_back=falls_back,
    )


def beacon_from(
    node, *, address=None, leader=1, term=1, cluster=CLUSTER, name="shop", fresh=True, **more
) -> tuple[Incoming, Beacon]:
    foreign = more.pop("foreign", False)
    leader_address = more.pop("leader_address", at(leader) if leader else None)
    ballot = Ballot(term, leader)
    return (
        Incoming(node, address or at(node), b"", fresh, foreign, cluster),
        Beacon(name, cluster, f"s{node}", leader, leader_address, ballot, 0, 0, (), **more),
    )


def info(node: int, role: str = "follower", **more) -> ServerInfo:
    return ServerInfo(node, f"s{node}", at(node), role, 0, True, **more)
