"""Detect PostgreSQL settings that could lose acknowledged records."""

from distinv.sharedlog.api import LossRisk
from distinv.sharedlog.postgresql_connection import Connection

_TRUE = b"\x01"
_SETTINGS = b"SELECT current_setting('synchronous_standby_names'), current_setting('fsync')"
_MAY_SEE_STANDBYS = b"""
SELECT has_table_privilege('pg_stat_replication', 'SELECT')
    AND has_table_privilege('pg_replication_slots', 'SELECT')
    AND has_function_privilege('pg_stat_get_activity(integer)', 'EXECUTE')
    AND has_function_privilege('pg_stat_get_wal_senders()', 'EXECUTE')
    AND has_function_privilege('pg_get_replication_slots()', 'EXECUTE')
"""
# Backup tools and logical subscribers also stream the WAL, but cannot be promoted. An unused
# physical slot belongs to a standby that is down. Any role can read these columns.
_HAS_STANDBY = b"""
SELECT EXISTS (
    SELECT FROM pg_stat_replication
    WHERE application_name !~ '^(pg_basebackup|pg_receivewal|barman_.*)$'
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE active AND database <> '')
) OR EXISTS (
    SELECT FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT active AND NOT temporary
)
"""
_FAILOVER = (
    "synchronous_standby_names is empty, so a failover can lose acknowledged records; list the "
    "standbys there, as in 'ANY 1 (db2, db3)'"
)


async def setting_warnings(connection: Connection, host_count: int) -> list[str]:
    """Return warnings about the primary. `host_count` is the number of hosts in the URL."""
    [[synchronous_standbys, fsync]] = await connection.query(_SETTINGS)
    found: list[str] = []
    if not synchronous_standbys.strip():
        found += await _failover_warnings(connection, host_count)
    if fsync != b"on":
        found.append(
            LossRisk(
                "PostgreSQL's fsync is off, so a power failure can lose acknowledged records; "
                "set fsync = on"
            )
        )
    return found


async def _failover_warnings(connection: Connection, host_count: int) -> list[str]:
    """Return warnings about a primary that waits for no standby, which is safe if it has none."""
    if host_count > 1:
        return [LossRisk(f"the URL names several PostgreSQL hosts, but {_FAILOVER}")]
    # An administrator may have revoked these rights, and a denied query would fail the connection.
    if await connection.query(_MAY_SEE_STANDBYS) != [[_TRUE]]:
        return [f"this role cannot see whether PostgreSQL has a standby. If it has: {_FAILOVER}"]
    if await connection.query(_HAS_STANDBY) == [[_TRUE]]:
        return [LossRisk(f"PostgreSQL has a standby, or a slot for one, but {_FAILOVER}")]
    return []
