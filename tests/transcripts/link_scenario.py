"""Commands for transcripts of the link between two processes, which run on real endpoints.

Each datagram is shown as its chunks, when it arrives or is lost.
"""

from random import Random

from record import Record, settle
from script import duration_ms, expect

from distinv.testing.virtual_network import EndpointHost, Faults, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.events import EndpointEvent, Incoming, LinkReset
from distinv.wire.frame import (
    HEADER_BYTES,
    Ack,
    Announce,
    Chunk,
    Data,
    Hello,
    parse_chunks_untrusted,
)
from distinv.wire.seal import PlainSeal


class _End(EndpointHost):
    """One of the two processes."""

    def __init__(self, scenario: LinkScenario, number: int) -> None:
        endpoint = scenario.endpoint(number, boot=1_000 + number, random=Random(number))
        super().__init__(scenario, (f"10.0.0.{number}", 4747), endpoint)
        self.record = scenario.record
        self.name = "ab"[number - 1]
        self.sent: list[str] = []
        self.received: list[str] = []
        self.to_lose = 0

    def describe(self, datagram: bytes) -> str:
        """List the datagram's chunks. The header is unencrypted, and `PlainSeal` only adds a
        checksum.
        """
        head, sealed = datagram[:HEADER_BYTES], datagram[HEADER_BYTES:]
        body = PlainSeal().open_untrusted(self.endpoint.boot, 1, head, sealed)
        return " + ".join(map(_chunk, parse_chunks_untrusted(body)))

    def on_event(self, event: EndpointEvent) -> None:
        if isinstance(event, LinkReset):
            self.record.say(f"{self.name}       link reset: {event.reason}")

    def on_message(self, incoming: Incoming) -> None:
        self.received.append(incoming.body.decode())
        self.record.say(f'{self.name}       receives "{incoming.body.decode()}"')


class LinkScenario(VirtualNetwork):
    """Two connected processes, a and b."""

    def __init__(self) -> None:
        super().__init__(faults=Faults(delay_us=(200, 200)), now=1_000_000)
        self.record = Record(lambda: self.now, gap_us=1_000)
        self._ends = {"a": _End(self, 1), "b": _End(self, 2)}

    def _run_ms(self, ms: int) -> None:
        self.run(ms * 1_000)

    def do_link(self) -> None:
        a, b = self._ends.values()
        with self.record.silence():
            a.endpoint.connect(b.id, b.address, self.now)
            a.turn()
            settle(self.record, self._run_ms)
        assert a.endpoint.connected(b.id), "the handshake did not complete"

    def do_send(self, name: str, *messages: str) -> None:
        """Send messages in one datagram, as in a single turn."""
        end, other = self._end(name), self._end("b" if name == "a" else "a")
        for message in messages:
            end.sent.append(message)
            expect(end.endpoint.send(other.id, message.encode(), self.now), "queue full")
        end.turn()

    def do_lose(self, name: str, count: str) -> None:
        """Drop the next `count` datagrams from this process."""
        self._end(name).to_lose += int(count)

    def do_tick(self, time: str) -> None:
        self._run_ms(duration_ms(time))

    def do_run(self, until: str, what: str) -> None:
        expect((until, what) == ("until", "quiet"), "run until quiet")
        settle(self.record, self._run_ms)

    def _end(self, name: str) -> _End:
        expect(name in self._ends, f"{name!r} is not a or b")
        return self._ends[name]

    # --- the network --------------------------------------------------------------------------

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        end, other = self.hosts[source], self.hosts[destination]
        if end.to_lose:
            end.to_lose -= 1
            self.record.say(f"{end.name} -x {other.name}  {end.describe(data)}   (lost)")
        else:
            super().send(source, destination, data)

    def deliver(self, source: Address, destination: Address, data: bytes) -> None:
        end, other = self.hosts[source], self.hosts[destination]
        self.record.say(f"{end.name} -> {other.name}  {end.describe(data)}")
        super().deliver(source, destination, data)

    # --- checks -------------------------------------------------------------------------------

    def check_in_order(self) -> None:
        """Assert that each process has received all of the other's messages, once and in order."""
        a, b = self._ends.values()
        for end, other in ((a, b), (b, a)):
            assert end.received == other.sent, f"{end.name} has received {end.received}"


def _chunk(chunk: Chunk) -> str:
    if isinstance(chunk, Data):
        return f"data {chunk.seq}"
    if isinstance(chunk, Announce):
        return f"announce: {chunk.next_seq} sent so far"
    if isinstance(chunk, Ack):
        missing = [str(seq) for first, n in chunk.missing for seq in range(first, first + n)]
        asked = f", missing {' '.join(missing)}" if missing else ""
        return f"ack: received all below {chunk.next_seq}{asked}"
    return "hello" if isinstance(chunk, Hello) else type(chunk).__name__.lower()
