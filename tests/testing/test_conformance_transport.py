"""The built-in transports pass the suite, and each of its tests catches a broken plugin."""

from collections.abc import Callable, Iterable
from typing import ClassVar

import anyio
import pytest
from attrs import evolve

from distinv.config import FaultSettings
from distinv.errors import ConfigError
from distinv.testing import TransportSuite, jumping_clock
from distinv.transport.api import (
    Address,
    Datagram,
    Transport,
    TransportContext,
    TransportFactory,
)
from distinv.transport.faulty import faulty
from distinv.transport.memory import MemoryNetwork
from distinv.transport.tcp import open_tcp
from distinv.transport.tcp_with_udp import open_udp_and_tcp
from distinv.transport.udp import open_udp

LOSSY = FaultSettings(loss=0.2, duplicate=0.1, delay=0.2, seed=1)

TestUdp = TransportSuite.of(open_udp)
TestTcp = TransportSuite.of(open_tcp)
TestUdpAndTcp = TransportSuite.of(open_udp_and_tcp)
TestFaulty = TransportSuite.of(faulty(open_udp))


class InVirtualTime:
    """Mixin that uses a virtual clock, so that timeouts on a memory network take no real time."""

    @pytest.fixture(params=["asyncio", "trio"])
    def anyio_backend(self, request: pytest.FixtureRequest) -> object:
        return jumping_clock(request.param)


class TestLossy(InVirtualTime, TransportSuite.of(faulty(MemoryNetwork().open_transport, LOSSY))):
    pass


class TestMemory(InVirtualTime, TransportSuite.of(MemoryNetwork().open_transport)):
    pass


async def nothing() -> list[Datagram]:
    await anyio.sleep_forever()
    return []


class Wrapper:
    """Wrapper around a correct transport. Each subclass introduces one bug."""

    def __init__(self, inner: Transport) -> None:
        self.inner = inner

    @property
    def address(self) -> Address:
        return self.inner.address

    @property
    def payload_bytes(self) -> int:
        return self.inner.payload_bytes

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send(datagrams)

    async def receive(self) -> list[Datagram]:
        return await self.inner.receive()

    async def probe(self, address: Address) -> bool:
        return await self.inner.probe(address)

    async def aclose(self) -> None:
        await self.inner.aclose()


def factory_for(kind: Callable[[Transport], Transport]) -> TransportFactory:
    async def make(context: TransportContext) -> Transport:
        return kind(await open_udp(context))

    return make


class PortZero(Wrapper):
    @property
    def address(self) -> Address:
        return ("127.0.0.1", 0)


class Truncates(Wrapper):
    """Truncates long datagrams."""

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send((address, data[:9_000]) for address, data in datagrams)


class Tiny(Wrapper):
    @property
    def payload_bytes(self) -> int:
        return 100


class Huge(Wrapper):
    @property
    def payload_bytes(self) -> int:
        return 65_536


class WrongSender(Wrapper):
    """Reports the same sender for every datagram."""

    async def receive(self) -> list[Datagram]:
        return [(data, ("127.0.0.1", 9)) for data, _ in await self.inner.receive()]


class UnboundSource(Wrapper):
    """Reports the source that the system chooses for an unbound socket."""

    async def receive(self) -> list[Datagram]:
        return [(data, ("127.0.0.1", port)) for data, (_, port) in await self.inner.receive()]


class ClaimedSource(Wrapper):
    """Reports the address that the sender says it is bound to."""

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send((to, self.address[0].encode() + b" " + data) for to, data in datagrams)

    async def receive(self) -> list[Datagram]:
        split = [(*data.split(b" ", 1), port) for data, (_, port) in await self.inner.receive()]
        return [(data, (host.decode(), port)) for host, data, port in split]


class Broadcasts(Wrapper):
    """Sends every datagram to all addresses that it has seen."""

    def __init__(self, inner: Transport) -> None:
        super().__init__(inner)
        self.known: dict[Address, None] = {}

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        pairs = list(datagrams)
        self.known.update((address, None) for address, _ in pairs)
        self.inner.send((address, data) for address in self.known for _, data in pairs)


class UnboundedBatches(Wrapper):
    """Returns batches of unbounded size."""

    async def receive(self) -> list[Datagram]:
        batch = await self.inner.receive()
        with anyio.move_on_after(0.02):
            while True:
                batch += await self.inner.receive()
        return batch


class SendsOnlyTen(Wrapper):
    """Sends only the first ten datagrams of a call."""

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send(list(datagrams)[:10])


class ShortQueue(Wrapper):
    """Drops the datagrams that exceed a queue of 1,000, as a transport may."""

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send(list(datagrams)[:1_000])


@pytest.mark.slow
@pytest.mark.anyio
async def test_burst_may_overflow_a_queue() -> None:
    suite = TransportSuite.of(factory_for(ShortQueue))()
    await suite.test_a_burst_is_received_in_batches_of_bounded_size()


class EmptyBatches(Wrapper):
    """Returns empty batches after the first datagram."""

    heard = False

    async def receive(self) -> list[Datagram]:
        if self.heard:
            return []
        batch = await self.inner.receive()
        self.heard = True
        return batch


class SendRaises(Wrapper):
    """Raises for an invalid address."""

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        for address, data in datagrams:
            if not 0 < address[1] < 65_536:
                raise ValueError(address)
            self.inner.send([(address, data)])


class StopsAfterOversized(Wrapper):
    """Stops sending after one oversized datagram."""

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        pairs = list(datagrams)
        if all(len(data) < 65_000 for _, data in pairs) and not getattr(self, "upset", False):
            self.inner.send(pairs)
        else:
            self.upset = True


class LosesOnCancel(Wrapper):
    """Loses dequeued datagrams when it is cancelled."""

    async def receive(self) -> list[Datagram]:
        with anyio.CancelScope(shield=True):
            batch: list[Datagram] = []
            with anyio.move_on_after(0.05):
                batch = await self.inner.receive()
        await anyio.lowlevel.checkpoint()
        return batch or await self.inner.receive()


class StopsAfterCancel(Wrapper):
    """Stops receiving after a cancellation."""

    async def receive(self) -> list[Datagram]:
        try:
            return await self.inner.receive()
        except anyio.get_cancelled_exc_class():
            self.inner = Silence(self.inner)
            raise


class Silence(Wrapper):
    async def receive(self) -> list[Datagram]:
        return await nothing()


class WaitsAfterClose(Wrapper):
    """Keeps waiting after it is closed."""

    async def receive(self) -> list[Datagram]:
        try:
            return await self.inner.receive()
        except anyio.ClosedResourceError:
            return await nothing()


class WrongException(Wrapper):
    """Raises the wrong exception after it is closed."""

    async def receive(self) -> list[Datagram]:
        try:
            return await self.inner.receive()
        except anyio.ClosedResourceError:
            raise OSError("closed") from None


class GroupLoopsBack(Wrapper):
    """Sends group datagrams only to itself."""

    def join_group(self, group: Address) -> Transport:
        self.group = group
        return self.inner

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send((self.address, data) for _, data in datagrams)


class ClosesOnce(Wrapper):
    """Raises if it is closed twice."""

    closed = False

    async def aclose(self) -> None:
        if self.closed:
            raise RuntimeError("closed already")
        self.closed = True
        await self.inner.aclose()


class AlwaysGone(Wrapper):
    """Reports every peer as gone."""

    async def probe(self, address: Address) -> bool:
        return True


class EndsAtOnce(Wrapper):
    """Reports the end of every peer."""

    async def wait_for_end(self, address: Address) -> None:
        await anyio.sleep(0)


class NeverEnds(Wrapper):
    """Never notices the end of a peer."""

    async def wait_for_end(self, address: Address) -> None:
        await anyio.sleep_forever()


class WaitForEndRaises(Wrapper):
    """Raises when it watches an invalid address."""

    async def wait_for_end(self, address: Address) -> None:
        if address[1] > 65_535:
            raise OverflowError("port must be 0-65535")
        await anyio.sleep_forever()


class ProbeRaises(Wrapper):
    """Raises when it probes an invalid address."""

    async def probe(self, address: Address) -> bool:
        if not 0 < address[1] < 65_536:
            raise OverflowError
        return await self.inner.probe(address)


async def always_falls_back(context: TransportContext) -> Transport:
    """Open a transport that falls back to a free port even if the port was explicit."""
    try:
        return await open_udp(context)
    except ConfigError:
        return await open_udp(TransportContext(evolve(context.network, port=0), context.server))


async def multiline_error(context: TransportContext) -> Transport:
    try:
        return await open_udp(context)
    except ConfigError as error:
        raise ConfigError(f"{error}\nIt is in use.") from error


async def never_falls_back(context: TransportContext) -> Transport:
    """Open a transport that never falls back to a free port."""
    explicit = evolve(context.network, port_explicit=True)
    return await open_udp(TransportContext(explicit, context.server))


class KeepsPort(Wrapper):
    """Does not release its port when it is closed."""

    kept: ClassVar[list[Transport]] = []

    async def aclose(self) -> None:
        self.kept.append(self.inner)
        await anyio.lowlevel.checkpoint()


class ReliableButReorders(Wrapper):
    def is_reliable(self, address: Address) -> bool:
        return True

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send(reversed(list(datagrams)))


class ForgetsNames(Wrapper):
    """Resolves names, but reports replies under the numeric address."""

    resolves_names = True

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.inner.send((("127.0.0.1", port), data) for (_, port), data in datagrams)


BROKEN_PLUGINS: list[tuple[str, TransportFactory, dict[str, object]]] = [
    ("test_each_has_an_address_of_its_own", factory_for(PortZero), {}),
    ("test_an_explicit_port_that_is_in_use_is_an_error", always_falls_back, {}),
    ("test_an_explicit_port_that_is_in_use_is_an_error", multiline_error, {}),
    ("test_the_default_port_gives_way", never_falls_back, {}),
    ("test_a_closed_one_leaves_its_port", factory_for(KeepsPort), {}),
    ("test_a_datagram_arrives_intact_and_from_its_sender", factory_for(Truncates), {"share": 0.5}),
    (
        "test_a_datagram_arrives_intact_and_from_its_sender",
        factory_for(WrongSender),
        {"share": 0.0},
    ),
    ("test_payload_bytes_is_in_range", factory_for(Tiny), {"server": False}),
    ("test_payload_bytes_is_in_range", factory_for(Huge), {"server": True}),
    ("test_datagrams_come_from_the_bound_host", factory_for(UnboundSource), {}),
    ("test_a_sender_on_all_interfaces_has_a_real_source_address", factory_for(ClaimedSource), {}),
    ("test_a_client_receives_replies_at_its_source_address", factory_for(WrongSender), {}),
    ("test_a_reliable_path_delivers_in_order_without_loss", factory_for(ReliableButReorders), {}),
    ("test_a_named_server_replies_under_its_name", factory_for(ForgetsNames), {}),
    ("test_three_hear_what_is_meant_for_them", factory_for(Broadcasts), {}),
    ("test_a_burst_is_received_in_batches_of_bounded_size", factory_for(UnboundedBatches), {}),
    ("test_a_burst_is_received_in_batches_of_bounded_size", factory_for(SendsOnlyTen), {}),
    ("test_receive_returns_at_least_one", factory_for(EmptyBatches), {}),
    (
        "test_what_cannot_be_sent_is_lost_and_nothing_is_raised",
        factory_for(SendRaises),
        {"target": ("127.0.0.1", 70_000)},
    ),
    (
        "test_what_cannot_be_sent_is_lost_and_nothing_is_raised",
        factory_for(StopsAfterOversized),
        {"target": ("127.0.0.1", 0)},
    ),
    ("test_a_wait_that_is_cancelled_loses_nothing", factory_for(StopsAfterCancel), {}),
    ("test_what_is_there_survives_a_cancelled_wait", factory_for(LosesOnCancel), {}),
    ("test_all_that_joined_a_group_hear_it_but_the_sender", factory_for(GroupLoopsBack), {}),
    ("test_closing_ends_the_wait", factory_for(WrongException), {}),
    ("test_closing_ends_the_wait", factory_for(WaitsAfterClose), {}),
    ("test_a_closed_one_stays_closed", factory_for(ClosesOnce), {}),
    ("test_a_probe_never_takes_the_living_for_dead", factory_for(AlwaysGone), {}),
    ("test_a_probe_of_nobody_answers", factory_for(ProbeRaises), {}),
    ("test_a_wait_for_the_end_never_takes_the_living_for_dead", factory_for(EndsAtOnce), {}),
    ("test_a_wait_for_the_end_never_takes_the_living_for_dead", factory_for(WaitForEndRaises), {}),
    ("test_a_wait_for_the_end_returns_when_the_peer_closes", factory_for(NeverEnds), {}),
]


REJECTIONS = (
    AssertionError,
    pytest.fail.Exception,
    ConfigError,
    OverflowError,
    RuntimeError,
    ValueError,
)
"""Exceptions that count as a failed test, whether the suite or the broken plugin raises them."""


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize(("name", "factory", "arguments"), BROKEN_PLUGINS)
async def test_suite_fails_for_broken_transport(
    name: str,
    factory: TransportFactory,
    arguments: dict[str, object],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("distinv.testing.conformance.transport.ATTEMPTS", 4)
    monkeypatch.setattr("distinv.testing.conformance.transport.ATTEMPT_S", 0.05)
    monkeypatch.setattr("distinv.testing.conformance.transport.DEADLINE_S", 0.5)
    with pytest.raises(REJECTIONS):
        await getattr(TransportSuite.of(factory)(), name)(**arguments)
    while KeepsPort.kept:
        await KeepsPort.kept.pop().aclose()


def test_each_conformance_test_is_checked_against_a_broken_plugin() -> None:
    names = {name for name in dir(TransportSuite) if name.startswith("test_")}
    assert names == {name for name, _, _ in BROKEN_PLUGINS}
