"""The tables of the PostgreSQL log, and the migrations that create them."""

import logging

from distinv.errors import ConfigError
from distinv.sharedlog.postgresql_connection import Connection

logger = logging.getLogger("distinv.sharedlog")

LOCK_CLASS = 0x64696E76
"""First key of distinv's advisory locks. It spells "dinv" in ASCII."""

_MIGRATIONS = (  # Only append to this list, because an entry's position is its version.
    (
        "create the tables migrations, logs, records and blobs",
        """
        CREATE TABLE distinv.migrations (
            version bigint PRIMARY KEY,
            description text NOT NULL,
            applied_at timestamptz NOT NULL DEFAULT now()
        );
        CREATE TABLE distinv.logs (
            id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
            name text COLLATE "C" NOT NULL UNIQUE,
            -- Random, because every role may listen to and notify a channel whose name it knows.
            channel text NOT NULL DEFAULT 'distinv_' || gen_random_uuid(),
            last_index bigint NOT NULL DEFAULT 0
        );
        CREATE TABLE distinv.records (
            log bigint,
            index bigint,
            time_us bigint NOT NULL,
            payload bytea NOT NULL,
            PRIMARY KEY (log, index)
        );
        CREATE TABLE distinv.blobs (
            log bigint,
            name text COLLATE "C",
            data bytea NOT NULL,
            PRIMARY KEY (log, name)
        );
        -- No compression: it would run while other appends wait.
        ALTER TABLE distinv.records ALTER payload SET STORAGE EXTERNAL;
        """,
    ),
)
_HAS_SCHEMA = b"SELECT 1 FROM pg_namespace WHERE nspname = 'distinv'"
_HAS_TABLES = b"SELECT 1 FROM pg_tables WHERE schemaname = 'distinv' AND tablename = 'migrations'"
_MISSING_PRIVILEGES = b"""
SELECT privilege || ' ON ' || name
FROM unnest('{distinv.logs, distinv.records, distinv.blobs}'::text[]) name,
     unnest('{SELECT, INSERT, UPDATE, DELETE}'::text[]) privilege
WHERE NOT has_table_privilege(name, privilege)
"""


class LaterSchema(ConfigError):
    """The schema was migrated by a newer version of distinv."""


async def migrate(connection: Connection) -> None:
    """Apply pending migrations, and check that this role has the required privileges."""
    if await _version(connection) < len(_MIGRATIONS):
        await _upgrade(connection)
    if missing := await connection.query(_MISSING_PRIVILEGES):
        grants = ", ".join(row[0].decode() for row in missing)
        raise ConfigError(f"{connection.host}: missing privileges; grant the role {grants}")


async def has_tables(connection: Connection) -> bool:
    """Return whether the tables exist, without migrating them. Raises LaterSchema."""
    return await _version(connection) > 0


async def _upgrade(connection: Connection) -> None:
    await connection.script(f"BEGIN; SELECT pg_advisory_xact_lock({LOCK_CLASS}, 0)")
    done = []
    # IF NOT EXISTS would require the privilege to create schemas even if this one exists.
    if not await connection.query(_HAS_SCHEMA):
        await connection.script("CREATE SCHEMA distinv")
        done.append("created the schema distinv")
    current = await _version(connection)  # Another server may have migrated first.
    for version, (description, statements) in enumerate(_MIGRATIONS[current:], current + 1):
        await connection.script(statements)
        await connection.query(
            b"INSERT INTO distinv.migrations VALUES ($1, $2)", version, description.encode()
        )
        done.append(f"migrated the schema distinv to version {version}: {description}")
    await connection.script("COMMIT")
    for step in done:
        logger.info("%s: %s", connection.host, step)


async def _version(connection: Connection) -> int:
    if not await connection.query(_HAS_TABLES):
        return 0
    [[found]] = await connection.query(b"SELECT max(version) FROM distinv.migrations")
    version = int.from_bytes(found)
    if version > len(_MIGRATIONS):
        raise LaterSchema(
            f"{connection.host}: the schema distinv is at version {version}, but this release "
            f"supports only version {len(_MIGRATIONS)}; upgrade distinv"
        )
    return version
