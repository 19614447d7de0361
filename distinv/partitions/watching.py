"""One watch over all partitions: each partition's changes in order, and no order between them.

Its token is the tokens of all partitions, joined by `_`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence

import anyio
from anyio.abc import TaskGroup
from attrs import evolve

from distinv.api.backend import Backend
from distinv.api.watching import Watch
from distinv.errors import ConfigError, DistinvError, InvalidRequest, WatchCompacted
from distinv.inventory.protocol.queries import History
from distinv.model import Change, Item, Progress, Reservation
from distinv.partitions.requests import gather
from distinv.partitions.results import NO_SEQ
from distinv.partitions.routing import LAYOUT_SKU, global_id


class MergedWatch:
    """At most one question to each partition is open, so one that is down delays no other."""

    def __init__(
        self,
        clients: Sequence[Backend],
        ready: Callable[[], Awaitable[TaskGroup]],
        prefix: str,
        location: str | None,
        after: str | int | None,
        kinds: Iterable[str] | None,
    ) -> None:
        """`ready` checks the client, and says where questions can run. Raises InvalidRequest."""
        places: Sequence[str | int | None] = [after] * len(clients)
        if after not in (None, 0):
            places = after.split("_") if isinstance(after, str) else ()
        if len(places) != len(clients):
            raise InvalidRequest(
                "Each partition has its own seq: after must be a token of a watch over these "
                "partitions, or 0 for everything."
            )
        kinds = kinds if kinds is None or isinstance(kinds, str) else list(kinds)
        self._clients = clients
        self._ready = ready
        self._watches = {n: Watch(prefix, location, at, kinds) for n, at in enumerate(places, 1)}
        self._tokens: dict[int, str] = {}
        """How far the changes of each partition were handed out."""
        self._from_now = after is None
        self._asked: set[int] = set()
        self._answers: dict[int, History | DistinvError] = {}
        self._arrived: anyio.Event | None = None

    async def more(self) -> list[Change | Progress]:
        """What the next answer of any partition tells."""
        group = await self._ready()
        if not self._tokens:
            await self._begin()
        for number in self._watches:
            if number not in self._asked:
                self._asked.add(number)
                group.start_soon(self._poll, number)
        while not self._answers:
            self._arrived = anyio.Event()
            await self._arrived.wait()
        number = next(iter(self._answers))
        self._asked.remove(number)
        answer = self._answers.pop(number)
        if isinstance(answer, DistinvError):
            raise answer
        try:
            return list(self._read(number, answer))
        except WatchCompacted as error:
            raise WatchCompacted(
                f"The watch is too far behind in partition {number}, or began in another cluster: "
                "begin a new watch, and then read the stock anew.",
                oldest_token="_".join((self._tokens | {number: error.oldest_token}).values()),
            ) from error

    async def _begin(self) -> None:
        """A token needs a place in every partition."""
        first = await gather(self._watches, self._next_history)
        for number, watch in self._watches.items():
            if self._from_now:
                watch.skip(first[number])
            self._tokens[number] = str(watch.token)
        self._asked.update(first)
        self._answers.update(first)

    async def _next_history(self, number: int) -> History:
        return await self._clients[number - 1].next_history(self._watches[number])

    async def _poll(self, number: int) -> None:
        answer: History | DistinvError = ConfigError("this PartitionedClient is closed")
        try:
            answer = await self._next_history(number)
        except DistinvError as error:
            answer = error
        finally:
            self._answers[number] = answer
            if self._arrived is not None:
                self._arrived.set()

    def _read(self, number: int, answer: History) -> Iterator[Change | Progress]:
        for event in self._watches[number].read(answer):
            self._tokens[number] = event.token
            token = "_".join(self._tokens.values())
            if isinstance(event, Progress) or _is_layout(event):
                yield Progress(token, NO_SEQ)
                continue
            subjects = tuple(
                evolve(each, id=global_id(number, each.id))
                if isinstance(each, Reservation)
                else each
                for each in event.subjects
            )
            yield evolve(event, token=token, subjects=subjects)


def _is_layout(change: Change) -> bool:
    return isinstance(change.subject, Item) and change.subject.sku == LAYOUT_SKU
