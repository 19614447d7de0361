"""PostgreSQL-specific behavior of the shared log: logins, migrations and unreplicated commits."""

import logging
import re
import secrets
import socket
from base64 import b64encode
from contextlib import aclosing, asynccontextmanager, suppress

import anyio
import pytest
from support.polling import eventually
from support.sharedlog.passwords import assert_no_secret

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog import postgresql as postgresql_log
from distinv.sharedlog import postgresql_connection
from distinv.sharedlog.api import LogContext, LossRisk
from distinv.sharedlog.postgresql import PostgresqlLog, open_postgresql
from distinv.testing.conformance.shared_log import read_records
from distinv.testing.log_services import is_installed, log_service

pytestmark = [pytest.mark.slow, pytest.mark.anyio]

RELOAD = "SELECT pg_reload_conf()"
WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
LOCAL = "SET synchronous_commit = local"
IDLE_FOLLOWER = (
    "SELECT 1 FROM pg_stat_activity WHERE state = 'idle' AND query LIKE 'SELECT id, channel%' "
    "AND backend_start = "
    "(SELECT max(backend_start) FROM pg_stat_activity WHERE usename = 'distinv')"
)


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def opened(url, **access):
    async with aclosing(await open_postgresql(LogContext(url, "shop", **access))) as log:
        with anyio.fail_after(120):
            yield log


@pytest.fixture
async def empty(postgresql):
    await postgresql.sql("DROP SCHEMA IF EXISTS distinv CASCADE")
    yield postgresql
    await postgresql.sql("DROP SCHEMA IF EXISTS distinv CASCADE")


@pytest.fixture
async def role(empty):
    name = f"role_{secrets.token_hex(4)}"
    await empty.sql(
        "SET password_encryption = 'scram-sha-256'",  # PostgreSQL 13 would use MD5.
        f"CREATE ROLE {name} LOGIN PASSWORD 'hunter2'",
    )
    return name


@pytest.mark.parametrize(
    "rest",
    [
        "u:hunter%zz@127.0.0.1/db",
        "u:hunter%ff@127.0.0.1/db",
        "u:a@hunter@127.0.0.1/db",
        "u:1/hunter@127.0.0.1/db",
        "u:hunter",
        "u:hunter@[::1/db",
        "u:hunter@127.0.0.1:99999/db",
        "u:hunter@127.0.0.1/db?sslmode=maybe",
        "127.0.0.1/db?password=a&hunter",
    ],
)
async def test_invalid_url_is_rejected_without_leaking_the_password(rest):
    with pytest.raises(ConfigError) as raised:
        await open_postgresql(LogContext(f"postgresql://{rest}", "shop"))
    assert_no_secret(raised.value)


async def test_first_connection_failure_includes_advice(empty, role):
    async def assert_rejected(url, advice):
        with pytest.raises(ConfigError, match=advice) as raised:
            async with opened(url) as log:
                await log.get("header")
        assert_no_secret(raised.value)

    url = empty.url.replace("distinv@", f"{role}:hunter2@")
    await assert_rejected(url.replace("hunter2", "hunter3"), "PGPASSWORD")
    await assert_rejected(url + "-missing", "create the database")
    await assert_rejected(url + "?channel_binding=require", "check sslmode")
    await assert_rejected(url + "?options=-cunknown%3D1", "correct this option")
    await assert_rejected(url, "CREATE SCHEMA distinv")
    async with opened(empty.url) as owner:
        await owner.put("header", b"h")
    await empty.sql(
        f"GRANT USAGE ON SCHEMA distinv TO {role}",
        f"GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA distinv TO {role}",
    )
    await assert_rejected(url, "DELETE ON distinv.records")


@pytest.mark.parametrize("variable", ["PGPASSWORD", "PGPASSFILE", "PGSERVICEFILE"])
async def test_role_that_only_owns_the_schema_can_log_in(
    empty, role, variable, tmp_path, monkeypatch
):
    await empty.sql(f"CREATE SCHEMA distinv AUTHORIZATION {role}")
    port = await empty.sql("SHOW port")
    url, file = f"postgres://{role}@localhost:{port}/distinv", tmp_path / "file"
    file.write_text(f"localhost:{port}:*:{role}:hunter2\n")
    file.chmod(0o600)
    if variable == "PGSERVICEFILE":
        file.write_text(f"[shop]\nhost=127.0.0.1\nport={port}\nuser={role}\npassword=hunter2\n")
        url = "postgresql:///distinv?service=shop"
    monkeypatch.setenv(variable, "hunter2" if variable == "PGPASSWORD" else str(file))
    async with opened(url) as log:
        await log.put("header", b"h")
        await empty.sql(f"ALTER ROLE {role} PASSWORD 'changed'")
        with pytest.raises(LogUnavailable, match="authentication failed"):
            await read_records(log, 1, 1)


async def test_servers_migrate_once_and_reject_a_newer_schema(empty, caplog):
    async def start():
        async with opened(empty.url) as log:
            await log.put("header", b"h")

    caplog.set_level(logging.INFO, "distinv.sharedlog")
    async with anyio.create_task_group() as tasks:
        for _ in range(4):
            tasks.start_soon(start)
    assert caplog.text.count("to version 1: create the tables") == 1
    await empty.sql("INSERT INTO distinv.migrations VALUES (2, 'later')")
    with pytest.raises(ConfigError, match="upgrade distinv"):
        await start()


async def test_every_address_of_a_host_is_tried(empty, dns):
    dns["db.test"] = ["127.0.0.2", "127.0.0.1"]
    async with opened(empty.url.replace("127.0.0.1", "db.test")) as log:
        assert await log.get("header") is None


async def test_unresponsive_host_is_skipped(empty):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with opened(empty.url.replace("@", f"@127.0.0.1:{silent.getsockname()[1]},")) as log:
            assert await log.get("header") is None


async def test_read_only_host_is_not_used(empty):
    async with opened(empty.url + "?options=-cdefault_transaction_read_only%3Don") as log:
        with pytest.raises(LogUnavailable, match="session is read-only"):
            await log.last_index()


async def test_connection_sets_tcp_timeouts_of_ten_seconds(empty):
    log = PostgresqlLog(postgresql_connection.Connector(empty.url), "shop")
    async with aclosing(log), log._connection() as connection:
        rows = await connection.query(b"SELECT name, setting FROM pg_settings WHERE name ~ '^tcp_'")
    tcp = {name.decode().rpartition("_")[2]: int(setting) for name, setting in rows}
    assert tcp["idle"] + tcp["interval"] * tcp["count"] == tcp["timeout"] / 1000 == 10


async def until_warned(log, text):
    """Wait for the only warning, and check that it is a risk. A reload takes effect later."""
    while not (warnings := await log.warnings()):
        pass
    [warning] = warnings
    assert isinstance(warning, LossRisk)
    assert text in warning


async def test_single_node_is_safe_until_fsync_is_off(empty):
    async with opened(empty.url) as log:
        assert await log.warnings() == []
        await empty.sql("ALTER SYSTEM SET fsync = off", RELOAD)
        try:
            await until_warned(log, "fsync is off")
        finally:
            await empty.sql("ALTER SYSTEM RESET fsync", RELOAD)
        while await log.warnings():
            pass


async def test_several_hosts_without_a_synchronous_standby_are_a_risk(empty):
    async with opened(empty.url.replace("@", "@127.0.0.1:1,")) as log:
        await until_warned(log, "several PostgreSQL hosts, but synchronous_standby_names")


async def test_slot_of_a_stopped_standby_is_a_risk(empty):
    await empty.sql("SELECT pg_create_physical_replication_slot('db2')")
    try:
        async with opened(empty.url) as log:
            await until_warned(log, "synchronous_standby_names")
    finally:
        await empty.sql("SELECT pg_drop_replication_slot('db2')")


async def test_role_that_cannot_see_standbys_only_gets_a_warning(empty):
    await empty.sql("REVOKE SELECT ON pg_stat_replication FROM PUBLIC")
    try:
        async with opened(empty.url) as log:
            [warning] = await log.warnings()
    finally:
        await empty.sql("GRANT SELECT ON pg_stat_replication TO PUBLIC")
    assert "cannot see whether PostgreSQL has a standby" in warning
    assert not isinstance(warning, LossRisk)


@pytest.mark.extended
@pytest.mark.skipif(not is_installed("postgresql"), reason="PostgreSQL is not installed")
async def test_asynchronous_standby_that_the_url_omits_is_a_risk():
    async with log_service("postgresql") as service:
        primary = service.url.partition(",")[0] + "/distinv"
        await service.sql("ALTER SYSTEM SET synchronous_standby_names = ''", RELOAD)
        async with opened(primary) as log:
            await until_warned(log, "has a standby")


def notify(payload):
    return f"SELECT pg_notify(channel, '{payload}') FROM distinv.logs"


async def test_bogus_notifications_do_not_affect_which_records_are_read(empty, monkeypatch):
    monkeypatch.setattr(postgresql_log, "_IDLE_S", 600)
    forged = b64encode(b"forged").decode()
    strays = ["", " ", "x", "-1", "2 x y", "2 5", f"2 5 {forged}", "1000000000", "9" * 7_000]
    seen = []

    async def deliver(records):
        seen.extend((record.number, record.payload) for record in records)
        if len(seen) == 1:
            await empty.sql(*map(notify, strays))
            await writer.append(b"second")
            await log.append(b"third")
        elif len(seen) == 3:
            await writer.append(b"fourth")  # The notifications below evict this one.
            await empty.sql(
                "SELECT pg_notify(channel, 'x' || n) FROM distinv.logs, generate_series(1, 300) n"
            )
        elif len(seen) > 3:
            scope.cancel()

    async with opened(empty.url) as log, opened(empty.url) as writer:
        await log.put("header", b"h")
        await log.append(b"first")
        with anyio.CancelScope() as scope:
            await log.follow(1, deliver)
    assert seen == [(1, b"first"), (2, b"second"), (3, b"third"), (4, b"fourth")]


async def test_record_from_an_older_release_is_read_without_delay(empty, monkeypatch):
    """Servers of earlier releases notify readers without updating the confirmed index."""
    monkeypatch.setattr(postgresql_log, "_IDLE_S", 600)
    seen = []

    async def deliver(records):
        seen.extend(record.payload for record in records)
        if len(seen) > 1:
            scope.cancel()
        else:
            await empty.sql(
                "UPDATE distinv.logs SET last_index = 2",
                "INSERT INTO distinv.records SELECT id, 2, 5, 'old' FROM distinv.logs",
                notify(f"2 5 {b64encode(b'old').decode()}"),
            )

    async with opened(empty.url) as log:
        await log.put("header", b"h")
        await log.append(b"new")
        with anyio.CancelScope() as scope:
            await log.follow(1, deliver)
    assert seen == [b"new", b"old"]


async def test_read_only_log_needs_only_select_and_creates_nothing(empty, role):
    url = empty.url.replace("distinv@", f"{role}:hunter2@")
    async with opened(empty.url, read_only=True) as log:
        assert (await log.get("header"), await log.last_index()) == (None, 0)
    assert not await empty.sql("SELECT 1 FROM pg_namespace WHERE nspname = 'distinv'")
    async with opened(empty.url) as owner:
        await owner.put("header", b"h")
        await owner.append(b"r")
    for grant in ("USAGE ON SCHEMA", "SELECT ON ALL TABLES IN SCHEMA"):
        async with opened(url, read_only=True) as log:
            with pytest.raises(ConfigError, match=r"schema distinv and SELECT on its tables$"):
                await log.last_index()
        await empty.sql(f"GRANT {grant} distinv TO {role}")
    await empty.sql(
        f"ALTER ROLE {role} SET default_transaction_read_only = on",
        "DELETE FROM distinv.blobs WHERE name = '.confirmed'",
    )
    async with opened(url, read_only=True) as log:
        assert (await log.get("header"), await log.names()) == (b"h", ["header"])
        assert (await read_records(log, 1, await log.last_index()))[0].payload == b"r"


@pytest.mark.parametrize("call", [("get", "header"), ("get", "missing"), ("names",)])
async def test_reading_blobs_fails_if_the_primary_has_lost_its_standbys(empty, call, monkeypatch):
    async def cancel_waiting_commits():
        while True:
            await empty.sql(f"SELECT pg_cancel_backend(pid) {WAITING}")

    monkeypatch.setattr(postgresql_connection, "RESPONSE_TIMEOUT_S", 60)
    async with opened(empty.url) as log:
        await log.put("first", b"")
        try:
            await empty.sql("ALTER SYSTEM SET synchronous_standby_names = gone", RELOAD)
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(cancel_waiting_commits)
                with suppress(LogUnavailable):
                    while True:  # Repeat until the setting takes effect.
                        await log.put("first", b"")
                with pytest.raises(LogUnavailable, match="was cancelled"):
                    await log.put("header", b"on the primary alone")
                with pytest.raises(LogUnavailable, match="was cancelled"):
                    await getattr(log, call[0])(*call[1:])
                tasks.cancel_scope.cancel()
        finally:
            await empty.sql("ALTER SYSTEM RESET synchronous_standby_names", RELOAD)


@pytest.mark.extended
@pytest.mark.skipif(not is_installed("postgresql"), reason="postgresql is not installed")
async def test_only_replicated_records_are_delivered(monkeypatch):
    async def append_fails():
        with pytest.raises(LogUnavailable, match="was cancelled"):
            await log.append(b"cancelled by an administrator")

    async with log_service("postgresql") as service, opened(service.url) as log:
        monkeypatch.setattr(postgresql_connection, "RESPONSE_TIMEOUT_S", 60)
        await service.sql("ALTER ROLE distinv SET synchronous_commit = off")
        await log.put("header", b"h")
        assert await log.warnings() == []

        standby = re.sub(r"@[^,]*,", "@", service.url)
        async with opened(standby, read_only=True, allow_stale=True) as reader:
            assert await reader.last_index() == 0
        async with opened(standby, read_only=True) as reader:
            with pytest.raises(LogUnavailable, match="specify the primary"):
                await reader.last_index()
        await service.lose_quorum()

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(append_fails)
            await eventually(lambda: service.sql(f"SELECT pg_cancel_backend(pid) {WAITING}"))
        assert await log.last_index() == 1  # It is visible but not replicated.

        # `follow` waits for a standby instead of delivering the record.
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(log.follow, 1, lambda records: pytest.fail(f"read {records}"))
            await eventually(lambda: service.sql(f"SELECT 1 {WAITING}"))
            tasks.cancel_scope.cancel()
        await eventually(
            lambda: service.sql(
                f"SELECT count(pg_terminate_backend(pid)) {WAITING} HAVING count(*)=0"
            )
        )

        # A notification does not confirm the record either, even if the reader is idle.
        async with anyio.create_task_group() as tasks:
            await service.sql(LOCAL, "UPDATE distinv.logs SET last_index = 0")
            monkeypatch.setattr(postgresql_log, "_IDLE_S", 600)
            tasks.start_soon(log.follow, 1, lambda records: pytest.fail(f"read {records}"))
            await eventually(lambda: service.sql(IDLE_FOLLOWER))
            await service.sql(LOCAL, "UPDATE distinv.logs SET last_index = 1", notify("1"))
            await eventually(lambda: service.sql(f"SELECT 1 {WAITING}"))
            tasks.cancel_scope.cancel()
        await eventually(
            lambda: service.sql(
                f"SELECT count(pg_terminate_backend(pid)) {WAITING} HAVING count(*)=0"
            )
        )

        # A cancelled task leaves its commit waiting, and no second backend queues up after it.
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(log.append, b"given up")
            await eventually(lambda: service.sql(f"SELECT 1 {WAITING}"))
            tasks.cancel_scope.cancel()
        with pytest.raises(LogUnavailable, match="earlier write"):
            await log.append(b"never")
        assert await service.sql(f"SELECT count(*) {WAITING}") == "1"

        await service.heal()
        records = await read_records(log, 1, 2)
        await service.kill_leader()
        assert await read_records(log, 1, 2) == records
        assert await log.append(b"after the failover") == 3
