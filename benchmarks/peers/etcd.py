"""A three-member etcd cluster, driven by the official Go client or by a Python client."""

import hashlib
import json
import os
import signal
import subprocess
import urllib.request
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import anyio.to_thread
from attrs import define, field

from benchmarks.harness.contexts import entered
from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import Load, PeerFailed, Promises, Responses, Work, calling
from benchmarks.peers.programs import (
    HOST,
    Program,
    Programs,
    free_ports,
    missing_dependency,
    running,
    until,
    version_of,
)
from distinv._util.hosts import format_address
from distinv.testing.processes import Place
from distinv.transport.api import Address

SOURCE = Path(__file__).with_name("etcdload.go")
GO_PACKAGES = Path("/usr/share/gocode")
"""Debian's directory for Go package sources."""
PROMISES = Promises(
    durable="synced by a majority",
    linearizable="updates and reads",
    once="no; a retry is applied again unless a transaction guards it",
)


@define(eq=False)
class Members:
    """Three running etcd members and the addresses for their clients."""

    programs: Programs
    addresses: Sequence[Address]
    directory: Path
    failed: Program | None = None

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids

    async def leader(self) -> int:
        """Return the index of the leader, once all running members agree on it."""
        found: set[int] = set()

        async def has_leader() -> bool:
            statuses = {}
            for index, address in enumerate(self.addresses):
                if self.programs.servers[index].process is not None:
                    statuses[index] = await anyio.to_thread.run_sync(status_of, address)
            leaders = {each.get("leader", "0") for each in statuses.values()}
            found.clear()
            found.update(
                index
                for index, each in statuses.items()
                if {each["header"]["member_id"]} == leaders
            )
            return len(found) == 1

        await until(has_leader, "etcd has no leader")
        return found.pop()

    async def kill_leader(self) -> None:
        self.failed = self.programs.servers[await self.leader()]
        self.failed.kill()

    async def pause_leader(self) -> None:
        self.failed = self.programs.servers[await self.leader()]
        os.kill(self.failed.pid, signal.SIGSTOP)

    async def restart(self) -> None:
        assert self.failed is not None
        self.failed.kill()
        self.failed.start()
        await self.leader()


def url_of(address: Address) -> str:
    return f"http://{format_address(address)}"


def status_of(address: Address) -> dict[str, Any]:
    """Return a member's status from its JSON gateway."""
    request = urllib.request.Request(f"{url_of(address)}/v3/maintenance/status", data=b"{}")
    with urllib.request.urlopen(request, timeout=1) as answer:
        status: dict[str, Any] = json.load(answer)
    return status


@asynccontextmanager
async def members(
    directory: Path, flags: Sequence[str] = (), places: Sequence[Place] = ()
) -> AsyncIterator[Members]:
    """Start the members on loopback, or else on the hosts of `places`."""
    places = places or [Place(reached_at=HOST)] * 3
    hosts = [str(place.reached_at).partition(":")[0] for place in places]
    ports = free_ports(6)
    addresses = list(zip(hosts, ports[:3]))
    peer_urls = [url_of(address) for address in zip(hosts, ports[3:])]
    names = [f"etcd-{index}" for index in range(3)]
    initial_cluster = ",".join(f"{name}={url}" for name, url in zip(names, peer_urls))
    servers = [
        Program(
            name,
            [
                *place.prefix,
                *("etcd", "--name", name, "--data-dir", str(directory / name)),
                *("--listen-client-urls", url_of(address)),
                *("--advertise-client-urls", url_of(address)),
                *("--listen-peer-urls", peer_url),
                *("--initial-advertise-peer-urls", peer_url),
                *("--initial-cluster", initial_cluster, "--log-level", "error"),
                *flags,
            ],
            directory / f"{name}.log",
        )
        for name, place, address, peer_url in zip(names, places, addresses, peer_urls)
    ]
    with running(servers) as programs:
        started = Members(programs, addresses, directory)
        await started.leader()
        yield started


# --- With the Go client -------------------------------------------------------------------------


def build() -> Path:
    """Build the Go load generator unless it is cached, and return its path. Raise PeerFailed."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "distinv-benchmarks"
    cache.mkdir(parents=True, exist_ok=True)
    built = cache / f"etcdload-{hashlib.sha256(SOURCE.read_bytes()).hexdigest()[:12]}"
    if not built.exists():
        go = {"GO111MODULE": "off", "GOPATH": f"{cache / 'go'}:{GO_PACKAGES}", "GOFLAGS": ""}
        done = subprocess.run(
            ["go", "build", "-o", str(built), str(SOURCE)],
            env=os.environ | go,
            capture_output=True,
            text=True,
        )
        if done.returncode:
            raise PeerFailed(f"cannot build etcdload.go: {done.stderr.strip()}")
    return built


@define(eq=False)
class GoCallers:
    """A `Load` generated by a program that logs its responses to a file."""

    program: subprocess.Popen[bytes]
    output_path: Path
    pids: Sequence[int] = field(init=False)

    def __attrs_post_init__(self) -> None:
        self.pids = (self.program.pid,)

    def responses(self) -> Responses:
        lines = self.output_path.read_bytes().rpartition(b"\n")[0].splitlines()
        pairs = (line.split() for line in lines)
        return [(int(at) / 1e6, int(took) / 1e6) for at, took in pairs]


@define(eq=False)
class LoadedByGo(Members):
    retry_ms: int | None = None

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        return self._load(work, callers)

    @asynccontextmanager
    async def _load(self, work: Work, callers: int) -> AsyncIterator[Load]:
        output_path = Path(mkdtemp(dir=self.directory), "answers")  # Loads can run side by side.
        log = self.directory / "callers.log"
        # Requests in flight when the leader dies get no response, so callers must retry soon. The
        # timeout grows with the number of callers to stay above the normal latency.
        timeout_ms = self.retry_ms or (200 + 2 * callers)
        command = [
            *(str(build()), "-callers", str(callers), "-timeout", f"{timeout_ms}ms"),
            *("-endpoints", ",".join(map(format_address, self.addresses))),
            *(() if work == "updates" else ("-read",)),
        ]
        with (
            output_path.open("wb") as output,
            log.open("ab") as errors,
            subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=errors
            ) as program,
        ):
            try:
                yield GoCallers(program, output_path)
            finally:
                assert program.stdin is not None
                program.stdin.close()


class Etcd:
    title = "etcd; official Go client with 4 connections"
    promises = PROMISES
    works: Sequence[Work] = ("updates", "linearizable reads")
    callers_max: int | None = None

    def __init__(
        self, name: str = "etcd", flags: Sequence[str] = (), retry_ms: int | None = None
    ) -> None:
        self.name = name
        self.flags = flags
        self.retry_ms = retry_ms

    def version(self) -> str:
        return version_of("etcd")

    def missing(self) -> str:
        reason = missing_dependency(["etcd"], apt="etcd-server") or missing_dependency(
            ["go"], apt="golang-go"
        )
        if not reason and not (GO_PACKAGES / "src/go.etcd.io/etcd/clientv3").is_dir():
            return "the etcd Go client is not installed; run apt-get install golang-etcd-server-dev"
        return reason

    @asynccontextmanager
    async def start(
        self, directory: Path, places: Sequence[Place] = ()
    ) -> AsyncIterator[LoadedByGo]:
        await anyio.to_thread.run_sync(build)
        async with members(directory, self.flags, places) as started:
            yield LoadedByGo(started.programs, started.addresses, directory, retry_ms=self.retry_ms)


# --- With a Python client -----------------------------------------------------------------------


@define(eq=False)
class LoadedByPython(Members):
    clients: Sequence[Any] = ()

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        clients = self.clients

        async def put(number: int, sku: str) -> None:
            await clients[number % len(clients)].put(sku.encode(), b"1")

        async def get(number: int, sku: str) -> None:
            await clients[number % len(clients)].get(sku.encode())

        return calling(put if work == "updates" else get, callers, SKUS)


class EtcdFromPython:
    name = "etcd-python"
    title = "etcd; aetcd (Python, asyncio) with one client per member"
    promises = PROMISES
    works: Sequence[Work] = ("updates", "linearizable reads")
    callers_max: int | None = None

    def version(self) -> str:
        return version_of("etcd")

    def missing(self) -> str:
        return missing_dependency(["etcd"], apt="etcd-server") or missing_dependency(
            modules=["aetcd"]
        )

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[LoadedByPython]:
        import aetcd

        async with (
            members(directory) as started,
            entered(aetcd.Client(*address) for address in started.addresses) as clients,
        ):
            yield LoadedByPython(started.programs, started.addresses, directory, clients=clients)
