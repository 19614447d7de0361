"""A Redis primary that syncs every write and waits for one of two replicas."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from benchmarks.harness.contexts import entered
from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import Load, Promises, Work, calling
from benchmarks.peers.programs import (
    HOST,
    Loadable,
    Program,
    free_ports,
    missing_dependency,
    running,
    until,
    version_of,
)

WAITAOF_SINCE = (7, 2)
"""First Redis version that can wait for a replica to sync."""


@asynccontextmanager
async def decreasing(port: int, wait: Sequence[Any], callers: int) -> AsyncIterator[Load]:
    """Run callers that decrement a key and then send the command `wait` to await replication.

    That command blocks its connection, so each caller has its own.
    """
    from redis.asyncio import Redis

    async with entered(Redis(host=HOST, port=port) for _ in range(callers)) as clients:

        async def decrease(number: int, sku: str) -> None:
            pipeline = clients[number].pipeline(transaction=False)
            pipeline.decrby(sku, 1)
            pipeline.execute_command(*wait)
            await pipeline.execute()

        async with calling(decrease, callers, SKUS) as load:
            yield load


class RedisAof:
    name = "redis"
    works: Sequence[Work] = ("updates",)
    callers_max: int | None = None

    @property
    def syncs_replica(self) -> bool:
        numbers = (self.version() or "0").split(".")
        return tuple(map(int, numbers[:2])) >= WAITAOF_SINCE

    @property
    def title(self) -> str:
        wait = "WAITAOF 1 1" if self.syncs_replica else "WAIT 1"
        return f"Redis with AOF `always` and `{wait}`; redis-py (asyncio)"

    @property
    def promises(self) -> Promises:
        synced = "synced by the primary and one replica"
        held = "synced by the primary; one replica has it in memory"
        return Promises(
            durable=synced if self.syncs_replica else held,
            linearizable="no; a failover may lose acknowledged updates",
            once="no",
        )

    def version(self) -> str:
        return version_of("redis-server")

    def missing(self) -> str:
        return missing_dependency(["redis-server"], apt="redis-server") or missing_dependency(
            modules=["redis"]
        )

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Loadable]:
        from redis.asyncio import Redis

        ports = free_ports(3)
        servers = []
        for index, port in enumerate(ports):
            name = f"redis-{index}"
            (directory / name).mkdir()
            command = [
                *("redis-server", "--port", str(port), "--bind", HOST),
                *("--dir", str(directory / name), "--save", ""),
                *("--appendonly", "yes", "--appendfsync", "always"),
                *("--repl-diskless-sync-delay", "0"),
                *(("--replicaof", HOST, str(ports[0])) if index else ()),
            ]
            servers.append(Program(name, command, directory / f"{name}.log"))
        with running(servers) as programs:

            async def replicated() -> bool:
                async with Redis(host=HOST, port=ports[0]) as client:
                    info: dict[str, Any] = await client.info("replication")
                    online = [info.get(f"slave{index}", {}).get("state") for index in range(2)]
                    return online == ["online", "online"]

            await until(replicated, "the two Redis replicas were not online")
            wait = ("WAITAOF", 1, 1, 0) if self.syncs_replica else ("WAIT", 1, 0)
            yield Loadable(programs, lambda _, callers: decreasing(ports[0], wait, callers))
