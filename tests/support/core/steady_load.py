"""Continuous writes to a `CoreCluster`."""

from collections.abc import Callable
from typing import Any

from support.core.core_harness import MS, CoreCluster


def repeat_every(cluster: CoreCluster, every_ms: int, what: Callable[[int], None]) -> None:
    numbers = iter(range(1_000, 1_000_000))

    def do() -> None:
        what(next(numbers))
        cluster.after(every_ms * MS, do)

    do()


def write_as_clients_do(cluster: CoreCluster) -> None:
    """Write continuously, except during a leadership transfer, when the client handler accepts no
    commands.
    """

    def write(number: int) -> None:
        role: Any = cluster.leader.node.role if cluster.leader is not None else None
        if role is not None and not role.transferring:
            cluster.leader.submit(number)

    repeat_every(cluster, 25, write)
