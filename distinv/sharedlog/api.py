"""The "log" extension point: a durable, ordered log that is stored in a service such as PostgreSQL.

With a shared log, the servers neither elect a leader nor replicate data. Each server appends its
clients' commands and applies the records that it reads (see docs/run/shared-logs.md). A log must
guarantee:

1. *Order.* All readers see the same records at the same indexes, 1, 2, 3, ... without gaps.
2. *Durability.* A record that has been read or acknowledged remains until it is trimmed.
3. *Real time.* An append that starts after any reader has seen a record is ordered after it.

No other guarantees are required. A record may appear twice, and a failed append may still take
effect at any later time. If the service violates guarantee 2, the servers detect this and stop.

Besides records, a log stores *blobs*, which are named, write-once values. They hold the log's
header and the chunks of snapshots.

All methods are called from a server's event loop, under asyncio or trio. One `append`, two `follow`
calls and any number of other calls may run concurrently, and must not block each other for long.
Every call except `follow` must finish within a few seconds. Any call may raise LogUnavailable, in
which case the server retries it. A log should therefore connect on demand and should not retry
internally. ConfigError stops the server. Error messages must never contain a password.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol, TypeAlias

from attrs import field, frozen

from distinv.errors import LogUnavailable

VALUE_BYTES_MAX = 1_000_000
"""Maximum size of a record or a blob. It fits in a NATS message at the default settings."""


class ValueTooLarge(LogUnavailable):
    """Raised by `append` or `put` if the value exceeds a size limit of the service.

    Raise it only if the call definitely had no effect. The server then writes smaller batches and
    chunks. The error message should name the limit and the setting that controls it, because users
    see this message when a single command is too large.
    """

    def __init__(self, message: str, bytes_max: int) -> None:
        super().__init__(message)
        self.bytes_max = bytes_max
        """Size in bytes of the largest value that the service currently accepts."""


class LossRisk(str):
    """A line of `SharedLog.warnings` about a setting that can lose acknowledged records.

    Unless the URL accepts the risk, no log is created, and an existing log fails the health checks.
    """

    __slots__ = ()


class LogRecord(NamedTuple):
    """A record in the log.

    All of its fields must be identical for every reader and on every read.
    """

    number: int
    """Index of the record, starting at 1."""
    time_us: int
    """Time of the append by the service's clock, in microseconds since 1970.

    It need not be monotonic.
    """
    payload: bytes


Deliver: TypeAlias = Callable[[Sequence[LogRecord]], Awaitable[None]]


class SharedLog(Protocol):
    """A connection to one log. The log is created by the first `put`."""

    async def append(self, payload: bytes) -> int:
        """Append a record and wait until it is durable.

        Returns:
            The index of the record.

        Raises:
            ValueTooLarge: The payload exceeds a size limit of the service.
        """
        ...

    async def follow(self, first: int, deliver: Deliver) -> None:
        """Deliver records in order as they arrive, until cancelled.

        Args:
            first: Index of the first record to deliver. Trimmed records are skipped.
            deliver: Async callback that receives each batch of records. While it runs, the log may
                read only a bounded amount ahead. Its exceptions must propagate unchanged.

        Raises:
            LogUnavailable: The connection was lost or has been silent for several seconds. Do not
                reconnect and continue, because the caller must first check that the log is still
                the same.
        """
        ...

    async def last_index(self) -> int:
        """Return the index of the last record, or 0 if there is none.

        The result may be slightly stale.
        """
        ...

    async def trim(self, before: int) -> None:
        """Remove all records with an index below `before`.

        The caller ensures that record `before` exists.
        """
        ...

    async def put(self, name: str, data: bytes) -> None:
        """Store a blob durably, unless a blob with this name already exists. The first writer wins.

        Args:
            name: Name of the blob, consisting of 1 to 120 of the characters a-z, 0-9 and `-`.
            data: Contents of the blob.

        Raises:
            ValueTooLarge: The data exceeds a size limit of the service.
        """
        ...

    async def get(self, name: str) -> bytes | None:
        """Return a blob's contents, or None only if the blob or log definitely does not exist."""
        ...

    async def names(self) -> Sequence[str]:
        """Return the names of all blobs, in any order."""
        ...

    async def delete(self, name: str) -> None:
        """Remove a blob if it exists. Its name can then be reused."""
        ...

    async def warnings(self) -> Sequence[str]:
        """Return a one-line warning and remedy for each doubtful setting.

        Use `LossRisk` for the lines that are serious. The log may not exist yet.
        """
        ...

    async def destroy(self) -> None:
        """Remove the log with all its records and blobs.

        This method is optional, because only demos and tests call it.
        """
        ...

    async def aclose(self) -> None: ...


@frozen
class LogContext:
    """The arguments passed to a log factory."""

    url: str = field(repr=False)
    """The URL as the user gave it, without `#NAME` and the option `accept_data_loss`.

    Its scheme names the plugin. It may contain a password.
    """
    name: str
    """Name of the log within the service, which can be any printable text of up to 100 bytes.

    This is the part of the URL after `#`, or else the cluster name.
    """
    read_only: bool = False
    """Whether the caller is only a reader, using `get`, `names`, `last_index` and `follow`.

    If so, the log should need no write privileges and should create nothing. It may return data
    that is not yet durable.
    """
    allow_stale: bool = False
    """Whether a read-only caller accepts data from a lagging replica."""


class LogFactory(Protocol):
    async def __call__(self, context: LogContext) -> SharedLog:
        """Create a log object without connecting to the service.

        Raises:
            ConfigError: The URL is invalid, or a required package is missing.
        """
        ...
