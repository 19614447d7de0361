"""Conformance suite for transport plugins."""

import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import ClassVar, Self

import anyio
import pytest

from distinv.config import Limits, Network
from distinv.errors import ConfigError
from distinv.testing.conformance.loops import ATTEMPT_S, ATTEMPTS, DEADLINE_S, LoopSuite
from distinv.transport.addresses import EVERYWHERE
from distinv.transport.api import (
    Address,
    Datagram,
    GroupListener,
    GroupTransport,
    Transport,
    TransportContext,
    TransportFactory,
    WatchingTransport,
    reliability_of,
)
from distinv.transport.hosting import open_transport
from distinv.wire.endpoint import PAYLOAD_BYTES_MIN
from distinv.wire.frame import DATAGRAM_BYTES_MAX

ANY_PORT = Network(port=0)
BATCH = Limits().turn_datagrams
GROUP: Address = ("239.255.1.2", 4745)
BAD_ADDRESSES: Sequence[Address] = (
    ("not an..address", 1),  # DNS cannot encode an empty label, so no query is sent.
    ("127.0.0.1", 0),
    ("127.0.0.1", 70_000),
    ("127.0.0.1", -1),
    ("", 0),
)
"""Invalid addresses. A transport must tolerate them, because a peer can announce any address."""


class TransportSuite(LoopSuite):
    """Conformance tests for a transport plugin, run on both asyncio and trio.

    A transport may lose, duplicate and reorder datagrams, so the tests resend until a datagram
    arrives. It must not alter a datagram, report the wrong sender, raise on network errors, or
    prevent a server from stopping.
    """

    factory: ClassVar[TransportFactory]
    argument: ClassVar[str] = ""

    @classmethod
    def of(cls, factory: TransportFactory, *, argument: str = "") -> type[Self]:
        """Return a test class for the transport plugin that `factory` creates, run on loopback.

        Args:
            factory: Factory of the plugin under test.
            argument: Value of `TransportContext.argument`.
        """
        return cls._of(factory=staticmethod(factory), argument=argument)

    # --- addresses ----------------------------------------------------------------------------

    async def test_each_has_an_address_of_its_own(self) -> None:
        """Each transport has a valid, unique address, which its server announces to peers."""
        async with self._open(3) as transports:
            addresses = [transport.address for transport in transports]
            for host, port in addresses:
                assert isinstance(host, str), f"the host of an address must be a str, not {host!r}"
                assert 0 < port < 65_536, (
                    f"the transport must report the port that it is bound to, but it reports {port}"
                )
            assert len(set(addresses)) == 3, f"duplicate addresses: {addresses}"

    async def test_an_explicit_port_that_is_in_use_is_an_error(self) -> None:
        """An explicitly configured port that is in use raises `ConfigError`.

        Peers would not find the server if it fell back to another port.
        """
        async with self._open(1) as (first,):
            wanted = Network(port=first.address[1], port_explicit=True)
            with pytest.raises(ConfigError) as raised:
                async with self._open(1, wanted):
                    pass
            assert "\n" not in str(raised.value), "the error message must be a single line"

    async def test_the_default_port_gives_way(self) -> None:
        """If the default port is in use, a server falls back to a free port.

        A client always uses a free port.
        """
        async with self._open(1) as (first,):
            network = Network(port=first.address[1])
            for server in (True, False):
                async with self._open(1, network, server=server) as (other,):
                    taken = other.address
                assert taken != first.address, f"two transports share the address {taken}"

    async def test_a_closed_one_leaves_its_port(self) -> None:
        """Closing a transport releases its port, so that a restarted server can bind it again."""
        async with self._open(1) as (first,):
            wanted = Network(port=first.address[1], port_explicit=True)
        async with self._open(1, wanted) as (again,):
            address = again.address
        assert address == first.address, (
            f"the transport bound to {address} instead of the requested address {first.address}"
        )

    # --- datagrams ----------------------------------------------------------------------------

    @pytest.mark.parametrize("server", [True, False])
    async def test_payload_bytes_is_in_range(self, server: bool) -> None:
        """`payload_bytes` is a size with which a server or a client can start."""
        async with self._open(1, server=server) as (transport,):
            size = transport.payload_bytes
        assert isinstance(size, int), f"payload_bytes must be an int, not {size!r}"
        assert PAYLOAD_BYTES_MIN <= size <= DATAGRAM_BYTES_MAX, (
            f"payload_bytes is {size}, but must be from {PAYLOAD_BYTES_MIN} to {DATAGRAM_BYTES_MAX}"
        )

    @pytest.mark.parametrize("share", [0.0, 0.04, 0.5, 1.0])
    async def test_a_datagram_arrives_intact_and_from_its_sender(self, share: float) -> None:
        """Datagrams of up to `payload_bytes` arrive intact, with the address to reply to."""
        async with self._open(2) as (one, two):
            size = max(1, int(one.payload_bytes * share))
            data = bytes(number % 256 for number in range(size))
            source = await _send_to(two.address, one, two, data)
            assert source == one.address, (
                f"the transport reported the sender as {source} instead of {one.address}"
            )
            answered = await _send_to(source, two, one, data[::-1])
            assert answered == two.address, (
                f"the transport reported the wrong sender address for the reply: {answered}"
            )

    async def test_datagrams_come_from_the_bound_host(self) -> None:
        """Datagrams come from the bound host, even if the system would choose another one.

        Peers reply to the source address. A transport that opens connections must therefore bind
        them to `network.host`.
        """
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
            try:
                trial.bind(("127.0.0.2", 0))
            except OSError:
                pytest.skip("this system has no loopback address other than 127.0.0.1")
        async with (
            self._open(1, Network(host="127.0.0.2", port=0)) as (one,),
            self._open(1, Network(host="127.0.0.3", port=0)) as (two,),
        ):
            for sender, receiver, host in ((one, two, "127.0.0.2"), (two, one, "127.0.0.3")):
                source = await _send_to(receiver.address, sender, receiver, host.encode())
                assert source == sender.address == (host, sender.address[1]), (
                    f"the sender must bind {host} and reports the address {sender.address}, but "
                    f"its datagram came from {source}; bind every socket to network.host"
                )

    async def test_a_sender_on_all_interfaces_has_a_real_source_address(self) -> None:
        """A sender that is bound to 0.0.0.0 is reported with a host that peers can reply to."""
        async with (
            self._open(1, Network(host=EVERYWHERE, port=0)) as (one,),
            self._open(1) as (two,),
        ):
            source = await _send_to(two.address, one, two, b"from anywhere")
            # On a simulated network, 0.0.0.0 is an ordinary host that does not include loopback.
            loopback = ("127.0.0.1", source[1])
            is_simulated = loopback == two.address or await two.probe(loopback)
            assert source[0] != EVERYWHERE or is_simulated, (
                f"the transport reported the sender as {source}, which other machines cannot "
                "reply to; report the host that the datagram came from"
            )
            await _send_to(source, two, one, b"reply")

    async def test_a_client_receives_replies_at_its_source_address(self) -> None:
        """A client gets the replies to its source address, and sees the server as their sender."""
        async with self._open(1) as (server,), self._open(1, server=False) as (client,):
            source = await _send_to(server.address, client, server, b"request")
            answered = await _send_to(source, server, client, b"reply")
            assert answered == server.address, (
                f"the client reported the sender as {answered} instead of {server.address}"
            )

    async def test_a_reliable_path_delivers_in_order_without_loss(self) -> None:
        """Where `is_reliable()` returns True, datagrams that are sent once arrive once, in order.

        This test applies only to transports that implement `is_reliable()`.
        """
        async with self._open(2) as (one, two):
            is_reliable = reliability_of(one)
            for target in (two.address, *BAD_ADDRESSES):
                assert is_reliable(target) in (True, False), "is_reliable() must return a bool"
            await _send_to(two.address, one, two, b"first")
            if not is_reliable(two.address):
                return
            sent = [b"%d" % number for number in range(50)]
            one.send((two.address, data) for data in sent)
            arrived: list[bytes] = []
            with anyio.move_on_after(DEADLINE_S):
                while len(arrived) < len(sent):
                    arrived += [data for data, _ in await two.receive() if data != b"first"]
            assert arrived == sent, (
                "the transport claims to be reliable, but lost, duplicated or reordered datagrams"
            )

    async def test_a_named_server_replies_under_its_name(self) -> None:
        """A transport that sets `resolves_names` sends to a name, and reports replies under it."""
        async with self._open(1) as (server,), self._open(1, server=False) as (client,):
            if not getattr(client, "resolves_names", False):
                return
            named = ("localhost", server.address[1])
            source = await _send_to(named, client, server, b"request")
            answered = await _send_to(source, server, client, b"reply")
            assert answered == named, (
                f"the client reported the sender as {answered} instead of {named}"
            )

    async def test_three_hear_what_is_meant_for_them(self) -> None:
        """One `send()` call can address several peers, and each receives only its own datagrams."""
        async with self._open(3) as (one, two, three):
            received: dict[Address, set[bytes]] = {two.address: set(), three.address: set()}
            for _ in range(ATTEMPTS):
                one.send([(two.address, b"for two"), (three.address, b"for three")])
                for each in (two, three):
                    with anyio.move_on_after(ATTEMPT_S):
                        received[each.address] |= {data for data, _ in await each.receive()}
                if all(received.values()):
                    break
            for each, meant in ((two, b"for two"), (three, b"for three")):
                found = sorted(received[each.address])
                assert found == [meant], f"{each.address} received {found}, expected {meant!r}"

    async def test_a_burst_is_received_in_batches_of_bounded_size(self) -> None:
        """`receive()` limits the size of each batch, so that a burst cannot stall the server.

        The test resends dropped datagrams, but every received datagram must have been sent.
        """
        count = 4 * BATCH
        sent = [b"%d" % number for number in range(count)]
        async with self._open(2) as (one, two):
            arrived: set[bytes] = set()
            for _ in range(ATTEMPTS):
                missing = [data for data in sent if data not in arrived]
                one.send((two.address, data) for data in missing)  # Any iterable must work.
                while True:
                    batch: list[Datagram] = []
                    with anyio.move_on_after(ATTEMPT_S):
                        batch = await two.receive()
                    if not batch:
                        break
                    assert len(batch) <= BATCH, (
                        f"a batch of {len(batch)} exceeds the limit of {BATCH}"
                    )
                    arrived |= {data for data, _ in batch}
                if arrived >= set(sent):
                    break
            assert arrived <= set(sent), f"{min(arrived - set(sent))!r} was never sent"
            assert arrived == set(sent), (
                f"{count - len(arrived)} of {count} datagrams never arrived"
            )

    async def test_receive_returns_at_least_one(self) -> None:
        """`receive()` never returns an empty list, which would make the caller spin."""
        async with self._open(2) as (one, two):
            await _send_to(two.address, one, two, b"once")
            with anyio.move_on_after(ATTEMPT_S):
                while True:
                    assert await two.receive(), "receive() returned no datagrams"

    @pytest.mark.parametrize("target", BAD_ADDRESSES)
    async def test_what_cannot_be_sent_is_lost_and_nothing_is_raised(self, target: Address) -> None:
        """`send()` silently drops undeliverable datagrams.

        One bad address must not prevent the other datagrams in the same call from being sent.
        """
        async with self._open(3) as (one, two, three):
            closed = three.address
            await three.aclose()
            one.send([(target, b"to nobody"), (closed, b"gone"), (two.address, b"after that")])
            one.send([(two.address, b"x" * 70_000), (two.address, b""), (target, b"")])
            await _send_to(two.address, one, two, b"still there")

    # --- cancellation and closing -------------------------------------------------------------

    async def test_a_wait_that_is_cancelled_loses_nothing(self) -> None:
        """The transport keeps working after `receive()` is cancelled by a timeout."""
        async with self._open(2) as (one, two):
            with anyio.move_on_after(0.01) as scope:
                await two.receive()
            assert scope.cancelled_caught, "receive() returned although nothing was sent"
            await _send_to(two.address, one, two, b"later")

    async def test_what_is_there_survives_a_cancelled_wait(self) -> None:
        """A cancelled `receive()` does not lose datagrams that have already arrived."""
        async with self._open(2) as (one, two):
            await _send_to(two.address, one, two, b"first")  # Make sure that the path works.
            for _ in range(ATTEMPTS):
                batch: list[Datagram] = []
                one.send([(two.address, b"second")])
                with anyio.CancelScope() as scope:
                    scope.cancel()
                    batch = await two.receive()
                with anyio.move_on_after(ATTEMPT_S):
                    while not batch:
                        batch = [each for each in await two.receive() if each[0] == b"second"]
                if batch:
                    return
            raise AssertionError(
                f"cancelling receive() caused a datagram to be lost in all {ATTEMPTS} attempts"
            )

    async def test_closing_ends_the_wait(self) -> None:
        """`aclose()` makes a pending `receive()` raise `anyio.ClosedResourceError`."""
        async with self._open(1) as (transport,):
            ended: list[BaseException | None] = []

            async def wait() -> None:
                try:
                    await transport.receive()
                except Exception as error:
                    ended.append(error)
                else:
                    ended.append(None)

            with anyio.move_on_after(DEADLINE_S):
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(wait)
                    await anyio.wait_all_tasks_blocked()
                    await transport.aclose()
            assert ended, "receive() kept waiting after aclose()"
            assert isinstance(ended[0], anyio.ClosedResourceError), (
                f"expected ClosedResourceError, got {ended[0]!r}"
            )

    async def test_a_closed_one_stays_closed(self) -> None:
        """After `aclose()`, `send()` does nothing and `receive()` raises.

        Calling `aclose()` again is safe.
        """
        async with self._open(2) as (one, two):
            await one.aclose()
            await one.aclose()
            one.send([(two.address, b"too late")])
            with pytest.raises(anyio.ClosedResourceError), anyio.fail_after(DEADLINE_S):
                await one.receive()

    # --- probing ------------------------------------------------------------------------------

    async def test_a_probe_never_takes_the_living_for_dead(self) -> None:
        """`probe()` never reports a live peer as gone. A false report would cause an election."""
        async with self._open(2) as (one, two):
            for _ in range(3):
                with anyio.fail_after(DEADLINE_S):
                    gone = await one.probe(two.address)
                assert gone is False, (
                    f"{two.address} is open, so probe() should return False, but it returned "
                    f"{gone!r}"
                )

    async def test_a_probe_of_nobody_answers(self) -> None:
        """Probing a closed or invalid address returns a bool in time.

        The transport must still work afterwards.
        """
        async with self._open(3) as (one, two, three):
            await three.aclose()
            for target in (three.address, *BAD_ADDRESSES):
                with anyio.fail_after(DEADLINE_S):
                    gone = await one.probe(target)
                assert gone in (True, False), f"probe() of {target} returned {gone!r}"
            await _send_to(two.address, one, two, b"still there")

    async def test_a_wait_for_the_end_never_takes_the_living_for_dead(self) -> None:
        """The optional `wait_for_end()` waits while a peer runs, and tolerates any address."""
        async with self._open(2) as (one, two):
            if not isinstance(one, WatchingTransport):
                return
            for target in BAD_ADDRESSES:
                with anyio.move_on_after(ATTEMPT_S / len(BAD_ADDRESSES)):
                    await one.wait_for_end(target)
            with anyio.move_on_after(ATTEMPT_S):
                await one.wait_for_end(two.address)
                raise AssertionError(f"{two.address} is open, but wait_for_end() returned")
            await _send_to(two.address, one, two, b"still there")

    async def test_a_wait_for_the_end_returns_when_the_peer_closes(self) -> None:
        """The optional `wait_for_end()` returns once the peer that it watches is closed."""
        # A peer that is closed before the watch has reached it may go unnoticed.
        for patience_s in (ATTEMPT_S, 10 * ATTEMPT_S):
            async with self._open(2) as (one, two), anyio.create_task_group() as tasks:
                if not isinstance(one, WatchingTransport):
                    return
                tasks.start_soon(_close_after, patience_s, two)
                with anyio.move_on_after(2 * patience_s):
                    await one.wait_for_end(two.address)
                    return
        raise AssertionError("the peer was closed, but wait_for_end() did not return")

    # --- groups -------------------------------------------------------------------------------

    async def test_all_that_joined_a_group_hear_it_but_the_sender(self) -> None:
        """A group datagram reaches every member except the sender.

        This test applies only to transports that implement `join_group()`.
        """
        async with self._open(4) as transports:
            if not all(isinstance(each, GroupTransport) for each in transports):
                return
            members = [each for each in transports if isinstance(each, GroupTransport)]
            # The fourth member does not join.
            received = [each.join_group(GROUP) for each in members[:3]]
            sender = transports[0]
            data = b"all, from %d" % sender.address[1]  # Unique among parallel test runs.
            for listener in received[1:]:
                assert await _send_to(GROUP, sender, listener, data) == sender.address
            echo = await _source_of(data, received[0])
            assert echo is None, "the sender received its own group datagram"

    # --- helpers ------------------------------------------------------------------------------

    @asynccontextmanager
    async def _open(
        self, count: int, network: Network = ANY_PORT, *, server: bool = True
    ) -> AsyncIterator[Sequence[Transport]]:
        context = TransportContext(network, server, argument=self.argument, cluster_name="suite")
        async with AsyncExitStack() as stack:
            yield [await open_transport(self.factory, context, stack) for _ in range(count)]


async def _close_after(delay_s: float, transport: Transport) -> None:
    await anyio.sleep(delay_s)
    await transport.aclose()


async def _send_to(
    address: Address, sender: Transport, receiver: Transport | GroupListener, data: bytes
) -> Address:
    """Resend `data` until it arrives, and return the reported sender."""
    for _ in range(ATTEMPTS):
        sender.send([(address, data)])
        if (source := await _source_of(data, receiver)) is not None:
            return source
    raise AssertionError(f"{len(data)} bytes did not arrive at {address} in {ATTEMPTS} attempts")


async def _source_of(data: bytes, receiver: Transport | GroupListener) -> Address | None:
    """Wait briefly for `data`, and return its source address, or None if it does not arrive."""
    with anyio.move_on_after(ATTEMPT_S):
        while True:
            for received, source in await receiver.receive():
                if received == data:
                    return source
    return None
