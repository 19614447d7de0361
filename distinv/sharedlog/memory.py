"""An in-memory shared log for tests and the simulator."""

import time
from collections.abc import Callable, Sequence

import anyio
import anyio.lowlevel
from attrs import Factory, define

from distinv.errors import LogUnavailable
from distinv.sharedlog.api import Deliver, LogContext, LogRecord

_PAGE_RECORDS = 64


@define
class LogContents:
    """The records and blobs of one log."""

    records: list[LogRecord] = Factory(list)
    trimmed: int = 0
    """Number of records that have been trimmed from the start of the log."""
    blobs: dict[str, bytes] = Factory(dict)

    @property
    def last_index(self) -> int:
        return self.trimmed + len(self.records)

    def copy(self) -> LogContents:
        return LogContents([*self.records], self.trimmed, dict(self.blobs))


class MemoryLogService:
    """An in-memory log service for servers in one event loop: `Cluster(..., log=service.open)`."""

    def __init__(self, clock_us: Callable[[], int] = lambda: time.time_ns() // 1_000) -> None:
        self.logs: dict[str, LogContents] = {}
        self.clock_us = clock_us
        self.running = True
        self.stops = 0
        self._changed: anyio.Event | None = None

    async def open(self, context: LogContext) -> MemoryLog:
        """Open the log named in `context`. This method is a `LogFactory`."""
        return MemoryLog(self, context.name)

    def stop(self) -> None:
        """Break all connections, and fail every call until `start` is called."""
        self.running = False
        self.stops += 1
        self.notify()

    def start(self) -> None:
        self.running = True

    def notify(self) -> None:
        changed, self._changed = self._changed, None
        if changed is not None:
            changed.set()

    async def wait(self) -> None:
        """Wait until the next call of `notify`."""
        self._changed = self._changed or anyio.Event()
        await self._changed.wait()


class MemoryLog:
    """A `SharedLog` stored in a `MemoryLogService`."""

    def __init__(self, service: MemoryLogService, name: str) -> None:
        self._service = service
        self._name = name

    async def _travel(self) -> None:
        """Model one network hop to or from the service.

        The simulator adds delays and failures here.
        """
        await anyio.lowlevel.checkpoint()

    async def _reach(self) -> LogContents:
        await self._travel()
        if not self._service.running:
            raise LogUnavailable("the log service is stopped")
        return self._service.logs.setdefault(self._name, LogContents())

    async def append(self, payload: bytes) -> int:
        log = await self._reach()
        index = log.last_index + 1
        log.records.append(LogRecord(index, self._service.clock_us(), payload))
        self._service.notify()
        await self._travel()
        return index

    async def follow(self, first: int, deliver: Deliver) -> None:
        log, stops = await self._reach(), self._service.stops
        while self._service.stops == stops:
            start = max(0, first - 1 - log.trimmed)
            if records := log.records[start : start + _PAGE_RECORDS]:
                first = records[-1].number + 1
                await self._travel()
                await deliver(records)
            else:
                await self._service.wait()
        raise LogUnavailable("the connection to the log service was lost")

    async def last_index(self) -> int:
        return (await self._reach()).last_index

    async def trim(self, before: int) -> None:
        log = await self._reach()
        count = max(0, min(before, log.last_index) - 1 - log.trimmed)
        del log.records[:count]
        log.trimmed += count

    async def put(self, name: str, data: bytes) -> None:
        (await self._reach()).blobs.setdefault(name, data)
        await self._travel()

    async def get(self, name: str) -> bytes | None:
        return (await self._reach()).blobs.get(name)

    async def names(self) -> Sequence[str]:
        return [*(await self._reach()).blobs]

    async def delete(self, name: str) -> None:
        (await self._reach()).blobs.pop(name, None)

    async def warnings(self) -> Sequence[str]:
        return ()

    async def destroy(self) -> None:
        await self._reach()
        del self._service.logs[self._name]

    async def aclose(self) -> None:
        await anyio.lowlevel.checkpoint()
