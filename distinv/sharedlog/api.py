"""The extension point "log": one durable order of records, kept by a service such as PostgreSQL.

With a shared log the servers elect nobody and replicate nothing: each one appends what its clients
want, and applies what it reads (docs/shared-log.md). A log promises:

1. *Order.* Everybody reads the same records at the same indexes, 1, 2, 3, ... without gaps.
2. *Durability.* What anybody has read, or was told is appended, stays until it is trimmed.
3. *Real time.* An append that begins after a record was read anywhere is placed behind it.

It need not promise more. A record may be in the log twice, and an append that has failed may take
effect at any later time. If the service breaks promise 2, the servers notice it and stop.

Beside its records a log keeps *blobs*: named values that are written once. They hold the log's
header and the pieces of snapshots.

Who calls: the event loop of a server, under asyncio or trio. One `append`, two `follow` and any
other calls may run at the same time, and must not wait for one another for long. Every call but
`follow` ends within a few seconds. Each may raise LogUnavailable, and is then made again: a log
connects when it needs to, and does not retry by itself. ConfigError stops the server. No message
may contain a password.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol, TypeAlias

from attrs import field, frozen

from distinv.errors import LogUnavailable

VALUE_BYTES_MAX = 1_000_000
"""The largest record, and the largest blob. It fits a NATS message at the default settings."""


class ValueTooLarge(LogUnavailable):
    """`append` or `put` has certainly had no effect, because the service has a lower size limit.

    The server then writes smaller batches and pieces. A command that does not fit alone fails, and
    its caller sees the message: name the limit and the setting.
    """

    def __init__(self, message: str, bytes_max: int) -> None:
        super().__init__(message)
        self.bytes_max = bytes_max
        """The largest value that the service accepts now."""


class LogRecord(NamedTuple):
    """The same in every field for every reader, each time it is read."""

    number: int
    """Its index, from 1 on."""
    time_us: int
    """When it was appended, in microseconds since 1970 by the service's clock. It may go back."""
    payload: bytes


Deliver: TypeAlias = Callable[[Sequence[LogRecord]], Awaitable[None]]


class SharedLog(Protocol):
    """One connection to one log. The log is created when its first blob is `put`."""

    async def append(self, payload: bytes) -> int:
        """Add a record. Returns its index, once it is durable."""
        ...

    async def follow(self, first: int, deliver: Deliver) -> None:
        """Deliver the records from `first` on, in order and as they come, until cancelled.

        Trimmed records are skipped. While `deliver` waits, only a bounded amount is read ahead.
        What it raises is passed on unchanged.

        Raises LogUnavailable when the connection is lost or silent for some seconds. It must not
        reconnect and go on: the caller first checks that the log is still the same.
        """
        ...

    async def last_index(self) -> int:
        """The index of the last record, 0 if there is none. It may be a moment old."""
        ...

    async def trim(self, before: int) -> None:
        """Remove the records below this index. The record at `before` exists."""
        ...

    async def put(self, name: str, data: bytes) -> None:
        """Keep a blob durably, unless there is one of this name: the first writer wins.

        A name has 1 to 120 of the characters a-z, 0-9 and `-`.
        """
        ...

    async def get(self, name: str) -> bytes | None:
        """A blob. None only if it is certain that there is none, or no log at all."""
        ...

    async def names(self) -> Sequence[str]:
        """Of all blobs, in any order."""
        ...

    async def delete(self, name: str) -> None:
        """Remove a blob, if it is there. Its name may be used again."""
        ...

    async def warnings(self) -> Sequence[str]:
        """Settings with which the service may lose records: one line each, with what to do."""
        ...

    async def destroy(self) -> None:
        """Remove the log with all its records and blobs. For demos and tests: no server does."""
        ...

    async def aclose(self) -> None: ...


@frozen
class LogContext:
    """What a log factory receives."""

    url: str = field(repr=False)
    """As the user gave it, without `#NAME`. Its scheme is the plugin's name. It may hold a
    password."""
    name: str
    """Which of the service's logs: the cluster's name, or what followed `#`. Any printable text of
    up to 100 bytes."""
    read_only: bool = False
    """The caller uses only `get`, `names`, `last_index` and `follow`, and is no server. The log
    should then need no privilege to write, and create nothing. It may show what is not durable yet.
    """
    allow_stale: bool = False
    """With `read_only`: a replica that lags behind is good enough."""


class LogFactory(Protocol):
    async def __call__(self, context: LogContext) -> SharedLog:
        """Does not connect yet. Raises ConfigError for a bad URL or a missing package."""
        ...
