"""Systems comparable to distinv, which the suite starts and puts under load."""

from benchmarks.peers.api import Peer, StockSystem
from benchmarks.peers.echo import Echo
from benchmarks.peers.etcd import Etcd, EtcdFromPython
from benchmarks.peers.jetstream import JetStream
from benchmarks.peers.ours import Distinv
from benchmarks.peers.postgresql import POSTGRESQL, POSTGRESQL_EARLY
from benchmarks.peers.redis_aof import RedisAof
from benchmarks.peers.syncobj import PySyncObj

PEERS: dict[str, Peer] = {
    peer.name: peer
    for peer in (
        Distinv(),
        Echo(),
        Etcd(),
        EtcdFromPython(),
        JetStream(),
        RedisAof(),
        PySyncObj("journal"),
        PySyncObj("synced"),
        PySyncObj("memory"),
    )
}
"""All peers by name. distinv comes first because it is the baseline."""

STOCK_SYSTEMS: dict[str, StockSystem] = {
    system.name: system for system in (Distinv(), POSTGRESQL, POSTGRESQL_EARLY)
}
"""The systems that can ship whole orders: distinv and its alternatives for a shop."""
