"""Endpoints on a virtual network that drops, duplicates and delays datagrams."""

from typing import Any

from distinv.testing.virtual_network import EndpointHost, Faults, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.endpoint import Endpoint
from distinv.wire.events import EndpointEvent, Incoming, LinkReset, Notice

SECOND = 1_000_000
CLEAN = Faults()
ROUGH = Faults(loss_percent=30, duplicate_percent=10, delay_us=(100, 20_000))


class Network(VirtualNetwork):
    def __init__(self, seed: int, faults: Faults = CLEAN) -> None:
        super().__init__(seed, faults, now=1)

    def host(self, id: int, *, port: int | None = None, **options: Any) -> Host:
        """Start a host, replacing any earlier one on the same port."""
        self.payload_bytes = options.get("payload_bytes", 1_200)
        options = {"boot": self.random.randrange(1, 1 << 64), **options}
        return Host(self, ("10.0.0.1", port or id), self.endpoint(id, **options))

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        assert len(data) <= self.payload_bytes
        super().send(source, destination, data)


class Host(EndpointHost):
    """A host that records what its endpoint receives, and runs a turn after each action."""

    def __init__(self, network: Network, address: Address, endpoint: Endpoint) -> None:
        super().__init__(network, address, endpoint)
        self.incoming: list[Incoming] = []
        self.bodies: list[bytes] = []
        """Bodies of the messages received from connected peers."""
        self.events: list[EndpointEvent] = []

    def on_message(self, incoming: Incoming) -> None:
        self.incoming.append(incoming)
        if incoming.fresh:
            self.bodies.append(incoming.body)

    def on_event(self, event: EndpointEvent) -> None:
        self.events.append(event)

    def connect_to(self, other: Host) -> None:
        self.endpoint.connect(other.id, other.address, self.network.now)
        self.turn()

    def send(self, other: Host, *bodies: bytes) -> bool:
        taken = [self.endpoint.send(other.id, body, self.network.now) for body in bodies]
        self.turn()
        return all(taken)

    def send_now(self, other: Host, body: bytes) -> None:
        self.endpoint.send_now(other.id, body, self.network.now)
        self.turn()

    def send_to(self, other: Host, body: bytes) -> None:
        self.endpoint.send_to(other.address, body, self.network.now)
        self.turn()

    def on_datagram(self, data: bytes, source: Address) -> None:
        self.receive(data, source)
        self.turn()

    def resets(self) -> list[str]:
        """Return the reason for each link reset so far."""
        return [event.reason for event in self.events if isinstance(event, LinkReset)]

    def notices(self) -> list[str]:
        return [event.kind for event in self.events if isinstance(event, Notice)]

    def take_bodies(self) -> list[bytes]:
        bodies, self.bodies = self.bodies, []
        self.incoming.clear()
        return bodies


def pair(network: Network, **settings: Any) -> tuple[Host, Host]:
    """Return two hosts that have completed the handshake."""
    a = network.host(1, **settings)
    b = network.host(2, **settings)
    for _ in range(60):
        a.connect_to(b)
        b.connect_to(a)
        if network.run(SECOND, lambda: both_connected(a, b)):
            network.run(SECOND // 20)  # Wait for the last Hello to arrive.
            for host in (a, b):
                host.endpoint.dropped.clear()  # Simultaneous Hellos can count as replays.
            return a, b
    raise AssertionError("the handshake did not complete")


def both_connected(a: Host, b: Host) -> bool:
    return a.endpoint.connected(b.id) and b.endpoint.connected(a.id)
