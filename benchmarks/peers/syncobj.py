"""PySyncObj, which replicates a Python object across three processes. Callers run in the leader."""

import json
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from importlib.metadata import version as installed_version
from pathlib import Path

import anyio
from attrs import define, field

from benchmarks.peers.api import Load, Promises, Responses, Work
from benchmarks.peers.programs import (
    Program,
    Programs,
    free_ports,
    missing_dependency,
    running,
    until,
)

VARIANTS = {
    "journal": (
        "a journal and default settings",
        "written to a memory-mapped file by a majority, not synced",
        "updates only, unless a machine fails; reads are local",
    ),
    "synced": (
        "no batching and a journal patched to sync every entry",
        "synced by a majority, but votes are not",
        "updates only; reads are local",
    ),
    "memory": (
        "no batching and no journal",
        "in memory only",
        "updates only, unless a server restarts; reads are local",
    ),
}
"""The setup, durability and linearizability of each variant.

By default, PySyncObj sends a batch ten times per second (`appendEntriesUseBatch`), which dominates
the latency when there are few callers.
"""


@define(eq=False)
class InnerCallers:
    """A `Load` that runs inside a server and reports its responses only after it stops."""

    output_path: Path
    pids: Sequence[int] = ()
    _responses: list[tuple[float, float]] = field(factory=list)

    def responses(self) -> Responses:
        return self._responses

    async def finish(self) -> None:
        async def done() -> bool:
            self._responses[:] = [
                (at, took) for at, took in json.loads(self.output_path.read_text())
            ]
            return True

        await until(done, "PySyncObj's callers did not stop")


@define(eq=False)
class Running:
    programs: Programs
    leader: Program
    directory: Path
    rounds: int = 0

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        return self._load(callers)

    @asynccontextmanager
    async def _load(self, callers: int) -> AsyncIterator[Load]:
        self.rounds += 1
        load = InnerCallers(self.directory / f"answers-{self.rounds}")
        self._send(f"{callers} {load.output_path}")
        yield load
        self._send("stop")
        await load.finish()

    def _send(self, line: str) -> None:
        assert self.leader.process is not None
        assert self.leader.process.stdin is not None
        self.leader.process.stdin.write(line.encode() + b"\n")
        self.leader.process.stdin.flush()


class PySyncObj:
    works: Sequence[Work] = ("updates",)
    callers_max: int | None = None

    def __init__(self, variant: str) -> None:
        self._variant = variant
        self.name = "pysyncobj" if variant == "journal" else f"pysyncobj-{variant}"
        what, durable, linearizable = VARIANTS[variant]
        self.title = f"PySyncObj with {what}; callers run in the leader"
        self.promises = Promises(
            durable=durable,
            linearizable=linearizable,
            once="no",
        )

    def version(self) -> str:
        return installed_version("pysyncobj")

    def missing(self) -> str:
        return missing_dependency(modules=["pysyncobj"])

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Running]:
        ports = free_ports(3)
        servers = []
        for port in ports:
            others = [str(other) for other in ports if other != port]
            command = [
                *(sys.executable, "-m", "benchmarks.peers.syncobj_node"),
                *(self._variant, str(directory), str(port)),
            ]
            servers.append(
                Program(f"pysyncobj {port}", [*command, *others], directory / f"{port}.log")
            )
        with running(servers) as programs:

            def leading() -> list[Program]:
                return [server for server in servers if server.last_log_line() == "leads"]

            async def led() -> bool:
                return len(leading()) == 1

            await until(led, "PySyncObj has no leader")
            await anyio.sleep(0.5)  # Give the followers time to learn of the leader.
            yield Running(programs, leading()[0], directory)
