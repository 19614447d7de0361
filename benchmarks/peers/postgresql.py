"""A PostgreSQL primary with two standbys, one of which must sync each commit.

Each order is a single call to a function in `postgresql.sql` that does the same work as distinv.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from signal import Signals
from typing import Any

import anyio
from attrs import define, frozen

from benchmarks.contexts import entered
from benchmarks.peers.api import Order, PeerFailed, Promises, Ship
from benchmarks.peers.programs import (
    HOST,
    Program,
    Programs,
    as_user,
    free_ports,
    missing_dependency,
    program_path,
    running,
    until,
    version_of,
)
from benchmarks.workload import PLENTY, SKUS

SCHEMA = Path(__file__).with_suffix(".sql")
DEBIAN = Path("/usr/lib/postgresql")
"""Debian's directory for the server binaries, by version. They are not on the PATH."""
USER = "postgres"
"""The system user and the database user. PostgreSQL cannot run as root."""
CONNECTIONS = 128
"""Maximum number of connections. Additional callers share them, as in a connection pool."""
SETTINGS = {
    "synchronous_standby_names": (
        "ANY 1 (s1, s2)",
        "a commit waits for the primary and either standby, which form a majority",
    ),
    "synchronous_commit": (
        "on",
        "the standby must sync the commit, not just receive it (the default)",
    ),
    "shared_buffers": ("512MB", "keeps all data in memory"),
    "max_wal_size": ("4GB", "avoids checkpoints during a measurement"),
    "checkpoint_timeout": ("30min", "avoids checkpoints during a measurement"),
    "random_page_cost": (
        "1.1",
        "pages are in memory; with the default of 4, each order scans the whole stock table",
    ),
    "plan_cache_mode": ("force_generic_plan", "plans each statement only once"),
    "max_connections": (
        str(CONNECTIONS + 10),
        "allows for the callers' connections plus monitoring",
    ),
}
"""Explicit server settings, each with its value and the reason for it."""


@define(eq=False)
class Running:
    programs: Programs
    port: int
    call: str
    """SQL statement that ships an order, given its key, SKUs and quantities."""

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids

    @asynccontextmanager
    async def shipping(self, callers: int) -> AsyncIterator[Ship]:
        """Ship orders through a pool of connections, each with one prepared statement."""
        from asyncpg import RaiseError

        count = min(callers, CONNECTIONS)
        async with entered(connected(self.port) for _ in range(count)) as connections:
            idle = [await connection.prepare(self.call) for connection in connections]
            turn = asyncio.Semaphore(len(idle))  # Callers are served in FIFO order.

            async def ship_order(_: int, order: Order) -> bool:
                async with turn:
                    call = idle.pop()
                    try:
                        await call.fetchval(order.key, order.skus, [1] * len(order.skus))
                    except RaiseError:
                        return False
                    finally:
                        idle.append(call)
                return True

            yield ship_order

    async def receive(self, stock: Mapping[str, int]) -> None:
        async with connected(self.port) as connection:
            await connection.executemany(
                "insert into stock (sku, on_hand) values ($1, $2)", list(stock.items())
            )
            await connection.execute("vacuum analyze stock")  # Update the planner's statistics.

    async def on_hand(self) -> Mapping[str, int]:
        async with connected(self.port) as connection:
            return dict(await connection.fetch("select sku, on_hand from stock"))

    async def replicated(self) -> bool:
        """Return whether both standbys are streaming and eligible to confirm commits."""
        async with connected(self.port) as connection:
            count = await connection.fetchval(
                "select count(*) from pg_stat_replication"
                " where state = 'streaming' and sync_state = 'quorum'"
            )
        return bool(count == 2)


@asynccontextmanager
async def connected(port: int) -> AsyncIterator[Any]:
    import asyncpg

    connection = await asyncpg.connect(host=HOST, port=port, user=USER, database=USER, ssl=False)
    try:
        yield connection
    finally:
        await connection.close()


def program(name: str) -> str:
    """Return the path of the newest installed version of a program, or else its bare name."""
    versions = sorted(DEBIAN.glob(f"*/bin/{name}"), key=lambda path: float(path.parts[-3]))
    return str(versions[-1]) if versions else program_path(name) or name


def owner() -> str:
    """Return the user to run the servers as, or an empty string unless we are root."""
    return USER if os.geteuid() == 0 else ""


async def create(directories: Sequence[Path]) -> None:
    """Create the same empty database in each directory, since standbys start as copies.

    Raise PeerFailed if a command fails.
    """
    first, *others = map(str, directories)
    create = ["--username", USER, "--auth", "trust", "--no-sync", "--no-locale", "--encoding=UTF8"]
    commands = [[program("initdb"), "--pgdata", first, *create]]
    commands += [["cp", "--archive", f"{first}/.", other] for other in others]
    for command in commands:
        done = await anyio.run_process([*as_user(owner()), *command], check=False)
        if done.returncode:
            raise PeerFailed(f"{command[0]} failed: {done.stderr.decode(errors='replace').strip()}")


@frozen
class PostgreSql:
    name: str
    title: str
    promises: Promises
    call: str

    def version(self) -> str:
        return version_of(program("postgres"))

    def missing(self) -> str:
        return (
            missing_dependency([program("postgres")], apt="postgresql")
            or missing_dependency(["setpriv"], apt="util-linux")
            or missing_dependency(modules=["asyncpg"])
        )

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Running]:
        ports = free_ports(3)
        names = ("s0", "s1", "s2")
        directory.chmod(0o711)  # The PostgreSQL user must be able to reach its files.
        for name in names:
            (directory / name).mkdir(0o700)
            if owner():
                shutil.chown(directory / name, owner(), owner())
        await create([directory / name for name in names])
        servers = []
        for name, port in zip(names, ports):
            settings = {
                **{setting: value for setting, (value, _) in SETTINGS.items()},
                "listen_addresses": HOST,
                "port": port,
                "unix_socket_directories": "",
                "cluster_name": name,  # The primary identifies standbys by this name.
                "primary_conninfo": f"host={HOST} port={ports[0]} user={USER}",
            }
            command = [program("postgres"), "-D", str(directory / name)]
            command += [f"--{setting}={value}" for setting, value in settings.items()]
            log = directory / f"{name}.log"
            # SIGQUIT stops the server immediately but lets it release its shared memory.
            servers.append(Program(name, command, log, owner(), Signals.SIGQUIT))
            if port != ports[0]:
                (directory / name / "standby.signal").touch()
        with running(servers) as programs:
            started = Running(programs, ports[0], self.call)
            await until(started.replicated, "the two PostgreSQL standbys were not streaming")
            async with connected(ports[0]) as connection:
                await connection.execute(SCHEMA.read_text("utf-8"))
            await started.receive(dict.fromkeys(SKUS, PLENTY))
            yield started


POSTGRESQL = PostgreSql(
    "postgresql",
    "PostgreSQL primary with two standbys; asyncpg with one function call per order",
    Promises(
        durable="synced by a majority",
        linearizable="updates and reads on the primary; failover requires other software",
        once="yes, by order key",
    ),
    "select ship($1, $2, $3)",
)
POSTGRESQL_EARLY = PostgreSql(
    "postgresql-early",
    "like `postgresql`, but an order releases its row locks before waiting for the sync",
    Promises(
        durable="synced by a majority",
        linearizable="updates only; a read may see data that a crash can still undo",
        once="yes, by order key",
    ),
    "call ship_early($1, $2, $3, null)",
)
