"""A backend for the steps that prepare a call, which gives each request that call's timeout."""

from collections.abc import Callable, Iterable
from typing import Any, NoReturn

from distinv.api.arguments import Timeout
from distinv.api.backend import Backend, Step
from distinv.api.builders.base import Call
from distinv.api.paging import Ends, QueryAfter
from distinv.api.query_builders import PreparedQuery
from distinv.api.values import RejectionError
from distinv.model import Cursor, Page, Receipt


class TimedBackend(Backend):
    def __init__(self, backend: Backend, timeout: Timeout) -> None:
        self._backend = backend
        self._timeout = timeout
        self._clusters: dict[Backend, Backend] = {backend: self}
        """Callers use the result of `cluster_of` as a key, so each cluster has one wrapper."""
        self.claims = backend.claims
        self.is_partitioned = backend.is_partitioned

    def _timed[T](self, prepared: PreparedQuery[T]) -> PreparedQuery[T]:
        options = prepared.options.copy()
        options["timeout"] = self._timeout
        return PreparedQuery(prepared.query, prepared.read, options)

    async def send[T](self, call: Call[T], timeout: Timeout) -> T:
        return await self._backend.send(call, self._timeout)

    async def query[T](self, prepared: PreparedQuery[T]) -> T:
        return await self._backend.query(self._timed(prepared))

    async def query_page[T](
        self, query_after: QueryAfter[T], after: Cursor | None, ends: Ends | None = None
    ) -> Page[T]:
        return await self._backend.query_page(
            lambda cursor: self._timed(query_after(cursor)), after, ends
        )

    async def run_each[K, T](self, step: Step[K, T], keys: Iterable[K]) -> list[T]:
        return await self._backend.run_each(
            lambda backend, key: step(TimedBackend(backend, self._timeout), key), keys
        )

    async def run_blocking[T](self, work: Callable[[], T]) -> T:
        return await self._backend.run_blocking(work)

    def cluster_of(self, sku: str) -> Backend:
        cluster = self._backend.cluster_of(sku)
        return self._clusters.setdefault(cluster, TimedBackend(cluster, self._timeout))

    def clock_us(self) -> int:
        return self._backend.clock_us()

    def window(self) -> int:
        return self._backend.window()

    async def resolve(self, key: str, timeout: Timeout) -> Receipt | RejectionError | None:
        return await self._backend.resolve(key, self._timeout)

    def _unsupported(self, *arguments: Any, **options: Any) -> NoReturn:
        raise NotImplementedError("the preparation of a call must use queries or `send`")

    begin = end = next_history = _unsupported
