"""Conformance suite for discovery plugins."""

import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from ipaddress import ip_address
from typing import ClassVar, Self

import anyio
from attrs import define, field

from distinv._util.concurrency.eventloop import close_shielded
from distinv._util.plugin_errors.missing_results import required_result
from distinv.config import Network
from distinv.discovery.api import Discovery, DiscoveryContext, DiscoveryFactory, Refreshing
from distinv.testing.conformance.loops import ATTEMPT_S, ATTEMPTS, DEADLINE_S, LoopSuite
from distinv.testing.ports import free_port
from distinv.transport.api import Address, Datagram, Transport, TransportContext, TransportFactory
from distinv.transport.hosting import open_transport
from distinv.transport.resolve import is_ip_address, is_loopback
from distinv.transport.udp import open_udp

ANNOUNCEMENT_BYTES = 1_000

_ADDRESS_ADVICE = (
    "The suite's servers use random ports, and only the plugin's own targets are used. To learn "
    "these addresses, register `context.address` in the factory, or pass `given=True` and read "
    "`context.servers`. If the plugin reads a file or a registry, wrap its factory in one that "
    "first writes `context.servers` there."
)


@define(eq=False)
class _Party:
    """A server or client under test, with the announcements that it has received."""

    transport: Transport
    discovery: Discovery
    received: list[Datagram] = field(factory=list)
    arrived: anyio.Event = field(factory=anyio.Event)
    threads: list[int] = field(factory=list)
    """Id of the thread that delivered each announcement."""
    loop_thread: int = field(factory=threading.get_ident)

    def deliver(self, datagram: Datagram) -> None:
        self.threads.append(threading.get_ident())
        self.received.append(datagram)
        if self.threads[-1] == self.loop_thread:
            self.arrived.set()

    async def receive_directly(self) -> None:
        """Receive the announcements that are sent directly to the port of this server or client."""
        while True:
            for datagram in await self.transport.receive():
                self.deliver(datagram)

    async def listen(self) -> None:
        await self.discovery.listen(self.deliver)

    async def fresh_targets(self) -> Sequence[Address]:
        if isinstance(self.discovery, Refreshing):
            await self.discovery.refresh()
        return required_result("discovery", "targets", self.discovery.targets())

    async def first_targets(self) -> Sequence[Address]:
        """Wait for targets, because a registry may take a while to list a new server."""
        for _ in range(ATTEMPTS):
            if targets := await self.fresh_targets():
                return targets
            await anyio.sleep(ATTEMPT_S)
        raise AssertionError(
            "targets() returned no addresses, although another server is running. "
            f"{_ADDRESS_ADVICE}"
        )

    async def announce(self, body: bytes) -> None:
        targets = await self.fresh_targets()
        if getattr(self.transport, "medium", None) in ("udp", "tcp"):
            # Even a faulty plugin must not make the suite address other machines.
            targets = [target for target in targets if is_loopback(target[0])]
        self.transport.send([(target, body) for target in targets])


class DiscoverySuite(LoopSuite):
    """Conformance tests for a discovery plugin, run on both asyncio and trio.

    A discovery plugin supplies the addresses to announce to, and receives announcements. The server
    builds and encrypts its announcements, and sends them from its own port. Announcements may be
    lost or duplicated, so the tests send them repeatedly. Before each one they call `refresh`, if
    the plugin has it.
    """

    factory: ClassVar[DiscoveryFactory]
    transport: ClassVar[TransportFactory] = staticmethod(open_udp)
    given: ClassVar[bool] = False
    argument: ClassVar[str] = ""

    @classmethod
    def of(
        cls,
        factory: DiscoveryFactory,
        *,
        transport: TransportFactory = open_udp,
        given: bool = False,
        argument: str = "",
    ) -> type[Self]:
        """Return a test class for the discovery plugin that `factory` creates.

        Args:
            factory: Factory of the plugin under test.
            transport: Factory of the transport that carries the announcements.
            given: Whether the plugin needs the servers' addresses in `DiscoveryContext.servers`. If
                false, that field is empty.
            argument: Value of `DiscoveryContext.argument`, such as the URL of a registry.
        """
        made = {"factory": staticmethod(factory), "transport": staticmethod(transport)}
        return cls._of(**made, given=given, argument=argument)

    async def test_targets_are_addresses_whenever_they_are_asked_for(self) -> None:
        """Every call of `targets()` returns valid addresses.

        The server calls it for each announcement, in the middle of a turn.
        """
        async with self._parties(2) as (party, _other):
            await party.first_targets()
            for _ in range(3):
                targets = party.discovery.targets()
                assert targets, "targets() returned no addresses"
                for host, port in targets:
                    assert isinstance(host, str), f"a target's host must be a str, not {host!r}"
                    assert isinstance(port, int), f"a target's port must be an int, not {port!r}"
                    assert 0 < port < 65_536, f"invalid target port {port}"

    async def test_without_a_key_nothing_leaves_this_machine(self) -> None:
        """With `loopback_only`, every target is a loopback address.

        Trying out distinv without a key must not disturb other hosts on the network.
        """
        async with self._parties(2) as (party, _other):
            for host, _ in await party.first_targets() if self.transport is open_udp else ():
                assert is_ip_address(host), f"target {host!r} must be a numeric IP address"
                assert ip_address(host).is_loopback, f"target {host} is not a loopback address"

    async def test_two_servers_find_each_other(self) -> None:
        """Two servers receive each other's announcements intact and with the sender's address."""
        async with self._parties(2) as (one, two):
            for sender, receiver in ((one, two), (two, one)):
                await _announce_until_received(
                    sender, receiver, bytes(range(250)) * (ANNOUNCEMENT_BYTES // 250)
                )

    async def test_all_on_one_machine_hear_an_announcement(self) -> None:
        """Every server on a machine receives an announcement, although they share the port."""
        async with self._parties(3) as parties:
            for receiver in parties[1:]:
                await _announce_until_received(parties[0], receiver, b"to all")

    async def test_a_client_is_heard_and_need_not_listen(self) -> None:
        """A server receives a client's announcement.

        The client does not need to listen, because the servers reply to it directly.
        """
        async with self._parties(1, clients=1) as (server, client):
            await _announce_until_received(client, server, b"who is there?")

    async def test_announcements_are_delivered_in_the_event_loop(self) -> None:
        """`deliver` is called on the event loop, because the server's inbox is not thread-safe."""
        async with self._parties(2) as (one, two):
            await _announce_until_received(one, two, b"here")
            assert set(two.threads) == {two.loop_thread}, "deliver() was called from another thread"

    async def test_listening_ends_when_it_is_cancelled(self) -> None:
        """`listen()` can be cancelled, which is how a server stops, and can be called again."""
        async with self._parties(2, listening=False) as (one, two):
            for body in (b"once", b"again"):
                with anyio.move_on_after(DEADLINE_S) as scope:
                    async with anyio.create_task_group() as tasks:
                        tasks.start_soon(two.listen)
                        await anyio.wait_all_tasks_blocked()
                        await _announce_until_received(one, two, body)
                        tasks.cancel_scope.cancel()
                assert not scope.cancel_called, "listen() did not stop when it was cancelled"

    async def test_closing_twice_does_no_harm(self) -> None:
        """`aclose()` is idempotent, because cleanup after an error may run twice."""
        async with self._parties(1, listening=False) as (party,):
            await party.discovery.aclose()
            await party.discovery.aclose()

    async def test_another_may_open_where_one_was_closed(self) -> None:
        """The port can be reused after `aclose()`, so that a server can restart."""
        network = self._network()
        for _ in range(3):
            async with self._parties(2, network=network) as (one, two):
                await _announce_until_received(one, two, b"here")

    # --- helpers ------------------------------------------------------------------------------

    @asynccontextmanager
    async def _parties(
        self,
        servers: int,
        *,
        clients: int = 0,
        network: Network | None = None,
        listening: bool = True,
    ) -> AsyncIterator[Sequence[_Party]]:
        """Start servers and clients that receive on their own ports and through the plugin.

        If `listening` is false, `listen()` is not started for the last of them.
        """
        network = network or self._network()
        # A registry may be shared with other test runs, so each test has a cluster of its own.
        cluster_name = f"suite-{network.beacon_port}"
        async with AsyncExitStack() as stack:
            transports = []
            for number in range(servers + clients):
                context = TransportContext(network, number < servers, cluster_name=cluster_name)
                transports.append(await open_transport(self.transport, context, stack))
            known = tuple(transport.address for transport in transports[:servers])
            parties = []
            for number, transport in enumerate(transports):
                made = await self.factory(
                    DiscoveryContext(
                        network=network,
                        servers=known if self.given else (),
                        loopback_only=True,
                        server=number < servers,
                        argument=self.argument,
                        cluster_name=cluster_name,
                        name=f"party-{number + 1}",
                        address=transport.address,
                    )
                )
                stack.push_async_callback(close_shielded, made)
                parties.append(_Party(transport, made))
            failure: Exception | None = None
            async with anyio.create_task_group() as tasks:
                for party in parties:
                    tasks.start_soon(party.receive_directly)
                    if listening or party is not parties[-1]:
                        tasks.start_soon(party.listen)
                await anyio.wait_all_tasks_blocked()
                try:
                    yield parties
                except Exception as error:
                    failure = error  # Re-raised below, outside an exception group.
                tasks.cancel_scope.cancel()
            if failure is not None:
                raise failure

    def _network(self) -> Network:
        """Return network settings with an unused port for announcements."""
        return Network(port=0, beacon_port=free_port())


async def _announce_until_received(sender: _Party, receiver: _Party, body: bytes) -> None:
    """Repeat an announcement until it is received."""
    expected = (body, sender.transport.address)
    for _ in range(ATTEMPTS):
        receiver.arrived = anyio.Event()
        await sender.announce(body)
        with anyio.move_on_after(ATTEMPT_S):
            while expected not in receiver.received:
                await receiver.arrived.wait()
                receiver.arrived = anyio.Event()
            return
    others = [(data[:20], source) for data, source in receiver.received[:3]]
    targets = list(sender.discovery.targets())
    text = (
        f"none of the {ATTEMPTS} announcements from {sender.transport.address} to {targets} "
        f"arrived; the receiver got only these datagrams: {others}"
    )
    if not all(is_ip_address(host) for host, _ in targets):
        text += ". A target must have a numeric IP address, not a host name"
    elif receiver.transport.address not in targets:
        text += f". The receiver is at {receiver.transport.address}. {_ADDRESS_ADVICE}"
    raise AssertionError(text)
