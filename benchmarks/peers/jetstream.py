"""NATS JetStream: a stream with three replicas, each of which syncs every message."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

from attrs import define

from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import Load, Promises, Work, calling
from benchmarks.peers.programs import (
    HOST,
    Program,
    Programs,
    free_ports,
    missing_dependency,
    program_path,
    running,
    until,
    version_of,
)

SETTINGS = """
server_name: {name}
listen: "127.0.0.1:{port}"
jetstream: {{ store_dir: "{directory}", sync_interval: always }}
cluster: {{ name: compared, listen: "127.0.0.1:{inner}", routes: [{routes}] }}
"""


@define(eq=False)
class Running:
    programs: Programs
    stream: Any

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        publish = self.stream.publish
        return calling(lambda _, sku: publish(f"stock.{sku}", b"-1", timeout=10), callers, SKUS)


class JetStream:
    name = "jetstream"
    title = "NATS JetStream; nats-py with one connection to the stream leader"
    promises = Promises(
        durable="synced by a majority (`sync_interval: always`)",
        linearizable="updates only; reads may be stale",
        once="within two minutes, if the message has an id",
    )
    works: Sequence[Work] = ("updates",)
    callers_max: int | None = None

    def version(self) -> str:
        return version_of("nats-server")

    def missing(self) -> str:
        return missing_dependency(["nats-server"], ["nats"])

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Running]:
        import nats

        ports = free_ports(6)
        ports, inner = ports[:3], ports[3:]
        routes = ", ".join(f'"nats://{HOST}:{port}"' for port in inner)
        servers = []
        for index in range(3):
            name = f"nats-{index}"
            settings = directory / f"{name}.conf"
            settings.write_text(
                SETTINGS.format(
                    name=name,
                    port=ports[index],
                    inner=inner[index],
                    routes=routes,
                    directory=directory / name,
                )
            )
            command = [program_path("nats-server") or "", "-c", str(settings)]
            servers.append(Program(name, command, directory / f"{name}.log"))
        with running(servers) as programs:
            leading: list[int] = []

            async def silent(_: Exception) -> None:
                """Ignore errors, which are expected while the servers start."""

            async def made() -> bool:
                async with await nats.connect(
                    f"nats://{HOST}:{ports[0]}", allow_reconnect=False, error_cb=silent
                ) as client:
                    stream = await client.jetstream().add_stream(
                        name="stock", subjects=["stock.*"], num_replicas=3
                    )
                    leader = stream.cluster.leader if stream.cluster else None
                    leading.append(int((leader or "").rpartition("-")[2]))
                return True

            await until(made, "JetStream did not create the stream")
            address = f"nats://{HOST}:{ports[leading[-1]]}"
            async with await nats.connect(address) as client:
                yield Running(programs, client.jetstream())
