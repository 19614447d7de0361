"""The machinery behind the `shop` fixture. The tests can be read without it.

ways.py     the ways in, and the marks that choose among them
shops.py    a store, a cluster or partitions, and their faults
tills.py    one asynchronous interface for every way in
network.py  lost replies and partitions
disk.py     power failures and stalled syncs
"""

from machinery.ways import (
    ASYNC_CLIENTS,
    CLUSTERS,
    ELECTING_CLUSTERS,
    ELECTING_SERVERS,
    EVERY_CLIENT,
    PARTITIONED_CLIENTS,
    SERVERS,
    SOON,
    on_one_server,
    through,
)

__all__ = [
    "ASYNC_CLIENTS",
    "CLUSTERS",
    "ELECTING_CLUSTERS",
    "ELECTING_SERVERS",
    "EVERY_CLIENT",
    "PARTITIONED_CLIENTS",
    "SERVERS",
    "SOON",
    "on_one_server",
    "through",
]
