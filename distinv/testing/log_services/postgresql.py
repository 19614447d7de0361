"""PostgreSQL on loopback, as a single server or as a primary with two quorum standbys."""

import os
import re
import shutil
from glob import glob
from pathlib import Path

from distinv.testing.log_services.service import HOST, LogService

_SETTINGS = """
listen_addresses = '{host}'
unix_socket_directories = '{directory}'
shared_buffers = 32MB
dynamic_shared_memory_type = mmap  # in the data directory, so a kill leaves nothing elsewhere
wal_keep_size = 256MB
max_wal_size = 256MB
wal_retrieve_retry_interval = 100ms
"""
# A superuser can run programs, so it may connect only through the socket in the private directory.
_ACCESS = f"""
local all all trust
local replication all trust
host all distinv {HOST}/32 trust
host all all {HOST}/32 scram-sha-256
"""
_NOBODY = 65_534
# This query returns no row until the standby has replayed its local WAL and lost its primary.
_FINAL_POSITION = """
SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'
WHERE pg_last_wal_receive_lsn() IS NOT NULL
AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')
"""


class PostgresqlService(LogService):
    """A PostgreSQL service. Its URL uses `distinv`, an unprivileged role that owns the database."""

    _how_to_install = (
        "the PostgreSQL server is not installed; install it (apt install postgresql), or add "
        "the directory that contains initdb and postgres to PATH"
    )
    _primary = 0
    _saved_primary = 0

    @staticmethod
    def find_program() -> Path | None:
        packaged = glob("/usr/lib/postgresql/*/bin/postgres") + glob("/usr/pgsql-*/bin/postgres")
        packaged.sort(key=lambda path: [int(number) for number in re.findall(r"\d+", path)])
        found = shutil.which("postgres") or (packaged[-1] if packaged else None)
        return Path(found).resolve() if found else None

    async def sql(self, *statements: str, database: str = "distinv") -> str:
        """Run statements on the primary as the superuser, and return the rows, one per line."""
        return await self._sql(self._primary, *statements, database=database)

    async def kill_leader(self) -> None:
        """Kill the primary with SIGKILL, and promote the standby that has received the most WAL.

        Stopped nodes are restarted first, so that both standbys can report their WAL position.
        """
        if len(self._running) < len(self._nodes):
            await self.heal()
        old = self._primary
        await self._kill(old)
        if not self._running:
            return
        positions = {node: int(await self._wait(node, _FINAL_POSITION)) for node in self._running}
        self._primary = max(positions, key=positions.__getitem__)
        await self.sql("SELECT pg_promote()")
        for node in self._running:
            await self._reconfigure(node)
        await self._wait_for_standbys()

    async def save(self) -> None:
        await super().save()
        self._saved_primary = self._primary

    async def roll_back(self) -> None:
        if (self._directory / "saved0").exists():
            self._primary = self._saved_primary
        await super().roll_back()

    async def _leader(self) -> int:
        return self._primary

    async def _set_up(self) -> None:
        if os.geteuid() == 0:  # PostgreSQL cannot run as root.
            self._identity = {"user": _NOBODY, "group": _NOBODY, "extra_groups": []}
            os.chown(self._directory, _NOBODY, _NOBODY)
        self._ports = [self._take_port() for _ in self._nodes]
        self.url = f"postgresql://distinv@{','.join(f'{HOST}:{p}' for p in self._ports)}/distinv"
        data = self._data(0)
        options = ["--username=postgres", "--encoding=UTF8", "--no-locale", "--no-sync"]
        await self._run(self._program.with_name("initdb"), *options, data)
        (data / "pg_hba.conf").write_text(_ACCESS)
        with (data / "postgresql.conf").open("a") as file:
            file.write(_SETTINGS.format(host=HOST, directory=self._directory))
        await self._start(0)
        await self.sql(
            "SET synchronous_commit = local",
            "CREATE ROLE distinv LOGIN",
            "ALTER DATABASE postgres RENAME TO distinv",  # Reusing it keeps clones small.
            "ALTER DATABASE distinv OWNER TO distinv",
            database="template1",
        )
        await self._start_missing()

    async def _start_missing(self) -> None:
        if self._primary not in self._running:
            await self._start(self._primary)
        for node in self._nodes:
            if node not in self._running:
                if not (self._data(node) / "standby.signal").exists():
                    await self._clone_primary(node)
                await self._start(node)
        await self._wait_for_standbys()

    async def _clone_primary(self, node: int) -> None:
        """Copy the primary's data to a new node, or to a former primary that may have diverged."""
        await self._remove(self._data(node))
        await self._run(
            self._program.with_name("pg_basebackup"),
            *("--dbname", self._address(self._primary), "--pgdata", self._data(node)),
            *("--checkpoint=fast", "--no-sync", "--no-manifest", "--write-recovery-conf"),
        )

    async def _start(self, node: int) -> None:
        # On startup PostgreSQL syncs about a thousand files, which takes seconds and protects
        # against none of the injected faults. Only standbys skip the sync, because servers
        # refuse a primary that runs without fsync.
        self._configure(node, fsync=node == self._primary)
        (self._directory / f".s.PGSQL.{self._ports[node]}.lock").unlink(missing_ok=True)
        self._spawn(node, self._program, "-D", self._data(node), "-p", str(self._ports[node]))
        await self._wait(node, "SELECT 1")
        await self._reconfigure(node)

    async def _reconfigure(self, node: int) -> None:
        self._configure(node, fsync=True)
        await self._sql(node, "SELECT pg_reload_conf()")

    def _configure(self, node: int, *, fsync: bool) -> None:
        # Standbys get the quorum setting up front, so that they never commit alone after promotion.
        if others := ", ".join(f"node{other}" for other in self._nodes if other != node):
            (self._data(node) / "postgresql.auto.conf").write_text(
                f"fsync = {fsync}\n"
                f"synchronous_standby_names = 'ANY 1 ({others})'\n"
                f"primary_conninfo = '{self._address(self._primary)} application_name=node{node}'\n"
            )

    async def _wait_for_standbys(self) -> None:
        position = await self.sql("SELECT pg_current_wal_flush_lsn()")
        await self._wait(
            self._primary,
            "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming' "
            f"AND flush_lsn >= '{position}' HAVING count(*) = {len(self._running) - 1}",
        )

    async def _wait(self, node: int, query: str) -> str:
        return await self._until(f"a row from {query}", lambda: self._sql(node, query))

    async def _sql(self, node: int, *statements: str, database: str = "template1") -> str:
        return await self._run(
            self._program.with_name("psql"),
            *("-XAtq", "--set=ON_ERROR_STOP=1", f"{self._address(node)} dbname={database}"),
            *(f"--command={statement}" for statement in statements),
        )

    def _address(self, node: int) -> str:
        return f"host={self._directory} port={self._ports[node]} user=postgres"
