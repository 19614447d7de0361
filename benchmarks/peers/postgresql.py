"""A PostgreSQL primary with two standbys, one of which must sync each commit.

Each order is a single call to a function in `postgresql.sql` that does the same work as distinv.
"""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from signal import Signals
from tempfile import TemporaryDirectory
from typing import Any

import anyio
from attrs import astuple, define, frozen

from benchmarks.harness.contexts import entered
from benchmarks.harness.history import History, Order, building
from benchmarks.harness.workload import PLENTY, SKUS
from benchmarks.peers.api import PeerFailed, Promises, Ship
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
    "shared_buffers": ("1GB", "keeps all data in memory"),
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
BUILDING = {
    "fsync": "off",
    "full_page_writes": "off",
    "max_wal_size": "64MB",
    "shared_buffers": "1GB",
}
"""Settings of the server that builds a history. They leave little log to copy."""
RECENT = 20
"""One in this many past orders is added after each start, instead of being in the cached copy.

The first change to a page after a checkpoint logs the whole page. These orders change nearly every
page of the key index, so the measured orders run as they would long after a checkpoint.
"""


@frozen
class Statements:
    """The SQL of each request. The first two take a key, a reference, SKUs and quantities."""

    ship: str = "select ship($1, $2, $3, $4)"
    reserve: str = "select reserve($1, $2, $3, $4)"
    commit: str = "select commit_cart($1)"
    fulfill: str = "select fulfill($1)"


@define(eq=False)
class Running:
    programs: Programs
    port: int
    statements: Statements

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids

    @asynccontextmanager
    async def shipping(self, callers: int) -> AsyncIterator[Ship]:
        """Ship orders through a pool of connections, each with its prepared statements."""
        from asyncpg import RaiseError

        count, sql = min(callers, CONNECTIONS), self.statements
        async with entered(connected(self.port) for _ in range(count)) as connections:
            idle = [
                {text: await connection.prepare(text) for text in astuple(sql)}
                for connection in connections
            ]
            turn = asyncio.Semaphore(len(idle))  # Callers are served in FIFO order.

            async def ship_order(_: int, order: Order) -> bool:
                arguments = order.key, order.reference, order.skus, [1] * len(order.skus)
                async with turn:
                    prepared = idle.pop()
                    try:
                        if order.checkout:
                            cart = await prepared[sql.reserve].fetchval(*arguments)
                            await prepared[sql.commit].fetchval(cart)
                            await prepared[sql.fulfill].fetchval(cart)
                        else:
                            await prepared[sql.ship].fetchval(*arguments)
                    except RaiseError:
                        return False
                    finally:
                        idle.append(prepared)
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
        """Return whether both standbys have caught up and are eligible to confirm commits."""
        async with connected(self.port) as connection:
            count = await connection.fetchval(
                "select count(*) from pg_stat_replication"
                " where state = 'streaming' and sync_state = 'quorum'"
                " and replay_lsn = pg_current_wal_flush_lsn()"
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


async def run(*command: str | Path) -> None:
    """Run a command, and raise PeerFailed if it fails."""
    done = await anyio.run_process(command, check=False)
    if done.returncode:
        raise PeerFailed(f"{command[0]} failed: {done.stderr.decode(errors='replace').strip()}")


def server(data: Path, port: int, settings: Mapping[str, str], stop_signal: Signals) -> Program:
    own = {
        "listen_addresses": HOST,
        "port": port,
        "unix_socket_directories": "",
        "cluster_name": data.name,  # The primary identifies standbys by this name.
    }
    command = [program("postgres"), "-D", str(data)]
    command += [f"--{setting}={value}" for setting, value in {**settings, **own}.items()]
    return Program(data.name, command, data.with_suffix(".log"), owner(), stop_signal)


async def build(orders: int, target: Path) -> None:
    """Create a data directory with all SKUs and the first past orders."""
    with TemporaryDirectory(prefix="peer-") as scratch:
        if owner():
            shutil.chown(scratch, owner(), owner())
        data, (port,) = Path(scratch, "data"), free_ports(1)
        create = ["--username", USER, "--auth", "trust", "--no-sync", "--no-locale"]
        await run(*as_user(owner()), program("initdb"), data, *create, "--encoding=UTF8")
        # SIGINT is a clean shutdown, so the copies start without recovery.
        with running([server(data, port, BUILDING, Signals.SIGINT)]) as programs:
            started = Running(programs, port, Statements())

            async def accepts() -> bool:
                async with connected(port):
                    return True

            await until(accepts, "PostgreSQL did not start")
            async with connected(port) as connection:
                await connection.execute(SCHEMA.read_text("utf-8"))
                await connection.execute("create extension pg_prewarm")
                await started.receive(dict.fromkeys(SKUS, PLENTY))
                await connection.execute("select add_history(0, $1)", orders)
                await connection.execute("vacuum (freeze, analyze) orders, ledger, stock")
        await run("cp", "--archive", data, target)


@frozen
class PostgreSql:
    name: str
    title: str
    promises: Promises
    statements: Statements

    def version(self) -> str:
        return version_of(program("postgres"))

    def missing(self) -> str:
        return (
            missing_dependency([program("postgres")], apt="postgresql")
            or missing_dependency(["setpriv"], apt="util-linux")
            or missing_dependency(modules=["asyncpg"])
        )

    def _cached(self, history: History) -> Path:
        return history.path(f"postgresql-{self.version()}", [SCHEMA, Path(__file__)])

    async def prepare(self, history: History) -> None:
        if not (path := self._cached(history)).exists():
            with building(path) as partial:
                await build(history.orders - history.orders // RECENT, partial / "data")

    @asynccontextmanager
    async def start(self, directory: Path, history: History) -> AsyncIterator[Running]:
        ports, servers = free_ports(3), []
        settings = {setting: value for setting, (value, _) in SETTINGS.items()}
        settings["primary_conninfo"] = f"host={HOST} port={ports[0]} user={USER}"
        directory.chmod(0o711)  # The PostgreSQL user must be able to reach its files.
        for number, port in enumerate(ports):
            data = directory / f"s{number}"
            await run("cp", "--archive", self._cached(history) / "data", data)
            if number:
                (data / "standby.signal").touch()
            # SIGQUIT stops the server immediately but lets it release its shared memory.
            servers.append(server(data, port, settings, Signals.SIGQUIT))
        with running(servers) as programs:
            started = Running(programs, ports[0], self.statements)
            await until(started.replicated, "the two PostgreSQL standbys were not streaming")
            async with connected(ports[0]) as connection:
                await connection.execute("select pg_prewarm('orders_pkey')")
                first = history.orders - history.orders // RECENT
                await connection.execute("select add_history($1, $2)", first, history.orders)
            await until(started.replicated, "the two PostgreSQL standbys did not catch up")
            os.sync()  # Otherwise the kernel would write the copies during the measurement.
            yield started


POSTGRESQL = PostgreSql(
    "postgresql",
    "PostgreSQL primary with two standbys; asyncpg with one function call per order",
    Promises(
        durable="synced by a majority",
        linearizable="updates and reads on the primary; failover requires other software",
        once="yes, by order key",
    ),
    Statements(),
)
POSTGRESQL_EARLY = PostgreSql(
    "postgresql-early",
    "like `postgresql`, but an order releases its row locks before waiting for the sync",
    Promises(
        durable="synced by a majority",
        linearizable="updates only; a read may see data that a crash can still undo",
        once="yes, by order key",
    ),
    Statements(
        ship="call ship_early($1, $2, $3, $4, null)",
        reserve="call reserve_early($1, $2, $3, $4, null)",
        fulfill="call fulfill_early($1)",  # `commit_cart` locks no stock, so it needs no variant.
    ),
)
