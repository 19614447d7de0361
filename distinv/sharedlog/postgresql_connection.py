"""A connection to a PostgreSQL primary, built on libpq's non-blocking API.

The connection classes of psycopg and asyncpg send a cancel request when a task is cancelled. Such a
request interrupts a commit's wait for a standby, leaving the transaction committed only on the
primary. This implementation never sends cancel requests, and it also works under trio.
"""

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

from distinv._util.hosts import format_host
from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog.hosts import Hosts

RESPONSE_TIMEOUT_S = 3.0
"""Timeout for a statement, after which the connection is abandoned."""
_GREETING_S = 2.0
"""Timeout for the first statement on a connection. Must be less than `hosts.CONNECT_S`."""
_POOLER_S = 1.0
"""Time to wait for the test notification when checking for a connection pooler."""
_NOTIFICATIONS_MAX = 256
"""Maximum number of queued notifications, each under 8 kB. The oldest are dropped first."""

_BAD_URL = (
    "invalid PostgreSQL URL: expected "
    "postgresql://USER@HOST:PORT,HOST:PORT/DATABASE?OPTION=VALUE; use only libpq's options, and "
    "percent-encode special characters such as @ and /"
)
_ADVICE = {  # libpq provides no error code for a failed login, so these need English messages.
    r"authentication failed|no password supplied": (
        "check the user name, and the password in PGPASSWORD or ~/.pgpass"
    ),
    r'database ".*" does not exist': "create the database or correct the URL",
    r"no such database": "use a database that the connection pooler is configured for",
    r"unsupported startup parameter": "remove this option, which the pooler does not support",
    r'role ".*" (does not exist|is not permitted)': "use a role that is allowed to log in",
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
    "ask an administrator to run CREATE SCHEMA distinv AUTHORIZATION <role>, or to grant the "
    "privileges listed in docs/reference/shared-logs.md"
)
_GRANT_READING = (
    "to read the log, a role needs USAGE on the schema distinv and SELECT on its tables"
)
_INSUFFICIENT_PRIVILEGE = b"42501"
_LOCK_NOT_AVAILABLE = b"55P03"
_NO_SUCH_STATEMENT = b"26000"

Row = list[bytes]
"""Column values in PostgreSQL's binary format. NULL becomes empty bytes."""


@frozen
class Host:
    name: str
    address: str
    port: str

    def __str__(self) -> str:
        host = format_host(self.name or self.address or "local socket")
        return f"PostgreSQL at {host}:{self.port or 5432}"


class Connection:
    """A connection for one task at a time.

    It must be closed after any exception or cancellation.
    """

    def __init__(self, raw: PGconn, host: Host, address: str, read_only: bool) -> None:
        self.host = host
        self.address = address
        self.read_only = read_only
        """Whether the connection is used only for reading. The database role may still allow
        writes.
        """
        self.notifications: deque[bytes] = deque(maxlen=_NOTIFICATIONS_MAX)
        self.is_pooled = False
        self.lost_session = False
        """Whether a pooler has moved this connection to another backend."""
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
        """Check that the host is usable, or raise LogUnavailable.

        A writer needs a writable host. A reader may use a standby only if `allow_standby` is set.

        This method queries the host, because the information sent at login may come from a
        connection pooler. A pooler reports a made-up process id, and may still describe a host as a
        standby long after its promotion.
        """
        try:
            with anyio.fail_after(_GREETING_S):
                self._raw.send_query(_GREETING)
                result = await self._result()
        except psycopg.Error as error:
            raise self._lost(error) from None
        except TimeoutError:
            raise LogUnavailable(
                f"{self.host} did not respond after the login; a pooler may have no free connection"
            ) from None
        read_only, backend_pid, in_recovery = (result.get_value(0, column) for column in range(3))
        if not self.read_only and read_only != b"off":
            raise LogUnavailable(f"{self.host}: session is read-only")
        if not allow_standby and in_recovery != b"f":
            raise LogUnavailable(
                f"{self.host} is a standby and may be lagging; specify the primary instead"
            )
        self.is_pooled = backend_pid != b"%d" % self._raw.backend_pid

    async def query(self, statement: bytes, *values: bytes | int) -> list[Row]:
        """Run a statement, preparing it on first use. An `int` is sent as a bigint."""
        binary = [v.to_bytes(8, signed=True) if isinstance(v, int) else v for v in values]
        try:
            name = self._prepared.get(statement)
            if name is None:
                # A random name cannot collide with a statement in another client's pooled session.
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
        with anyio.move_on_after(RESPONSE_TIMEOUT_S):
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
        raise LogUnavailable(
            f"{self.host} did not respond; it may be waiting for a synchronous standby"
        )

    def _read(self) -> None:
        self._raw.consume_input()
        self._take_notifications()

    def _take_notifications(self) -> None:
        while notification := self._raw.notifies():
            self.notifications.append(notification.extra)

    def _on_notice(self, notice: PGresult) -> None:
        # After pg_cancel_backend(), the commit reports success, and this warning is the only sign.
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
            raise ConfigError(f"{self.host}: {text}; {advice}")
        if code == _NO_SUCH_STATEMENT:
            self.lost_session, text = (
                True,
                "a connection pooler has moved this connection to another database session",
            )
        if code == _LOCK_NOT_AVAILABLE:
            text = "an earlier write has not finished; it may be waiting for a synchronous standby"
        raise LogUnavailable(f"{self.host}: {text}")

    def _lost(self, error: psycopg.Error) -> LogUnavailable:
        return LogUnavailable(f"{self.host}: {_line(str(error).encode())}")


class Connector:
    """Finds the primary among the hosts in a URL. Raises ConfigError if the URL is invalid."""

    def __init__(self, url: str, read_only: bool = False, allow_standby: bool = False) -> None:
        self.read_only = read_only
        self._allow_standby = allow_standby
        self._options = _parse(url)
        hosts = _hosts_of(self._options)
        self.hosts = Hosts(hosts)
        self.host_count = len(set(hosts))
        self._keep_sessions: set[tuple[Host, str]] = set()

    async def connect(self) -> Connection:
        """Connect to one of the hosts.

        Raises ConfigError if the host is a connection pooler that shares sessions. This check
        happens before any SET statement is sent.
        """
        connection = await self.hosts.connect(self._connect_to_host)
        endpoint = connection.host, connection.address
        try:
            if connection.is_pooled and endpoint not in self._keep_sessions:
                await self._check_pooler(connection)
                self._keep_sessions.add(endpoint)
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
        """Raise ConfigError if a connection pooler shares sessions between clients.

        Behind such a pooler, an idle client receives no notifications.
        """
        host, channel = connection.host, _random_name()
        log_in = partial(self._log_in, address=connection.address)
        with closing(await Hosts([host]).connect(log_in)) as other:
            await connection.script(f"LISTEN {channel}")
            await other.script(f"NOTIFY {channel}")
        await connection.wait_for_notification(_POOLER_S)
        # A late notification arrives before this reply.
        await connection.script(f"UNLISTEN {channel}")
        if not connection.notifications:
            raise ConfigError(
                f"{host} is a connection pooler that shares sessions between clients; connect "
                "directly to PostgreSQL, or switch the pooler to session mode (pool_mode = "
                "session in PgBouncer)"
            )
        connection.notifications.clear()

    async def _connect_to_host(self, host: Host) -> Connection:
        # No lookup is needed if the address is given, or for a Unix socket. Its name is empty, a
        # path, or an abstract name that starts with "@".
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
                    raise ConfigError(f"{host}: {text}; {advice}")
            raise LogUnavailable(f"{host}: {text}")
        except BaseException:
            raw.finish()
            raise


def _random_name() -> str:
    return f"distinv_{secrets.token_hex(8)}"


def _start(options: dict[str, str], **overrides: str) -> PGconn:
    return pq.PGconn.connect_start(make_conninfo("", **{**options, **overrides}).encode())


def _parse(url: str) -> dict[str, str]:
    # With a stray @ or /, libpq mistakes part of the password for a host or database name and
    # prints it. Its parse errors also quote the URL, so they are not chained.
    if re.fullmatch(r"postgres(ql)?://([^@/?\0]*@)?[^@\0]*", url):
        with suppress(psycopg.Error, UnicodeError):
            parsed = pq.Conninfo.parse(url.encode())
            return {o.keyword.decode(): o.val.decode() for o in parsed if o.val is not None}
    raise ConfigError(_BAD_URL)


def _hosts_of(options: dict[str, str]) -> list[Host]:
    # This deliberately invalid value makes libpq stop right after it has read the environment and
    # the service file.
    probe = _start(options, target_session_attrs="do-not-connect")
    found = {option.keyword: option.val or b"" for option in probe.info}
    problem = _line(probe.error_message)
    probe.finish()
    # Any other message means that libpq has stopped earlier, at a real error.
    if "do-not-connect" not in problem:
        raise ConfigError(f"invalid PostgreSQL connection settings: {problem}")
    lists = [found[key].decode().split(",") for key in (b"host", b"hostaddr", b"port")]
    count = max(map(len, lists))
    # The lists are repeated, so that a single port applies to all hosts.
    hosts = [Host(*each) for each in zip(*(items * count for items in lists))][:count]
    if not all(re.fullmatch(r"[0-9]{0,5}", h.port) and 0 < int(h.port or 1) < 2**16 for h in hosts):
        raise ConfigError(_BAD_URL)
    return hosts


def _line(message: bytes) -> str:
    return " ".join(message.decode(errors="replace").partition("\n")[0].split())
