"""The built-in discovery plugins pass the suite, and each of its tests catches a broken plugin."""

import threading
from collections.abc import Callable, Sequence
from typing import ClassVar

import anyio
import pytest

from distinv.discovery.api import Discovery, DiscoveryContext, DiscoveryFactory
from distinv.discovery.beacon import BeaconDiscovery, open_beacon
from distinv.discovery.static import open_static
from distinv.testing import DiscoverySuite
from distinv.transport.api import Address, Datagram
from distinv.transport.memory import MemoryNetwork

_network = MemoryNetwork()

TestBeacon = DiscoverySuite.of(open_beacon)
TestStatic = DiscoverySuite.of(open_static, given=True)
TestMemory = DiscoverySuite.of(_network.open_discovery, transport=_network.open_transport)
TestMemoryWithServers = DiscoverySuite.of(
    _network.open_discovery, transport=_network.open_transport, given=True
)

Deliver = Callable[[Datagram], None]


class Registry:
    """Registers its server, and looks up the other servers in `refresh`, as with Consul."""

    entries: ClassVar[dict[tuple[str, str], Address]] = {}

    def __init__(self, context: DiscoveryContext) -> None:
        self.key = (context.cluster_name, context.name)
        self.known: list[Address] = []

    @classmethod
    async def open(cls, context: DiscoveryContext) -> Registry:
        assert context.argument == "registry.example"
        made = cls(context)
        if context.server:
            assert context.address is not None
            cls.entries[made.key] = context.address
        return made

    async def refresh(self) -> None:
        others = (key for key in self.entries if key[0] == self.key[0] and key != self.key)
        self.known = [self.entries[key] for key in others]

    def targets(self) -> Sequence[Address]:
        return self.known

    async def listen(self, deliver: Deliver) -> None:
        pass

    async def aclose(self) -> None:
        self.entries.pop(self.key, None)


class Browser(Registry):
    """Learns of the other servers only while it listens, as with mDNS."""

    async def refresh(self) -> None:
        pass

    async def listen(self, deliver: Deliver) -> None:
        await super().refresh()
        await anyio.sleep_forever()


TestRegistry = DiscoverySuite.of(Registry.open, argument="registry.example")
TestBrowser = DiscoverySuite.of(Browser.open, argument="registry.example")


class Wrapper:
    """Wrapper around a correct discovery plugin. Each subclass introduces one bug."""

    def __init__(self, inner: BeaconDiscovery, context: DiscoveryContext) -> None:
        self.inner = inner
        self.context = context

    def targets(self) -> Sequence[Address]:
        return self.inner.targets()

    async def listen(self, deliver: Deliver) -> None:
        await self.inner.listen(deliver)

    async def aclose(self) -> None:
        await self.inner.aclose()


def factory_for(kind: Callable[[BeaconDiscovery, DiscoveryContext], Discovery]) -> DiscoveryFactory:
    async def make(context: DiscoveryContext) -> Discovery:
        return kind(await open_beacon(context), context)

    return make


class TargetsOnce(Wrapper):
    """Returns its targets only on the first call."""

    asked = False

    def targets(self) -> Sequence[Address]:
        before, self.asked = self.asked, True
        return () if before else self.inner.targets()


class StringPorts(Wrapper):
    def targets(self) -> Sequence[Address]:
        return [(host, str(port)) for host, port in self.inner.targets()]  # type: ignore[misc]


class LeavesLoopback(Wrapper):
    """Announces to the LAN even without a key."""

    def targets(self) -> Sequence[Address]:
        return [*self.inner.targets(), ("192.168.255.255", self.context.network.beacon_port)]


class NeverDelivers(Wrapper):
    async def listen(self, deliver: Deliver) -> None:
        await anyio.sleep_forever()


class Truncates(Wrapper):
    async def listen(self, deliver: Deliver) -> None:
        await self.inner.listen(lambda datagram: deliver((datagram[0][:500], datagram[1])))


class WrongSender(Wrapper):
    """Reports the wrong sender."""

    async def listen(self, deliver: Deliver) -> None:
        await self.inner.listen(lambda datagram: deliver((datagram[0], ("127.0.0.1", 9))))


class OneListenerPerPort(Wrapper):
    """Delivers nothing to the second server that listens on a port."""

    listening: ClassVar[list[int]] = []

    async def listen(self, deliver: Deliver) -> None:
        self.listening.append(self.context.network.beacon_port)
        if self.listening.count(self.context.network.beacon_port) > 1:
            await anyio.sleep_forever()
        await self.inner.listen(deliver)


class NoClientTargets(Wrapper):
    """Gives clients no targets."""

    def targets(self) -> Sequence[Address]:
        return self.inner.targets() if self.context.server else ()


class Threaded(Wrapper):
    """Delivers from another thread."""

    async def listen(self, deliver: Deliver) -> None:
        def from_a_thread(datagram: Datagram) -> None:
            thread = threading.Thread(target=deliver, args=(datagram,))
            thread.start()
            thread.join()

        await self.inner.listen(from_a_thread)


class Uncancellable(Wrapper):
    """Ignores cancellation."""

    async def listen(self, deliver: Deliver) -> None:
        with anyio.CancelScope(shield=True), anyio.move_on_after(0.7):
            await self.inner.listen(deliver)


class ListensOnce(Wrapper):
    """Delivers nothing after the first `listen()` call."""

    listened = False

    async def listen(self, deliver: Deliver) -> None:
        before, self.listened = self.listened, True
        if before:
            await anyio.sleep_forever()
        await self.inner.listen(deliver)


class ClosesOnce(Wrapper):
    closed = False

    async def aclose(self) -> None:
        if self.closed:
            raise RuntimeError("closed already")
        self.closed = True
        await self.inner.aclose()


PORTS_SEEN: dict[int, int] = {}


async def exhausts_port(context: DiscoveryContext) -> Discovery:
    """Open a plugin that stops working once two parties have used its port."""
    port = context.network.beacon_port
    PORTS_SEEN[port] = PORTS_SEEN.get(port, 0) + 1
    made = await open_beacon(context)
    return NeverDelivers(made, context) if PORTS_SEEN[port] > 2 else made


BROKEN_PLUGINS: list[tuple[str, DiscoveryFactory]] = [
    ("test_targets_are_addresses_whenever_they_are_asked_for", factory_for(TargetsOnce)),
    ("test_targets_are_addresses_whenever_they_are_asked_for", factory_for(StringPorts)),
    ("test_without_a_key_nothing_leaves_this_machine", factory_for(LeavesLoopback)),
    ("test_two_servers_find_each_other", factory_for(NeverDelivers)),
    ("test_two_servers_find_each_other", factory_for(Truncates)),
    ("test_two_servers_find_each_other", factory_for(WrongSender)),
    ("test_all_on_one_machine_hear_an_announcement", factory_for(OneListenerPerPort)),
    ("test_a_client_is_heard_and_need_not_listen", factory_for(NoClientTargets)),
    ("test_announcements_are_delivered_in_the_event_loop", factory_for(Threaded)),
    ("test_listening_ends_when_it_is_cancelled", factory_for(Uncancellable)),
    ("test_listening_ends_when_it_is_cancelled", factory_for(ListensOnce)),
    ("test_closing_twice_does_no_harm", factory_for(ClosesOnce)),
    ("test_another_may_open_where_one_was_closed", exhausts_port),
]


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize(("name", "factory"), BROKEN_PLUGINS)
async def test_suite_fails_for_broken_discovery(
    name: str, factory: DiscoveryFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.testing.conformance.discovery.ATTEMPTS", 4)
    monkeypatch.setattr("distinv.testing.conformance.discovery.ATTEMPT_S", 0.05)
    monkeypatch.setattr("distinv.testing.conformance.discovery.DEADLINE_S", 0.5)
    with pytest.raises((AssertionError, RuntimeError, TypeError, BaseExceptionGroup)):
        await getattr(DiscoverySuite.of(factory)(), name)()


def test_each_conformance_test_is_checked_against_a_broken_plugin() -> None:
    names = {name for name in dir(DiscoverySuite) if name.startswith("test_")}
    assert names == {name for name, _ in BROKEN_PLUGINS}


class Fixed(Registry):
    """Returns the host in its argument, with a port that no server has."""

    def __init__(self, context: DiscoveryContext) -> None:
        super().__init__(context)
        self.known = [(context.argument, 1)] if context.argument else []

    @classmethod
    async def open(cls, context: DiscoveryContext) -> Fixed:
        return cls(context)

    async def refresh(self) -> None:
        pass

    async def aclose(self) -> None:
        pass


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("host", "advice"),
    [("127.0.0.1", "context.servers"), ("", "context.servers"), ("shop.test", "not a host name")],
)
async def test_discovery_suite_says_why_no_announcement_arrived(
    host: str, advice: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.testing.conformance.discovery.ATTEMPTS", 1)
    monkeypatch.setattr("distinv.testing.conformance.discovery.ATTEMPT_S", 0)
    network = MemoryNetwork()
    suite = DiscoverySuite.of(Fixed.open, transport=network.open_transport, argument=host)()
    with pytest.raises(AssertionError, match=advice):
        await suite.test_two_servers_find_each_other()
