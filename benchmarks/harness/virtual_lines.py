"""Typical lines between two endpoints, in virtual time. The code also runs on distinv 0.7.0."""

from random import Random
from statistics import median

from attrs import frozen

from distinv.testing.virtual_network import EndpointHost, Faults, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.events import EndpointEvent, Incoming
from distinv.wire.link import NEVER

MS = 1_000
SECOND = 1_000_000
MESSAGE_BYTES = 100_000
HEADER_BYTES = 28
_JITTER_LASTS_US = 20 * MS


@frozen(kw_only=True)
class Line:
    mbit: float
    round_trip_ms: float
    buffer_ms: int = 200
    jitter_ms: int = 0
    """Mean of an exponential delay in each direction, which keeps the order of the packets."""
    loss_percent: int = 0
    earlier_round_trip_ms: float | None = None
    """The round trip until `step_after_ms` into the transfer, if it was different."""
    step_after_ms: int = 0


LINES = {
    "LAN": Line(mbit=1_000, round_trip_ms=0.4),
    "lossy Wi-Fi": Line(mbit=30, round_trip_ms=6, jitter_ms=3, loss_percent=5),
    "mobile data": Line(mbit=20, round_trip_ms=120, jitter_ms=25, buffer_ms=500),
    "DSL, deep buffer": Line(mbit=2, round_trip_ms=40, buffer_ms=2_000),
    "DSL, shallow buffer": Line(mbit=2, round_trip_ms=40, buffer_ms=30),
    "fast DSL, shallow buffer": Line(mbit=8, round_trip_ms=40, buffer_ms=50),
    "step in the delay": Line(mbit=20, round_trip_ms=300, earlier_round_trip_ms=20),
    "step during the transfer": Line(
        mbit=4, round_trip_ms=200, buffer_ms=1_000, earlier_round_trip_ms=20, step_after_ms=1_000
    ),
    "slow branch": Line(mbit=1, round_trip_ms=100),
}


@frozen
class Outcome:
    seconds: float
    times_carried: float
    """The bytes that reached the receiver, as a multiple of the messages' size."""
    queue_ms: float
    """The median time that the sender's packets waited in the line's buffer."""
    dropped_bytes: int
    """The sender's bytes that found the buffer full."""


class Direction:
    def __init__(self, line: Line, random: Random) -> None:
        self.step_at = NEVER
        self.carried_bytes = 0
        self.dropped_bytes = 0
        self.waits_us: list[int] = []
        self.line = line
        self._random = random
        self._free_at = 0
        self._last_arrival = 0
        self._jitter_us = 0
        self._jitter_ends_at = 0

    def carry(self, size_bytes: int, now: int) -> int | None:
        """Return the time at which a packet arrives, or None if it is dropped."""
        line = self.line
        if self._free_at - now > line.buffer_ms * MS:
            self.dropped_bytes += size_bytes
            return None
        if self._random.randrange(100) < line.loss_percent:
            return None
        if now >= self._jitter_ends_at:
            self._jitter_us = int(self._random.expovariate(1) * line.jitter_ms * MS)
            self._jitter_ends_at = now + _JITTER_LASTS_US
        self.carried_bytes += size_bytes
        self.waits_us.append(max(0, self._free_at - now))
        self._free_at = max(self._free_at, now) + int(8 * size_bytes / line.mbit)
        round_trip_ms = line.round_trip_ms
        if line.earlier_round_trip_ms and now < self.step_at:
            round_trip_ms = line.earlier_round_trip_ms
        delay_us = int(round_trip_ms * MS / 2) + self._jitter_us
        self._last_arrival = max(self._last_arrival + 1, self._free_at + delay_us)
        return self._last_arrival


class _Host(EndpointHost):
    def __init__(self, network: VirtualNetwork, id: int) -> None:
        super().__init__(network, (f"10.0.0.{id}", 4747), network.endpoint(id, boot=id))
        self.received = 0

    def on_message(self, incoming: Incoming) -> None:
        self.received += 1

    def on_event(self, event: EndpointEvent) -> None:
        pass

    def deliver_to(self, other: _Host, bodies: list[bytes]) -> None:
        expected = other.received + len(bodies)
        for body in bodies:
            self.endpoint.send(other.id, body, self.network.now)
        self.turn()
        if not self.network.run(600 * SECOND, lambda: other.received == expected):
            raise TimeoutError("the messages did not arrive within ten minutes of virtual time")


def transfer(line: Line, *, messages: int, seed: int) -> Outcome:
    """Send large messages over a link that has learned its round trip from a few small ones."""
    network = VirtualNetwork(seed, Faults(), now=1)
    sender = _Host(network, 1)
    receiver = _Host(network, 2)
    random = Random(seed)
    forward = Direction(line, random)
    backward = Direction(line, random)

    def cross(source: Address, destination: Address, data: bytes) -> bool:
        direction = forward if source == sender.address else backward
        arrives_at = direction.carry(len(data) + HEADER_BYTES, network.now)
        if arrives_at is not None:
            network.at(arrives_at, network.deliver, source, destination, data)
        return False

    network.intercept = cross
    while not sender.endpoint.connected(receiver.id):
        sender.endpoint.connect(receiver.id, receiver.address, network.now)
        sender.turn()
        network.run(SECOND)
    for _ in range(5):
        sender.deliver_to(receiver, [b"order"])
        network.run(SECOND // 2)

    began = network.now
    forward.step_at = backward.step_at = began + line.step_after_ms * MS
    sender.deliver_to(receiver, [bytes(MESSAGE_BYTES)] * messages)
    return Outcome(
        seconds=(network.now - began) / SECOND,
        times_carried=forward.carried_bytes / (messages * MESSAGE_BYTES),
        queue_ms=median(forward.waits_us) / MS,
        dropped_bytes=forward.dropped_bytes,
    )


def time_all_lines() -> dict[str, list[float]]:
    """Return the seconds that 2 MB take on each line, for three seeds."""
    return {
        name: [transfer(line, messages=20, seed=seed).seconds for seed in (1, 2, 3)]
        for name, line in LINES.items()
    }
