"""The PostgreSQL log behind a connection pooler, simulated by a small proxy."""

import re
import secrets
from contextlib import aclosing, asynccontextmanager, suppress

import anyio
import pytest
from anyio.abc import SocketAttribute
from anyio.streams.buffered import BufferedByteReceiveStream

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog import postgresql_connection
from distinv.sharedlog.api import LogContext
from distinv.sharedlog.postgresql import open_postgresql
from distinv.sharedlog.postgresql_connection import Connector
from distinv.testing.conformance.shared_log import read_records

pytestmark = [pytest.mark.slow, pytest.mark.anyio]

CLOSED = (anyio.EndOfStream, anyio.IncompleteRead, anyio.BrokenResourceError)


@pytest.fixture
def anyio_backend():
    return "asyncio"


class Pooler:
    """A proxy that mimics PgBouncer.

    It changes the process id, and drops notifications if `shares` is set.
    """

    def __init__(self, port):
        self.port = port
        self.url = ""
        self.shares = False
        self.is_full = False
        self.saw_standby = False
        self.sent = b""

    async def serve(self, client):
        async with (
            client,
            await anyio.connect_tcp("127.0.0.1", self.port) as server,
            anyio.create_task_group() as tasks,
        ):
            tasks.start_soon(self.answer, BufferedByteReceiveStream(server), client)
            with suppress(*CLOSED):
                await server.send(await client.receive())  # Forward the login.
                async for data in client:
                    self.sent += data
                    if not self.is_full:
                        await server.send(data)
            tasks.cancel_scope.cancel()

    async def answer(self, server, client):
        with suppress(*CLOSED):
            while True:
                head = await server.receive_exactly(5)
                body = await server.receive_exactly(int.from_bytes(head[1:]) - 4)
                if head.startswith(b"K"):
                    body = b"\x7f" + body[1:]
                if self.saw_standby and body == b"in_hot_standby\0off\0":
                    body = b"in_hot_standby\0on\0"
                    head = b"S" + (len(body) + 4).to_bytes(4)
                if not (self.shares and head.startswith(b"A")):
                    await client.send(head + body)


@asynccontextmanager
async def pooled(service):
    pooler = Pooler(int(re.search(r":(\d+)/", service.url)[1]))
    async with (
        await anyio.create_tcp_listener(local_host="127.0.0.1") as listener,
        anyio.create_task_group() as tasks,
    ):
        tasks.start_soon(listener.serve, pooler.serve)
        port = listener.extra(SocketAttribute.local_port)
        pooler.url = f"postgresql://distinv@127.0.0.1:{port}/distinv?sslmode=disable"
        pooler.url += "&gssencmode=disable"
        context = LogContext(pooler.url, secrets.token_hex(4))
        async with aclosing(await open_postgresql(context)) as log:
            with anyio.fail_after(120):
                yield pooler, log
        tasks.cancel_scope.cancel()


async def test_pooler_in_session_mode_works(postgresql):
    async with pooled(postgresql) as (_, log):
        await log.put("header", b"h")
        await log.append(b"one")
        assert [record.payload for record in await read_records(log, 1, 1)] == [b"one"]
        await log.destroy()


async def test_primary_is_used_even_if_the_pooler_reports_it_as_a_standby(postgresql):
    async with pooled(postgresql) as (pooler, log):
        pooler.saw_standby = True
        assert await log.get("header") is None


async def test_pooler_that_shares_sessions_is_rejected_before_any_set_command(
    postgresql, monkeypatch
):
    monkeypatch.setattr(postgresql_connection, "_POOLER_S", 0)
    async with pooled(postgresql) as (pooler, log):
        pooler.shares = True
        with pytest.raises(ConfigError, match="pool_mode = session"):
            await log.get("header")
        assert b"SET" not in pooler.sent  # Other clients would inherit those settings.


async def test_pooler_is_rechecked_after_it_replaces_a_session(postgresql, monkeypatch):
    async with pooled(postgresql) as (pooler, _):
        connector = Connector(pooler.url)
        connection = await connector.connect()
        await connection.query(b"SELECT 1")
        await connection.script("DEALLOCATE ALL")
        with pytest.raises(LogUnavailable, match="another database session"):
            await connection.query(b"SELECT 1")
        connector.failed(connection)
        connection.close()
        pooler.shares = True
        monkeypatch.setattr(postgresql_connection, "_POOLER_S", 0)
        with pytest.raises(ConfigError, match="pool_mode = session"):
            await connector.connect()


async def test_prepared_statement_names_differ_between_connections(postgresql):
    connector, names = Connector(postgresql.url), []
    for _ in range(2):
        connection = await connector.connect()
        names += await connection.query(b"SELECT name FROM pg_prepared_statements")
        connection.close()
    assert names[0] != names[1]


async def test_full_pooler_is_not_mistaken_for_a_missing_standby(postgresql, monkeypatch):
    monkeypatch.setattr(postgresql_connection, "_GREETING_S", 0.01)
    async with pooled(postgresql) as (pooler, log):
        pooler.is_full = True
        with pytest.raises(LogUnavailable, match="no free connection"):
            await log.get("header")
