"""The ways in to an inventory, and the marks that choose among them."""

import pytest
from support.sweeps import sweep

ASYNC_CLIENTS = ("asyncio", "trio", "shared-log")
"""`distinv.InventoryClient`. For "shared-log", it runs on asyncio, and the servers elect nobody."""

BLOCKING_CLIENTS = ("blocking-borrowed", "blocking-in-loop")
"""`distinv.sync.InventoryClient`. The caller borrows the socket, or the call runs in the loop."""

CLUSTERS = (*ASYNC_CLIENTS, *BLOCKING_CLIENTS, "http")
ELECTING_CLUSTERS = tuple(way for way in CLUSTERS if way != "shared-log")

SERVERS = ASYNC_CLIENTS
"""Each way in which a server can run, for a test whose outcome does not depend on the client."""

ELECTING_SERVERS = tuple(way for way in SERVERS if way != "shared-log")
"""Those of `SERVERS` that have a leader and followers."""

EVERY_WAY = ("store", *CLUSTERS)

PARTITIONED_CLIENTS = ("partitioned-asyncio", "partitioned-trio", "partitioned-blocking")
"""Both kinds of `PartitionedClient`. "MUG" and "CUP" are in different partitions."""

EVERY_CLIENT = (*ASYNC_CLIENTS, *BLOCKING_CLIENTS, "blocking-trio", *PARTITIONED_CLIENTS)
"""Each client that takes a timeout. Those that are not in `EVERY_WAY` run only where named."""

WITH_THREADS = (*BLOCKING_CLIENTS, "blocking-trio", "partitioned-blocking")
"""The clients that have an event loop of their own, and so need real sockets."""

SERVERS_ON_TRIO = ("trio", "partitioned-trio")

SOON = 0.2
"""The timeout of a call that cannot succeed, in seconds of virtual time."""

on_one_server = pytest.mark.parametrize("server_count", [1], ids=["one server"])
"""Mark a test that has no use for three servers, which take longer to start."""


def through(*ways: str) -> pytest.MarkDecorator:
    """Run a test only through these ways in. Without this mark, it runs through all of them."""
    return pytest.mark.parametrize("way", cases_of(ways))


def cases_of(ways: tuple[str, ...]) -> list[object]:
    """Mark the ways in as slow, except the store and the first cluster."""
    return sweep(ways, default=2 if ways[0] == "store" else 1)
