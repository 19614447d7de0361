"""Starts a client's new watches before its next command or query.

Invariant: no command or query is sent until each watch that was created before it has a position,
or has an error for its reader. The watch therefore includes the command's change, and every change
that the query does not show.

`watch()` must not wait, so the next call asks for the position, within its own deadline. The
request needs a quorum only if the call does. After an outage, the following call asks again.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING
from weakref import ref

import anyio

from distinv._util.clock import monotonic_us
from distinv.api.watching import Watch
from distinv.config import SECOND
from distinv.errors import DistinvError, Unavailable

if TYPE_CHECKING:  # `backend` imports this module.
    from distinv.client.backend import ClientBackend

_OTHER_PARTITIONS_US = SECOND
"""Maximum time that a call waits for the positions of partitions that it does not need."""


class UnstartedWatches(dict["ref[Watch]", Sequence["ClientBackend"]]):
    """The watches without a position, each with the other partitions of its merged watch.

    Any thread may add a watch, and a dropped watch removes itself. Every call tests whether this
    is empty, which would be slower with a `WeakKeyDictionary`.
    """

    def add(self, watch: Watch, other_partitions: Sequence[ClientBackend] = ()) -> None:
        self[ref(watch, self.discard)] = other_partitions

    def discard(self, reference: ref[Watch]) -> None:
        self.pop(reference, None)

    def watches(self) -> list[Watch]:
        watches = [reference() for reference in self.copy()]
        return [watch for watch in watches if watch is not None]

    def other_partitions(self) -> Sequence[ClientBackend]:
        return next(filter(None, self.copy().values()), ())


class WatchStarter:
    """The new watches of one backend, and the commands that wait for them."""

    def __init__(self) -> None:
        self.unstarted = UnstartedWatches()
        self.waiting_commands = 0
        """Number of commands within `before_command`, which no later command may overtake."""
        self._turn: anyio.Lock | None = None

    async def before_command(self, backend: ClientBackend, deadline: int) -> None:
        """Start the watches. Callers return in order, and must submit before they next await."""
        driver = backend.require_driver()
        if self._turn is None:
            self._turn = anyio.Lock()
        self.waiting_commands += 1
        try:
            with anyio.move_on_after((deadline - monotonic_us()) / SECOND) as wait:
                await self._turn.acquire()
            if wait.cancelled_caught:
                raise driver.explained(driver.session.why_reads_wait())
            try:
                if self.unstarted and not backend.is_closed:
                    await self.start(backend, deadline)
            finally:
                self._turn.release()
        finally:
            self.waiting_commands -= 1
        if backend.is_closed or driver.failure is not None:
            raise driver.explained(driver.session.why_reads_wait())

    async def start(self, backend: ClientBackend, deadline: int, linearizable: bool = True) -> int:
        """Start the watches, and return the highest seq among them. Raises Unavailable."""
        backend.require_driver()
        if others := self.unstarted.other_partitions():
            await _try_partitions(others, deadline, linearizable)
        return await _start_watches(backend, deadline, linearizable)


async def _start_watches(backend: ClientBackend, deadline: int, linearizable: bool) -> int:
    unstarted = backend.watch_starter.unstarted
    watches = unstarted.watches()  # The response may be too old for a watch that is added later.
    if not watches:
        return 0
    try:
        end = await backend.query_until(Watch().query(), deadline, linearizable)
    except Unavailable:
        raise
    except DistinvError as error:  # A credential without `read` can still send its commands.
        for watch in watches:
            watch.start_error = error
            unstarted.discard(ref(watch))
        return 0
    for watch in watches:
        watch.start_at(end)
        unstarted.discard(ref(watch))
    return max(watch.token.seq for watch in watches)


async def _try_partitions(
    partitions: Sequence[ClientBackend], deadline: int, linearizable: bool
) -> None:
    """Start the watches of the partitions that answer soon, leaving the call most of its time."""
    now = monotonic_us()
    soon = now + min(_OTHER_PARTITIONS_US, (deadline - now) // 4)

    async def try_partition(partition: ClientBackend) -> None:
        with suppress(Unavailable):
            await _start_watches(partition, soon, linearizable)

    async with anyio.create_task_group() as group:
        for partition in partitions:
            group.start_soon(try_partition, partition)
