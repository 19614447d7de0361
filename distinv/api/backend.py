"""`Backend`: the interface between an inventory's public methods and whatever keeps the stock.

The store, the client, the partitioned client and `distinv.sync` each have one. distinv's own
modules get it from `backend_of`, so that these methods stay out of the users' classes.

The backend of a blocking class has the same `async` methods, but they block and never suspend.
`binding.run_now` can therefore run any code that is written against this interface.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, Generic, Protocol, Self, TypeVar

from distinv.api.asks import Ask
from distinv.api.calls import Call
from distinv.api.values import Refusal
from distinv.api.watching import Watch
from distinv.credentials import Claims
from distinv.errors import DistinvError
from distinv.inventory.protocol.queries import History
from distinv.model import Change, Cursor, ExportReport, Page, Progress, Receipt

if TYPE_CHECKING:  # `files` is built on this module, and is loaded by the first file method.
    from distinv.files.exporting import ConsistentExport

T = TypeVar("T")
B_co = TypeVar("B_co", bound="Backend", covariant=True)


class AsyncStream(Generic[T]):
    """An iterator over values that arrive in parts. It holds nothing that needs closing."""

    def __init__(self, more: Callable[[], Awaitable[Iterable[T] | None]]) -> None:
        """`more` returns the next part, or None at the end."""
        self._more = more
        self._ready: deque[T] = deque()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._ready:
            part = await self._more()
            if part is None:
                raise StopAsyncIteration
            self._ready.extend(part)
        return self._ready.popleft()


class Backend(ABC):
    """Carries out commands and queries."""

    claims: Claims | None = None
    """The claims of the caller's credential, if there is one."""
    is_partitioned = False
    """The inventory has no single history."""

    @abstractmethod
    async def send(self, call: Call[T], timeout: float | None) -> T:
        """Apply a command once, after all earlier ones. Return its value, or raise its refusal."""

    @abstractmethod
    async def begin(self, call: Call[Any], timeout: float | None) -> Any:
        """Start `send` without waiting for the outcome, and return the argument for `end`."""

    @abstractmethod
    async def end(self, begun: Any) -> Any:
        """Wait for a command from `begin`. Return its value, or raise its refusal."""

    @abstractmethod
    async def resolve(self, key: str, timeout: float | None) -> Receipt | Refusal | None:
        """Look up the outcome of a command: see `AsyncInventory.resolve`."""

    async def give_back(self, release: Callable[[], Awaitable[object]]) -> None:
        """Try to release a reservation while an exception propagates. Raises no DistinvError."""
        with suppress(DistinvError):
            await release()

    @abstractmethod
    async def ask(self, ask: Ask[T]) -> T:
        """Return the value of a query."""

    async def ask_page(
        self, ask_after: Callable[[Cursor | None], Ask[Page[T]]], after: Cursor | None
    ) -> Page[T]:
        """Return a page of a list in log order. Several logs need another kind of cursor."""
        return await self.ask(ask_after(after))

    @abstractmethod
    async def next_history(self, watch: Watch) -> History:
        """Return the history that a watch needs next; wait up to a second if there is none."""

    def watch(
        self,
        prefix: str,
        location: str | None,
        after: str | int | None,
        kinds: Iterable[str] | None,
    ) -> AsyncStream[Change | Progress]:
        """Return the events of `AsyncInventory.watch`."""
        watch = Watch(prefix, location, after, kinds)

        async def more() -> Iterable[Change | Progress]:
            return watch.read(await self.next_history(watch))

        return AsyncStream(more)

    async def export(self, open_export: Callable[[], ConsistentExport]) -> ExportReport:
        """Open an export, fill it with the inventory, and write it."""
        from distinv.files.exchange import read_into  # `files` is loaded on first use.

        with closing(open_export()) as export:
            last = await read_into(export, self)
            return await self.run_blocking(lambda: export.write(last))

    async def run_blocking(self, work: Callable[[], T]) -> T:
        """Run slow work. A backend in an event loop runs it in a worker thread."""
        return work()


class _HasBackend(Protocol[B_co]):
    @property
    def _backend(self) -> B_co: ...


def backend_of(inventory: _HasBackend[B_co]) -> B_co:
    """Return the backend of a client or a store."""
    return inventory._backend
