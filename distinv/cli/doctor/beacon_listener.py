"""Passive listener for server beacons, used by `distinv doctor`.

A client only sees the servers of its own cluster. This listener sees every server that uses the
same key, in any cluster, and it notices the presence of servers that use other keys.
"""

import argparse
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from random import Random

import anyio
from attrs import define, evolve, field, frozen

from distinv._util.clock import monotonic_us
from distinv._util.entropy import random_id
from distinv._util.hosts import host_rank
from distinv._util.plugin_errors.startup_failures import blaming
from distinv.cli.options import client_transport_of, config_of, secret_of, transport_of
from distinv.config import Config, Network
from distinv.credentials import Credential
from distinv.discovery.api import Discovery, DiscoveryContext, DiscoveryFactory
from distinv.discovery.guarded import GuardedDiscovery
from distinv.entry import NodeId
from distinv.errors import BadDatagram, ConfigError, PluginError
from distinv.plugins.manager import Plugins
from distinv.plugins.references import load_choice
from distinv.transport.addresses import choose_binding
from distinv.transport.api import Address, Datagram, TransportContext, TransportFactory
from distinv.transport.hosting import open_transport
from distinv.transport.resolve import NameNotFound, resolve
from distinv.transport.udp import open_udp
from distinv.wire.codec import decode_untrusted
from distinv.wire.endpoint import Endpoint
from distinv.wire.events import Notice
from distinv.wire.frame import parse_header_untrusted
from distinv.wire.keyring import seal_for
from distinv.wire.messages import Beacon


@frozen
class SeenServer:
    """A server process, as described by its beacon."""

    node: NodeId
    boot: int
    """Id of this run of the process. It tells apart two processes with the same server id."""
    address: Address
    name: str
    cluster: str
    cluster_id: int
    """The cluster id, or 0 while the server is uninitialized."""
    expect: int
    """Number of servers required to bootstrap the cluster; 0 means as many as are found."""
    speaks: tuple[int, int]
    awaits_init: bool = False


@frozen(kw_only=True)
class Observations:
    """Network observations for `distinv doctor`, such as beacons and closed ports."""

    servers: tuple[SeenServer, ...] = ()
    notices: tuple[Notice, ...] = ()
    listen_error: str = ""
    """Reason why beacons could not be received, or an empty string."""
    given: tuple[Address, ...] = ()
    """Server addresses that the user listed."""
    closed: tuple[Address, ...] = ()
    """Addresses at which the server's port turned out to be closed."""
    local_only: bool = False
    """Whether discovery was limited to this machine because there is no key."""
    beacon_port: int = 4746
    transports: Mapping[int, str | None] = field(factory=dict)
    """The medium by which the client reaches each server."""
    tried: str = ""
    """The transports with which the client looked for the given addresses, as text."""
    working_transport: str = ""
    """A transport on which the servers respond, although they do not on the chosen one."""

    @property
    def uses_tcp(self) -> bool:
        return "tcp" in self.transports.values()

    def duplicates(self) -> list[list[SeenServer]]:
        """Return groups of processes that share a server id. Skip processes whose port is
        closed.
        """
        found: dict[tuple[NodeId, str], dict[int, SeenServer]] = {}
        for each in self.servers:
            if each.address not in self.closed:
                found.setdefault((each.node, each.cluster), {})[each.boot] = each
        several = [list(runs.values()) for runs in found.values()]
        return [runs for runs in several if len({run.address for run in runs}) > 1]


@define(eq=False)
class BeaconListener:
    """Receiver of beacons from the beacon port or a discovery plugin. It never sends."""

    config: Config
    key: bytes | Credential | None
    discovery: str | None = None
    """Name of the discovery plugin, or None for the built-in beacons."""
    cluster_name: str = ""
    _endpoint: Endpoint = field(init=False)
    _servers: dict[tuple[NodeId, int], SeenServer] = field(factory=dict)
    _notices: dict[tuple[str, Address], Notice] = field(factory=dict)
    listen_error: str = ""

    def __attrs_post_init__(self) -> None:
        self._endpoint = Endpoint(
            self_id=random_id(),
            boot=random_id(),
            seal=seal_for(self.key),
            random=Random(0),  # Unused, because the listener never sends.
            timing=self.config.timing,
            limits=self.config.limits,
            payload_bytes=self.config.network.payload_bytes,
        )

    @property
    def servers(self) -> tuple[SeenServer, ...]:
        return tuple(self._servers.values())

    @property
    def notices(self) -> tuple[Notice, ...]:
        return tuple(self._notices.values())

    @property
    def duplicate_addresses(self) -> list[Address]:
        """Addresses that share a server id with another address. Some may be out of date."""
        several = Observations(servers=self.servers).duplicates()
        return [run.address for runs in several for run in runs]

    async def listen(self, *, insecure: bool) -> None:
        """Listen until cancelled. Errors, such as a busy port, are stored in `listen_error`."""
        network, keyed = self.config.network, self.key is not None
        try:
            binding = await choose_binding(
                network, bind=None, has_key=keyed, insecure=insecure, servers=()
            )
            context = DiscoveryContext(
                network=binding.network,
                servers=(),
                loopback_only=binding.loopback_only,
                server=False,
                cluster_name=self.cluster_name,
                address=(binding.network.host, 0),
            )
            with blaming("discovery"):
                found = await self._open_discovery(context)
            discovery = GuardedDiscovery(found, self.config, self._record_error)
        except (ConfigError, PluginError) as error:
            self.listen_error = str(error)
            return
        try:
            await discovery.listen(self.receive)
        finally:
            with anyio.CancelScope(shield=True):
                await discovery.aclose()

    async def _open_discovery(self, context: DiscoveryContext) -> Discovery:
        """Open the discovery as a server only if it receives announcements on its own socket.

        Any other discovery may be a registry, which would list this process as a server.
        """
        choice = load_choice("discovery", self.discovery or "beacon")
        factory: DiscoveryFactory = Plugins().load("discovery", choice)
        found = await factory(context)
        if getattr(found, "medium", None) is None:
            return found
        with anyio.CancelScope(shield=True):
            await found.aclose()
        return await factory(evolve(context, server=True))

    def _record_error(self, text: str, error: Exception) -> None:
        self.listen_error = f"{text}: {error!r}"

    def receive(self, datagram: Datagram) -> None:
        """Process one untrusted datagram, and record its sender if it is a beacon."""
        data, address = datagram
        arrived = self._endpoint.receive_untrusted(data, address, monotonic_us())
        for event in self._endpoint.take_events():
            if isinstance(event, Notice) and len(self._notices) < self.config.limits.notices_max:
                self._notices.setdefault((event.kind, event.address), event)
        for incoming in arrived:
            try:
                message = decode_untrusted(incoming.body)
            except BadDatagram:
                continue
            if isinstance(message, Beacon):
                boot = parse_header_untrusted(data).sender_boot
                self._keep(incoming.peer, boot, address, message)

    def _keep(self, node: NodeId, boot: int, address: Address, beacon: Beacon) -> None:
        known = self._servers.get((node, boot))
        if known is not None and host_rank(known.address[0]) < host_rank(address[0]):
            address = known.address  # One process sends beacons over both IPv4 and IPv6.
        if known is None and len(self._servers) >= self.config.limits.servers_max:
            self._servers.pop(next(iter(self._servers)))
        self._servers[node, boot] = SeenServer(
            node,
            boot,
            address,
            beacon.server_name,
            beacon.cluster_name,
            beacon.cluster_id,
            beacon.expect,
            (beacon.oldest_protocol, beacon.newest_protocol),
            beacon.awaits_init,
        )


async def probe_with_options(
    options: argparse.Namespace, addresses: Sequence[Address]
) -> tuple[Address, ...]:
    """Like `closed_addresses`, with the transports and the binding of the command's client."""
    binding = await choose_binding(
        config_of(options).network,
        bind=None,
        has_key=secret_of(options) is not None,
        insecure=options.insecure,
        servers=(),
    )
    factory = transport_of(options)
    closed = await closed_addresses(addresses, binding.network, factory, options.cluster)
    if closed and client_transport_of(options) is None:
        tcp = Plugins().transport("tcp")
        return await closed_addresses(closed, binding.network, tcp, options.cluster)
    return closed


async def closed_addresses(
    addresses: Sequence[Address],
    network: Network,
    factory: TransportFactory = open_udp,
    cluster_name: str = "",
) -> tuple[Address, ...]:
    """Return the addresses at which, according to the transport, no process is listening."""
    if not addresses:
        return ()
    closed = []
    context = TransportContext(evolve(network, port=0), server=False, cluster_name=cluster_name)
    async with AsyncExitStack() as stack:
        transport = await open_transport(factory, context, stack)
        for host, port in addresses:
            try:
                found = await resolve(host, port)
            except NameNotFound:
                continue
            if all([await transport.probe(address) for address in found]):
                closed.append((host, port))
    return tuple(dict.fromkeys(closed))
