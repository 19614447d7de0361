"""The "postgresql" log, stored in tables (docs/run/shared-logs.md). Requires `distinv[postgresql]`.

*Order.* An append locks the row that holds the log's record counter until the append commits.

*Durability.* A visible row is not necessarily replicated. A commit that is waiting for a standby
becomes visible if its backend is terminated or the primary restarts. Readers therefore deliver only
*confirmed* records. A record is confirmed in one of two ways:

- Normally, the writer stores the record's index in the blob `.confirmed` after a successful commit,
  and notifies the readers.
- If the writer does not store the index because it has failed, the reader commits a write of its
  own. That commit confirms all earlier records.

*Blobs.* Reading a blob always commits a confirming write. This also prevents reads from a former
primary, which may lack newer blobs, because the write fails there.

*Notifications.* Any role can send a notification, so notifications only tell a reader when to check
the tables.

*Missing standbys.* A backend that is waiting for a standby keeps running after its client
disconnects. Every write therefore takes one of two locks per log, so that at most two backends wait
and the others time out.
"""

import re
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing
from typing import NamedTuple
from zlib import crc32

import anyio

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog.api import Deliver, LogContext, LogRecord, SharedLog
from distinv.sharedlog.postgresql_connection import Connection, Connector, Row
from distinv.sharedlog.postgresql_schema import LOCK_CLASS, LaterSchema, has_tables, migrate
from distinv.sharedlog.postgresql_warnings import setting_warnings

_IDLE_S = 1.0
"""Time without a notification after which a reader polls the tables."""
_IDLE_CONNECTIONS_MAX = 2
_LEADING_INDEX = re.compile(rb"[0-9]{1,18}")
_TRIM_RECORDS = 2_000
"""Maximum number of records deleted per statement, to keep each statement short."""

_SESSION = """
SET statement_timeout = 0;
SET search_path = pg_catalog;
SELECT set_config(name, wanted, false) FROM pg_settings JOIN (VALUES
    ('synchronous_commit', 'on'),
    ('transaction_timeout', '0'),
    ('idle_session_timeout', '0'),
    ('idle_in_transaction_session_timeout', '10s'),
    ('lock_timeout', '2s'),
    ('default_transaction_isolation', 'read committed'),
    ('client_min_messages', 'warning'),
    -- A client that is cut off must not fill the notification queue, or keep its slot under
    -- a connection limit, because it needs that slot when it reconnects.
    ('tcp_user_timeout', '10s'),
    ('tcp_keepalives_idle', '5s'),
    ('tcp_keepalives_interval', '1s'),
    ('tcp_keepalives_count', '5'),
    -- Plans are cached, and may be created while the tables are empty.
    ('enable_seqscan', 'off'),
    ('enable_bitmapscan', 'off'),
    ('jit', 'off')
) AS settings (name, wanted) USING (name)
"""
_ID = b"(SELECT id FROM distinv.logs WHERE name = $1)"
_LOCK = b"pg_advisory_xact_lock(%d, hashtext($1))" % LOCK_CLASS
_LOCKED_ID = b"(SELECT id FROM distinv.logs, %s WHERE name = $1)" % _LOCK

_APPEND = b"""
WITH next AS (
    UPDATE distinv.logs SET last_index = last_index + 1 WHERE name = $1
    RETURNING id, last_index, channel
)
INSERT INTO distinv.records
SELECT id, last_index, extract(epoch FROM clock_timestamp()) * 1000000, $2::bytea FROM next
RETURNING log, index, time_us, (SELECT channel FROM next)
"""
# The confirmed index is a row rather than a new column, because released servers reject a newer
# schema. It is zero-padded so that it sorts correctly.
_ANNOUNCE = b"""
INSERT INTO distinv.blobs VALUES ($1, '.confirmed', $2)
ON CONFLICT (log, name) DO UPDATE SET data = greatest(blobs.data, excluded.data)
RETURNING pg_notify($3, $4), set_config('synchronous_commit', 'off', true)
"""
_FIND = b"SELECT id, channel, last_index FROM distinv.logs WHERE name = $1"
_CONFIRM = b"UPDATE distinv.logs SET last_index = last_index WHERE id = $1 RETURNING last_index"
_CONFIRM_BY_NAME = b"UPDATE distinv.logs SET last_index = last_index WHERE name = $1"
_READ = b"""
WITH confirmed AS MATERIALIZED (SELECT %s AS last)
SELECT index, time_us, payload, (SELECT last FROM confirmed) FROM (
    SELECT *, sum(octet_length(payload)) OVER (ORDER BY index ROWS UNBOUNDED PRECEDING) AS bytes
    FROM distinv.records WHERE log = $1 AND index BETWEEN $2 AND (SELECT last FROM confirmed)
    ORDER BY index LIMIT 256
) page WHERE bytes - octet_length(payload) < 1000000 ORDER BY index
"""
_READ_VISIBLE = _READ % b"$3::bigint"
_READ_CONFIRMED = _READ % (
    b"greatest($3::bigint, (SELECT encode(data, 'escape')::bigint FROM distinv.blobs "
    b"WHERE log = $1 AND name = '.confirmed'))"
)
_FIRST = b"SELECT index FROM distinv.records WHERE log = %s ORDER BY index LIMIT 1" % _ID
_TRIM = b"DELETE FROM distinv.records WHERE log = %s AND index < $2" % _LOCKED_ID
_CREATE = b"INSERT INTO distinv.logs (name) VALUES ($1) ON CONFLICT DO NOTHING"
# The update changes nothing, but makes the second writer wait until the blob is replicated.
_PUT = (
    b"INSERT INTO distinv.blobs VALUES (%s, $2, $3) "
    b"ON CONFLICT (log, name) DO UPDATE SET name = excluded.name" % _LOCKED_ID
)
_GET = b"SELECT data FROM distinv.blobs WHERE log = %s AND name = $2" % _ID
_NAMES = b"SELECT name FROM distinv.blobs WHERE log = %s AND name <> '.confirmed'" % _ID
_DELETE = b"DELETE FROM distinv.blobs WHERE log = %s AND name = $2" % _LOCKED_ID
_DESTROY = b"""
WITH gone AS (DELETE FROM distinv.logs WHERE name = $1 RETURNING id),
     blobs AS (DELETE FROM distinv.blobs WHERE log = (SELECT id FROM gone))
DELETE FROM distinv.records WHERE log = (SELECT id FROM gone)
"""


async def open_postgresql(context: LogContext) -> SharedLog:
    """Create a PostgreSQL log. This function is a `LogFactory`."""
    connector = Connector(context.url, context.read_only, context.allow_stale)
    return PostgresqlLog(connector, context.name)


class _Appended(NamedTuple):
    """A record that this server has appended successfully.

    Keeping the record saves this server's reader from fetching it from the database.
    """

    record: LogRecord
    notification: bytes


class PostgresqlLog:
    """A `SharedLog` in PostgreSQL. Each concurrent call uses its own connection."""

    def __init__(self, connector: Connector, name: str) -> None:
        self._connector = connector
        self._name = name.encode()
        self._idle: list[Connection] = []
        self._has_connected = False
        self._closed = False
        self._appended: _Appended | None = None
        """The last record that this server appended during the current `follow` call."""

    async def append(self, payload: bytes) -> int:
        async with self._connection() as connection:
            rows = await connection.query(_APPEND, self._name, payload)
            log, index, time_us, channel = _existing(rows)
            record = LogRecord(int.from_bytes(index), int.from_bytes(time_us), payload)
            # After a failover, the same index can be announced for another record.
            note = b"%d/%d/%x" % (record.number, record.time_us, crc32(payload))
            self._appended = _Appended(record, note)
            await connection.query(_ANNOUNCE, log, b"%019d" % record.number, channel, note)
        return record.number

    async def follow(self, first: int, deliver: Deliver) -> None:
        self._appended = None
        with closing(await self._connect()) as connection:
            reader = _Reader(connection, self._name, first, lambda: self._appended)
            while not self._closed:
                try:
                    records = await reader.read()
                except (ConfigError, LogUnavailable) as error:
                    raise self._failed(connection, error) from None
                if records:
                    await deliver(records)
        raise LogUnavailable("the log is closed")

    async def last_index(self) -> int:
        rows = await self._query(_FIND)
        return int.from_bytes(rows[0][2]) if rows else 0

    async def trim(self, before: int) -> None:
        while (rows := await self._query(_FIRST)) and (low := int.from_bytes(rows[0][0])) < before:
            await self._query(_TRIM, min(before, low + _TRIM_RECORDS))

    async def put(self, name: str, data: bytes) -> None:
        if not await self._query(_FIND):
            await self._query(_CREATE)
        await self._query(_PUT, name.encode(), data)

    async def get(self, name: str) -> bytes | None:
        rows = await self._read_confirmed(_GET, name.encode())
        return rows[0][0] if rows else None

    async def names(self) -> Sequence[str]:
        return [name.decode() for (name,) in await self._read_confirmed(_NAMES)]

    async def delete(self, name: str) -> None:
        await self._query(_DELETE, name.encode())

    async def warnings(self) -> Sequence[str]:
        async with self._connection() as connection:
            return await setting_warnings(connection, self._connector.host_count)

    async def destroy(self) -> None:
        await self.trim(await self.last_index())
        await self._query(_DESTROY)

    async def aclose(self) -> None:
        self._closed = True
        self._close_idle()

    async def _query(self, statement: bytes, *values: bytes | int) -> list[Row]:
        async with self._connection() as connection:
            if connection.read_only and not await has_tables(connection):
                return []
            return await connection.query(statement, self._name, *values)

    async def _read_confirmed(self, statement: bytes, *values: bytes) -> list[Row]:
        if self._connector.read_only:
            return await self._query(statement, *values)
        # Use two statements, so that appends are not blocked while a large blob is transferred.
        async with self._connection() as connection:
            rows = await connection.query(statement, self._name, *values)
            await connection.query(_CONFIRM_BY_NAME, self._name)
        return rows

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[Connection]:
        connection = self._idle.pop() if self._idle else await self._connect()
        keep = False
        try:
            yield connection
            # An exception or a cancellation skips this line, as a query may then be unfinished.
            keep = not self._closed and len(self._idle) < _IDLE_CONNECTIONS_MAX
        except (ConfigError, LogUnavailable) as error:
            raise self._failed(connection, error) from None
        finally:
            if keep:
                self._idle.append(connection)
            else:
                connection.close()

    async def _connect(self) -> Connection:
        if self._closed:
            raise LogUnavailable("the log is closed")
        try:
            connection = await self._connector.connect()
            try:
                await connection.script(_SESSION)
                if connection.read_only:
                    await connection.script("SET default_transaction_read_only = on")
                else:
                    await migrate(connection)
            except BaseException:
                self._connector.failed(connection)
                connection.close()
                raise
        except ConfigError as error:
            # A ConfigError stops the server. That is right for a later schema, which no retry can
            # cure.
            if self._has_connected and not isinstance(error, LaterSchema):
                raise LogUnavailable(str(error)) from None  # These settings worked before.
            raise
        self._has_connected = True
        return connection

    def _failed(self, connection: Connection, error: Exception) -> Exception:
        self._connector.failed(connection)
        self._close_idle()  # Trying each idle connection would cost another timeout.
        return error if connection.read_only else LogUnavailable(str(error))

    def _close_idle(self) -> None:
        while self._idle:
            self._idle.pop().close()


class _Reader:
    """Reads the confirmed records of one log over one connection.

    A read-only connection cannot confirm records, so it polls for all visible records instead.
    """

    def __init__(
        self,
        connection: Connection,
        name: bytes,
        first: int,
        appended: Callable[[], _Appended | None],
    ) -> None:
        self._connection = connection
        self._name = name
        self._next = max(first, 1)
        self._appended = appended
        self._confirmed = 0
        self._id = self._channel = b""

    async def read(self) -> list[LogRecord]:
        """Return the next records, or an empty list if none arrive soon."""
        connection = self._connection
        if not self._channel:
            self._id, self._channel, _ = _existing(await connection.query(_FIND, self._name))
            if not connection.read_only:
                quoted = self._channel.decode().replace('"', '""')
                await connection.script(f'LISTEN "{quoted}"')
        elif self._confirmed < self._next:
            # Every confirmed record has been delivered. Otherwise there is no need to wait.
            await self._wait_for_announcement()
        own = self._appended()
        # This server's own record need not be fetched, once its notification has shown that this
        # connection's database has it too.
        if own and own.record.number == self._next and own.notification in connection.notifications:
            self._next += 1
            return [own.record]
        if records := await self._from_table():
            return records
        # No record is confirmed. The log may be idle, or a writer may have failed to confirm one.
        connection.notifications.clear()
        await self._poll()
        return []

    async def _wait_for_announcement(self) -> None:
        """Wait until a new record is announced or the notification queue is full."""
        notifications = self._connection.notifications
        with anyio.move_on_after(_IDLE_S):
            # A full queue drops its oldest notifications, so it may have lost an announcement.
            while len(notifications) != notifications.maxlen:
                while notifications and _announced_index(notifications[0]) < self._next:
                    notifications.popleft()
                if notifications:
                    return
                await self._connection.wait_for_notification(_IDLE_S)

    async def _poll(self) -> None:
        connection, own = self._connection, self._appended()
        _, channel, last = _existing(await connection.query(_FIND, self._name))
        if channel != self._channel:
            raise LogUnavailable("the log in PostgreSQL was removed and created again")
        if own and int.from_bytes(last) < own.record.number:
            # This host lacks a record that this server has appended over another connection.
            raise LogUnavailable(f"{connection.host} is no longer the primary")
        if int.from_bytes(last) >= self._next:
            # A record is visible, but may not be replicated. A write of the reader's own confirms
            # it.
            if not connection.read_only:
                [last] = _existing(await connection.query(_CONFIRM, self._id))
            self._confirmed = int.from_bytes(last)

    async def _from_table(self) -> list[LogRecord]:
        statement = _READ_VISIBLE if self._connection.read_only else _READ_CONFIRMED
        rows = await self._connection.query(statement, self._id, self._next, self._confirmed)
        if not rows:
            self._next = max(self._next, self._confirmed + 1)
            return []
        records = [LogRecord(int.from_bytes(n), int.from_bytes(t), data) for n, t, data, _ in rows]
        self._next, self._confirmed = records[-1].number + 1, int.from_bytes(rows[0][3])
        return records


def _announced_index(notification: bytes) -> int:
    found = _LEADING_INDEX.match(notification)
    return int(found[0]) if found else 0


def _existing(rows: list[Row]) -> Row:
    if not rows:
        raise LogUnavailable("the log does not exist in PostgreSQL")
    return rows[0]
