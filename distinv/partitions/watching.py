"""Merge the watches of all partitions into one.

Changes are ordered within a partition, but not across partitions. The merged token consists of all
partitions' tokens joined by `_`.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence

import anyio
from anyio.abc import TaskGroup
from attrs import evolve

from distinv.api.watching import Watch
from distinv.client.backend import ClientBackend
from distinv.errors import ConfigError, DistinvError, InvalidRequest, WatchCompacted
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.inventory.protocol.query_results import History
from distinv.model import Change, Item, Progress, Reservation, Subject
from distinv.partitions.requests import gather
from distinv.partitions.results import NO_SEQ
from distinv.partitions.routing import global_id


class MergedWatch:
    """A watch that polls each partition independently, so that an outage in one delays no other."""

    def __init__(
        self,
        clients: Sequence[ClientBackend],
        ready: Callable[[], Awaitable[TaskGroup]],
        prefix: str,
        location: str | None,
        after: str | int | None,
        kinds: Iterable[str] | None,
    ) -> None:
        """Set up one watch per partition. Raises InvalidRequest for an invalid argument.

        `ready` checks the client and returns the task group in which to run the queries.
        """
        positions = _positions(after, len(clients))
        if kinds is not None and not isinstance(kinds, str):
            kinds = list(kinds)  # Each watch reads it, and an iterator can be read only once.
        self._clients = clients
        self._ready = ready
        self._watches = {
            number: Watch(prefix, location, position, kinds)
            for number, position in enumerate(positions, 1)
        }
        self._tokens: dict[int, str] = {}
        """Token of the last event delivered from each partition."""
        self._polling: set[int] = set()
        """Partitions with a query in flight, or with a response that has not been read."""
        self._responses: dict[int, History | DistinvError] = {}
        self._arrived: anyio.Event | None = None
        if after is None:
            for client, watch in zip(clients, self._watches.values(), strict=True):
                others = [other for other in clients if other is not client]
                client.watch_starter.unstarted.add(watch, others)

    async def more(self) -> list[Change | Progress]:
        """Wait for the next response from any partition, and return its events."""
        starts_now = not any(watch.has_position for watch in self._watches.values())
        group = await self._ready()
        if not self._tokens:
            await self._begin(starts_now=starts_now)
        for number in self._watches:
            if number not in self._polling:
                self._polling.add(number)
                group.start_soon(self._poll, number)
        while not self._responses:
            self._arrived = anyio.Event()
            await self._arrived.wait()
        number = next(iter(self._responses))
        self._polling.remove(number)
        response = self._responses.pop(number)
        if isinstance(response, DistinvError):
            raise response
        try:
            return list(self._read(number, response))
        except WatchCompacted as error:
            raise WatchCompacted(
                f"the watch has fallen too far behind in partition {number}, or the token is "
                "from another cluster; start a new watch, and then read the stock again",
                oldest_token="_".join((self._tokens | {number: error.oldest_token}).values()),
            ) from error

    async def _begin(self, *, starts_now: bool) -> None:
        """Query every partition once, because the combined watch token needs a position from each
        partition.
        """
        first = await gather(self._watches, self._next_history)
        for number, watch in self._watches.items():
            if starts_now:  # The first event is a `Progress`, as with a single cluster.
                first[number] = watch.start_at(first[number])
            self._tokens[number] = str(watch.token)
        self._polling.update(first)
        self._responses.update(first)

    async def _next_history(self, number: int) -> History:
        return await self._clients[number - 1].advance(self._watches[number])

    async def _poll(self, number: int) -> None:
        """Fetch a partition's next response, and wake `more` even if this task is cancelled."""
        response: History | DistinvError = ConfigError("this PartitionedClient is closed")
        try:
            response = await self._next_history(number)
        except DistinvError as error:
            response = error
        finally:
            self._responses[number] = response
            if self._arrived is not None:
                self._arrived.set()

    def _read(self, number: int, response: History) -> Iterator[Change | Progress]:
        """Yield a partition's events with merged tokens and global ids, hiding layout records."""
        for event in self._watches[number].read(response):
            self._tokens[number] = event.token
            token = "_".join(self._tokens.values())
            if isinstance(event, Progress) or _is_layout(event):
                yield Progress(token, NO_SEQ)
                continue
            subjects = tuple(_with_global_id(number, subject) for subject in event.subjects)
            yield evolve(event, token=token, subjects=subjects)


def _positions(after: str | int | None, count: int) -> Sequence[str | int | None]:
    """Return where each partition's watch starts. Raises InvalidRequest."""
    if after in (None, 0):  # Only "from now" and "from the beginning" mean the same everywhere.
        return [after] * count
    if isinstance(after, str):
        tokens = after.split("_")
        if len(tokens) == count:
            return tokens
    raise InvalidRequest(
        "with partitions, `after` must be a token from an earlier watch on the same "
        "partitions, or 0 to watch from the beginning"
    )


def _with_global_id(number: int, subject: Subject) -> Subject:
    if isinstance(subject, Reservation):
        return evolve(subject, id=global_id(number, subject.id))
    return subject


def _is_layout(change: Change) -> bool:
    return isinstance(change.subject, Item) and change.subject.sku == LAYOUT_SKU
