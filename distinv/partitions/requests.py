"""Send the requests of one call to the partitions, in parallel and with a shared deadline."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any

import anyio
from attrs import evolve, frozen

from distinv.api import calls, paging, query_builders
from distinv.api.backend import Backend
from distinv.api.calls import Call
from distinv.api.query_builders import PreparedQuery, ReadOptions
from distinv.api.values import accepted_or_raise
from distinv.errors import DistinvError, TimedOut
from distinv.inventory.protocol.commands import Operation
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.queries import Query
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Cursor, Page, Read


@frozen
class PartitionRequests:
    """Sends requests to partitions by number. Reservation ids here are local to a partition."""

    clients: Sequence[Backend]
    deadline_s: float
    """The deadline on the event loop's clock."""
    read: Read = "linearizable"

    @property
    def numbers(self) -> range:
        return range(1, len(self.clients) + 1)

    def time_left_s(self) -> float:
        """Return the seconds until the deadline. Raises TimedOut if it has passed."""
        left_s = self.deadline_s - anyio.current_time()
        if left_s <= 0:
            raise TimedOut
        return left_s

    def within(self, seconds: float) -> PartitionRequests:
        """Return a copy whose deadline is `seconds` from now."""
        return evolve(self, deadline_s=anyio.current_time() + seconds)

    async def call[T](self, number: int, call: Call[T]) -> T:
        return await self.clients[number - 1].send(call, self.time_left_s())

    async def send(self, number: int, *operations: Operation, key: str | None = None) -> Accepted:
        return await self.call(number, calls.together(operations, key))

    async def query[T](self, number: int, prepared: PreparedQuery[T]) -> T:
        options = ReadOptions(read=self.read, timeout=self.time_left_s())
        return await self.clients[number - 1].query(
            PreparedQuery(prepared.query, prepared.read, options)
        )

    def pages[T](
        self, number: int, build: Callable[..., PreparedQuery[Page[T]]], after: Cursor | None = None
    ) -> paging.AsyncStream[Page[T]]:
        """Iterate over a list in one partition. `build` must accept `after` and `limit`."""
        return paging.follow(
            lambda cursor: self.query(number, build(after=cursor, limit=LIMITS.page_rows)), after
        )

    async def answer(self, number: int, query: Query) -> Any:
        """Return the server's raw result for a query."""
        return await self.query(number, PreparedQuery(query, lambda answer: answer))

    async def uses_of(self, key: str, numbers: Iterable[int]) -> dict[int, Accepted]:
        """Return the outcome stored under an explicit key, for each partition that has one."""
        uses, errors = await self.try_uses_of(key, numbers)
        raise_first(errors)
        return uses

    async def try_uses_of(
        self, key: str, numbers: Iterable[int]
    ) -> tuple[dict[int, Accepted], dict[int, DistinvError]]:
        """Like `uses_of`, but return the errors of failed partitions instead of raising them."""
        found, errors = await try_each(
            numbers, lambda number: self.query(number, query_builders.resolve(key))
        )
        uses = {}
        for number, resolution in found.items():
            if resolution.conclude() is not None and resolution.outcome is not None:
                uses[number] = accepted_or_raise(resolution.outcome)
        return uses, errors


async def try_each[T](
    numbers: Iterable[int], work: Callable[[int], Awaitable[T]]
) -> tuple[dict[int, T], dict[int, DistinvError]]:
    """Run `work` to completion for all partitions in parallel, and return the values and errors."""
    values: dict[int, T] = {}
    errors: dict[int, DistinvError] = {}

    async def run(number: int) -> None:
        try:
            values[number] = await work(number)
        except DistinvError as error:
            errors[number] = error

    wanted = list(numbers)
    if len(wanted) == 1:  # Avoid the cost of a task group.
        await run(wanted[0])
    elif wanted:
        async with anyio.create_task_group() as group:
            for number in wanted:
                group.start_soon(run, number)
    return dict(sorted(values.items())), dict(sorted(errors.items()))


async def gather[T](numbers: Iterable[int], work: Callable[[int], Awaitable[T]]) -> dict[int, T]:
    """Like `try_each`, but raise the error of the lowest partition that failed."""
    values, errors = await try_each(numbers, work)
    raise_first(errors)
    return values


def raise_first(errors: Mapping[int, DistinvError]) -> None:
    if errors:
        raise errors[min(errors)]
