"""Shared fixtures of the fuzz targets: small limits, a healthy cluster, and an intruder.

The network loses nothing and no server fails, so any failure is caused by the fuzzer's inputs.
"""

from random import Random

from attrs import evolve

from distinv import config
from distinv.config import Config
from distinv.credentials import Credential
from distinv.entry import NodeId
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import EndpointHost, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.keyring import seal_for


def tight() -> Config:
    """Return a configuration whose limits are so small that a few thousand datagrams reach them."""
    base = config.test()
    limits = evolve(
        base.limits,
        peers_max=64,
        sessions_max=128,
        servers_max=8,
        pending_commands=256,
        pending_reads=256,
        bootstrap_rejections_max=8,
        notices_max=32,
        keys_max=500,
        session_results_bytes=20_000,
        message_bytes=1 << 20,
        link_queue_bytes=1 << 20,
        link_reorder_bytes=256 << 10,
        link_window_bytes=64 << 10,
        log_cache_bytes=1 << 20,
        levels_cached=1_000,
        locations_max=100,
        log_keep_entries=8,
        snapshot_chunk_bytes=16 << 10,
        snapshot_bytes_max=1 << 20,
        snapshot_receivers=2,
    )
    timing = evolve(base.timing, compact_us=200_000, snapshot_rest_us=2_000_000)
    return evolve(base, limits=limits, timing=timing)


def tight_network(seed: int, *, sealed: bool) -> VirtualNetwork:
    """Return a network with `tight` limits and, if `sealed`, a cluster key."""
    key = Random(f"key {seed}").randbytes(32) if sealed else None
    return VirtualNetwork(seed, config=tight(), key=key, now=1_000)


def start_server(net: VirtualNetwork, number: int, election: str) -> Server:
    """Start an uninitialized server that expects a cluster of three."""
    server = Server(net, number, expect=3, election=election)
    server.start()
    return server


def start_cluster(net: VirtualNetwork, election: str) -> list[Server]:
    """Start three servers and wait until their leader accepts requests."""
    servers = [start_server(net, number, election) for number in (1, 2, 3)]
    if not net.run(30_000_000, lambda: any(each.serves for each in servers)):
        raise AssertionError("three servers on a perfect network did not form a cluster")
    net.run(100_000)
    return servers


class Intruder(EndpointHost):
    """A peer that has the cluster key or a `credential`, and sends arbitrary messages."""

    def __init__(
        self,
        net: VirtualNetwork,
        address: Address,
        node: NodeId | None = None,
        credential: Credential | None = None,
    ) -> None:
        options = {} if credential is None else {"seal": seal_for(credential)}
        super().__init__(net, address, net.endpoint(node or net.new_id(), **options))

    def greet(self, node: NodeId, address: Address) -> bool:
        """Complete the handshake, so that the server does not drop forged datagrams as stale."""
        for _ in range(8):
            self.endpoint.connect(node, address, self.network.now)
            self.wake()
            if self.network.run(300_000, lambda: self.endpoint.connected(node)):
                self.network.run(2_000)  # Let the last handshake message arrive.
                return True
        return False

    def forge(self, boot: int, chunks: bytes) -> bytes:
        """Wrap `chunks` in a valid datagram. `boot` is the boot id of the receiver."""
        return self.endpoint._datagram(boot, chunks)
