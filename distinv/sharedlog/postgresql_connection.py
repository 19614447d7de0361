"""A connection to a PostgreSQL primary, on libpq's non-blocking calls.

The connection classes of psycopg and asyncpg send a cancel request when a task is cancelled. That
ends a commit's wait for a standby, and leaves it committed on the primary alone. This class never
sends one, and runs under trio as well.
"""

from __future__ import annotations

import re
import secrets
from collections import deque
from contextlib import closing, suppress
from functools import partial

import anyio
import psycopg
from attrs import frozen
from psycopg import pq
from psycopg.conninfo import make_conninfo
from psycopg.pq.abc import PGconn, PGresult

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog.hosts import Hosts

ANSWER_S = 3.0
"""A host that needs longer for a statement is given up."""
_GREETING_S = 2.0
"""For the first statement. Less than `hosts.CONNECT_S`, which covers it too."""
_POOLER_S = 1.0
"""Within this time a pooler has passed a notification on, or dropped it."""
_NOTIFICATIONS_MAX = 256
"""Older ones are dropped. Each has less than 8 kB."""

_BAD_URL = (
    "invalid PostgreSQL URL: write postgresql://USER@HOST:PORT,HOST:PORT/DATABASE?OPTION=VALUE, "
    "use only libpq's options, and percent-encode special characters such as @ and /"
)
_ADVICE = {  # libpq gives no error code for a failed login
    r"authentication failed|no password supplied": "check the user, and PGPASSWORD or ~/.pgpass",
    r'database ".*" does not exist': "create the database, or correct the URL",
    r"no such database": "name a database that the pooler knows",
    r"unsupported startup parameter": "remove this option: the pooler does not pass it on",
    r'role ".*" (does not exist|is not permitted)': "name a role that may log in",
    r"pg_hba\.conf": "allow this host and user in pg_hba.conf",
    r"permission denied for database": "grant the role CONNECT on the database",
    r"certificate|does not support SSL": "check sslmode and the certificates",
    r"private key file": "check sslkey and sslpassword",
    r"channel binding (is )?required": "check sslmode and channel_binding",
    r"authentication method requirement": "check require_auth",
    r"invalid (\S+ )?value|unrecognized configuration parameter": "correct this option",
}
_GREETING = b"""
SELECT pg_catalog.current_setting('transaction_read_only'), pg_catalog.pg_backend_pid(),
       pg_catalog.pg_is_in_recovery()
"""
_GRANT_WRITING = (
    "let an administrator run CREATE SCHEMA distinv AUTHORIZATION <role>, or grant the privileges "
    "listed in docs/log-services.md"
)
_GRANT_READING = (
    "to read the log, a role needs USAGE on the schema distinv and SELECT on its tables"
)
_INSUFFICIENT_PRIVILEGE = b"42501"
_LOCK_NOT_AVAILABLE = b"55P03"
_NO_SUCH_STATEMENT = b"26000"

Row = list[bytes]
"""Values in PostgreSQL's binary format. NULL is empty."""


@frozen
class Host:
    name: str
    address: str
    port: str

    def __str__(self) -> str:
        return f"PostgreSQL at {self.name or self.address or 'local socket'}:{self.port or 5432}"


class Connection:
    """For one task at a time. It must be closed after any exception, also after cancellation."""

    def __init__(self, raw: PGconn, host: Host, address: str, read_only: bool) -> None:
        self.host = host
        self.address = address
        self.read_only = read_only
        """The privileges that its user needs. The role may have more privileges."""
        self.notifications: deque[bytes] = deque(maxlen=_NOTIFICATIONS_MAX)
        self.is_pooled = False
        self.lost_session = False
        """A pooler has given it another backend."""
        self._raw = raw
        self._prepared: dict[bytes, bytes] = {}
        self._unreplicated = False
        raw.nonblocking = 1
        raw.notice_handler = self._on_notice

    async def script(self, statements: str) -> None:
        try:
            self._raw.send_query(statements.encode())
            await self._result()
        except psycopg.Error as error:
            raise self._lost(error) from None

    async def greet(self, allow_standby: bool) -> None:
        """Raises LogUnavailable unless it accepts writes, or suits a reader.

        What a pooler says at the login does not count: it makes the process id up, and may call a
        host a standby long after its promotion.
        """
        try:
            with anyio.fail_after(_GREETING_S):
                self._raw.send_query(_GREETING)
                result = await self._result()
        except psycopg.Error as error:
            raise self._lost(error) from None
        except TimeoutError:
            raise LogUnavailable(
                f"{self.host} does not answer after the login; a pooler may have no free connection"
            ) from None
        if not self.read_only and result.get_value(0, 0) != b"off":
            raise LogUnavailable(f"{self.host}: session is read-only")
        if not allow_standby and result.get_value(0, 2) != b"f":
            raise LogUnavailable(f"{self.host} is a standby, and may lag behind: name the primary")
        self.is_pooled = result.get_value(0, 1) != b"%d" % self._raw.backend_pid

    async def query(self, statement: bytes, *values: bytes | int) -> list[Row]:
        """Run a statement, which is prepared once. An `int` is sent as a bigint."""
        binary = [v.to_bytes(8, signed=True) if isinstance(v, int) else v for v in values]
        try:
            name = self._prepared.get(statement)
            if name is None:
                # Random, so that it never means another statement in somebody else's session.
                name = self._prepared[statement] = _random_name().encode()
                self._raw.send_prepare(name, statement)
                await self._result()
            self._raw.send_query_prepared(name, binary, [1] * len(binary), 1)
            result = await self._result()
        except psycopg.Error as error:
            raise self._lost(error) from None
        columns = range(result.nfields)
        return [[result.get_value(r, c) or b"" for c in columns] for r in range(result.ntuples)]

    async def wait_for_notification(self, timeout_s: float) -> None:
        try:
            with anyio.move_on_after(timeout_s):
                while not self.notifications:
                    await anyio.wait_readable(self._raw.socket)
                    self._read()
        except psycopg.Error as error:
            raise self._lost(error) from None

    def close(self) -> None:
        self._raw.finish()

    async def _result(self) -> PGresult:
        raw, last = self._raw, None
        with anyio.move_on_after(ANSWER_S):
            while raw.flush():
                await anyio.wait_writable(raw.socket)
            while True:
                while raw.is_busy():
                    await anyio.wait_readable(raw.socket)
                    self._read()
                if (result := raw.get_result()) is None:
                    assert last is not None
                    self._take_notifications()
                    self._check(last)
                    return last
                self._check(last := result)
        raise LogUnavailable(f"{self.host} does not answer, or waits for a synchronous standby")

    def _read(self) -> None:
        self._raw.consume_input()
        self._take_notifications()

    def _take_notifications(self) -> None:
        while notification := self._raw.notifies():
            self.notifications.append(notification.extra)

    def _on_notice(self, notice: PGresult) -> None:
        # After pg_cancel_backend() the commit "succeeds", with nothing but this warning.
        if notice.error_field(pq.DiagnosticField.SOURCE_FUNCTION) == b"SyncRepWaitForLSN":
            self._unreplicated = True

    def _check(self, result: PGresult) -> None:
        if self._unreplicated:
            raise LogUnavailable(f"{self.host}: the wait for a synchronous standby was cancelled")
        if result.status != pq.ExecStatus.FATAL_ERROR:
            return
        code = result.error_field(pq.DiagnosticField.SQLSTATE)
        text = _line(result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or result.error_message)
        if code == _INSUFFICIENT_PRIVILEGE:
            advice = _GRANT_READING if self.read_only else _GRANT_WRITING
            raise ConfigError(f"{self.host}: {text}: {advice}")
        if code == _NO_SUCH_STATEMENT:
            self.lost_session, text = True, "a pooler has replaced the session"
        if code == _LOCK_NOT_AVAILABLE:
            text = "an earlier write has not finished; it may wait for a synchronous standby"
        raise LogUnavailable(f"{self.host}: {text}")

    def _lost(self, error: psycopg.Error) -> LogUnavailable:
        return LogUnavailable(f"{self.host}: {_line(str(error).encode())}")


class Connector:
    """Finds the primary among the hosts of a URL. Raises ConfigError for a bad URL."""

    def __init__(self, url: str, read_only: bool = False, allow_standby: bool = False) -> None:
        self.read_only = read_only
        self._allow_standby = allow_standby
        self._options = _parse(url)
        self.hosts = Hosts(_hosts_of(self._options))
        self._keep_sessions: set[tuple[Host, str]] = set()

    async def connect(self) -> Connection:
        """Raises ConfigError for a pooler that shares sessions, before anything is set in one."""
        connection = await self.hosts.connect(self._connect_to_host)
        place = connection.host, connection.address
        try:
            if connection.is_pooled and place not in self._keep_sessions:
                await self._check_pooler(connection)
                self._keep_sessions.add(place)
        except BaseException:
            self.failed(connection)
            connection.close()
            raise
        return connection

    def failed(self, connection: Connection) -> None:
        self.hosts.try_last(connection.host, connection.address)
        if connection.lost_session:
            self._keep_sessions.discard((connection.host, connection.address))

    async def _check_pooler(self, connection: Connection) -> None:
        """Only a client that keeps its backend hears a notification between two statements."""
        host, channel = connection.host, _random_name()
        log_in = partial(self._log_in, address=connection.address)
        with closing(await Hosts([host]).connect(log_in)) as other:
            await connection.script(f"LISTEN {channel}")
            await other.script(f"NOTIFY {channel}")
        await connection.wait_for_notification(_POOLER_S)
        await connection.script(f"UNLISTEN {channel}")  # one that is only late precedes the answer
        if not connection.notifications:
            raise ConfigError(
                f"{host} is a pooler that shares sessions between clients: connect directly, or "
                "use its session mode (in PgBouncer: pool_mode = session)"
            )
        connection.notifications.clear()

    async def _connect_to_host(self, host: Host) -> Connection:
        if host.address or not host.name or host.name.startswith(("/", "@")):
            return await self._log_in(host, host.address)
        # libpq's own lookup would block the event loop.
        return await self.hosts.connect_by_name(host, host.name, partial(self._log_in, host))

    async def _log_in(self, host: Host, address: str) -> Connection:
        raw = _start(
            self._options,
            host=host.name,
            hostaddr=address,
            port=host.port,
            target_session_attrs="any",
            client_encoding="UTF8",
            fallback_application_name="distinv",
        )
        try:
            state: int = pq.PollingStatus.WRITING
            while raw.status != pq.ConnStatus.BAD:
                if state == pq.PollingStatus.OK:
                    connection = Connection(raw, host, address, self.read_only)
                    await connection.greet(self._allow_standby)
                    return connection
                reading = state == pq.PollingStatus.READING
                await (anyio.wait_readable if reading else anyio.wait_writable)(raw.socket)
                state = raw.connect_poll()
            text = re.sub(r"^connection to server .*? failed: ", "", _line(raw.error_message))
            for pattern, advice in _ADVICE.items():
                if re.search(pattern, text):
                    raise ConfigError(f"{host}: {text}: {advice}")
            raise LogUnavailable(f"{host}: {text}")
        except BaseException:
            raw.finish()
            raise


def _random_name() -> str:
    return f"distinv_{secrets.token_hex(8)}"


def _start(options: dict[str, str], **overrides: str) -> PGconn:
    return pq.PGconn.connect_start(make_conninfo("", **{**options, **overrides}).encode())


def _parse(url: str) -> dict[str, str]:
    # With a stray @ or /, libpq takes a part of the password for a host or a database, and prints
    # it. Its parse errors quote the URL, so they are not even chained.
    if re.fullmatch(r"postgres(ql)?://([^@/?\0]*@)?[^@\0]*", url):
        with suppress(psycopg.Error, UnicodeError):
            parsed = pq.Conninfo.parse(url.encode())
            return {o.keyword.decode(): o.val.decode() for o in parsed if o.val is not None}
    raise ConfigError(_BAD_URL)


def _hosts_of(options: dict[str, str]) -> list[Host]:
    # libpq reads the environment and the service file, and then stops at the invalid value.
    probe = _start(options, target_session_attrs="do-not-connect")
    found = {option.keyword: option.val or b"" for option in probe.info}
    problem = _line(probe.error_message)
    probe.finish()
    if "do-not-connect" not in problem:
        raise ConfigError(f"invalid PostgreSQL connection settings: {problem}")
    lists = [found[key].decode().split(",") for key in (b"host", b"hostaddr", b"port")]
    count = max(map(len, lists))
    hosts = [Host(*each) for each in zip(*(items * count for items in lists))][:count]
    if not all(re.fullmatch(r"[0-9]{0,5}", h.port) and 0 < int(h.port or 1) < 2**16 for h in hosts):
        raise ConfigError(_BAD_URL)
    return hosts


def _line(message: bytes) -> str:
    return " ".join(message.decode(errors="replace").partition("\n")[0].split())
