"""The interface that a system implements to take part in the comparison.

Each peer runs as its users would run it: with its own client, default settings, and its strongest
durability. Its guarantees are reported with its results, because a system that guarantees less may
well be faster.
"""

import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any, Literal, Protocol, TypeAlias, TypeVar

import anyio
from attrs import define, field, frozen

from benchmarks.harness.history import History, Order
from benchmarks.harness.workload import STRIDE
from distinv.errors import DistinvError

Work: TypeAlias = Literal["updates", "linearizable reads"]
"""The request type: an update or a read of one of 1,000 SKUs."""

type Responses = Sequence[tuple[float, float]]
"""Completion time and latency of each request, in seconds. All processes use the system clock."""


class PeerFailed(DistinvError):
    """A peer misbehaved. The comparison continues without it."""

    code = "peer_failed"


@frozen
class Promises:
    """The guarantees that a system gives for an acknowledged request."""

    durable: str
    """The servers that have stored an update when it is acknowledged, and how."""
    linearizable: str
    once: str
    """Whether a retry after a lost response takes effect only once."""


class Load(Protocol):
    """A group of running callers."""

    @property
    def pids(self) -> Sequence[int]:
        """The callers' process ids; empty if the callers run inside a server."""

    def responses(self) -> Responses:
        """Return all responses so far. Some peers report them only after the callers stop."""


class Servers(Protocol):
    """A peer's running servers."""

    @property
    def pids(self) -> Sequence[int]: ...


class LoadedServers(Servers, Protocol):
    def load(self, work: Work, callers: int, /) -> AbstractAsyncContextManager[Load]:
        """Run closed-loop callers until the context exits."""


class KillableServers(LoadedServers, Protocol):
    async def kill_leader(self) -> None:
        """Kill the current leader with SIGKILL."""

    async def pause_leader(self) -> None:
        """Freeze the current leader with SIGSTOP."""

    async def restart(self) -> None:
        """Restart the killed or frozen server and wait until it has rejoined."""


class System(Protocol):
    """A system under comparison."""

    @property
    def name(self) -> str: ...

    @property
    def title(self) -> str:
        """A one-line description of the setup and the client."""

    @property
    def promises(self) -> Promises: ...

    def missing(self) -> str:
        """Return why the system cannot run and what to install, or an empty string if it can."""

    def version(self) -> str:
        """Return the installed version, or an empty string. Called only if nothing is missing."""


class Peer(System, Protocol):
    works: Sequence[Work]
    """The supported request types. Reads are included only if they are linearizable."""
    callers_max: int | None

    def start(self, directory: Path) -> AbstractAsyncContextManager[LoadedServers]:
        """Start three servers that store their data in `directory`."""


# --- Systems that ship orders -------------------------------------------------------------------


Ship: TypeAlias = Callable[[int, Order], Awaitable[bool]]
"""A function that ships an order, given the caller's number.

It returns False and ships nothing if any item is out of stock. Otherwise it returns once a majority
has synced the order.
"""


class StockServers(Servers, Protocol):
    def shipping(self, callers: int, /) -> AbstractAsyncContextManager[Ship]:
        """Provide a `Ship` function for `callers` concurrent callers until the context exits."""

    async def receive(self, stock: Mapping[str, int], /) -> None:
        """Create new SKUs with the given stock."""

    async def on_hand(self) -> Mapping[str, int]:
        """Return the units on hand of every SKU."""


class StockSystem(System, Protocol):
    async def prepare(self, history: History, /) -> None:
        """Build a store with this history, unless it is in the cache."""

    def start(
        self, directory: Path, history: History, /
    ) -> AbstractAsyncContextManager[StockServers]:
        """Start three servers in `directory`, with all SKUs stocked and the prepared history."""


# --- In-process callers -------------------------------------------------------------------------

Payload = TypeVar("Payload")
"""The payload of a request: a SKU or the lines of an order."""

Send: TypeAlias = Callable[[int, Payload], Awaitable[Any]]
"""A function that sends one request, given the caller's number and the payload."""


@define(eq=False)
class Callers[Payload]:
    """A `Load` made of tasks in this process."""

    send: Send[Payload]
    payloads: Sequence[Payload]
    pids: Sequence[int] = field(factory=lambda: (os.getpid(),))
    stopping: bool = False
    _responses: list[tuple[float, float]] = field(factory=list)

    def responses(self) -> Responses:
        return self._responses

    async def call(self, number: int) -> None:
        turn, clock, responses = number * STRIDE, time.time, self._responses
        send, payloads = self.send, self.payloads
        sent_at = clock()
        while not self.stopping:
            await send(number, payloads[turn % len(payloads)])
            answered = clock()
            responses.append((answered, answered - sent_at))
            turn, sent_at = turn + 1, answered


@asynccontextmanager
async def calling[Payload](
    send: Send[Payload], callers: int, payloads: Sequence[Payload]
) -> AsyncIterator[Callers[Payload]]:
    """Run `callers` tasks in this process. On exit, wait for their last responses."""
    load = Callers(send, payloads)
    async with anyio.create_task_group() as group:
        for number in range(callers):
            group.start_soon(load.call, number)
        try:
            yield load
        finally:
            load.stopping = True
