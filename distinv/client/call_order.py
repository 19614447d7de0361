"""Keeps commands in the order of their calls, although some first have to read from the servers."""

from collections.abc import Iterator
from contextlib import contextmanager

import anyio


class CallOrder:
    def __init__(self) -> None:
        self.places: dict[int, anyio.Event] = {}
        """The calls that have yet to be submitted, by their `id`, and in order.

        An event is set once its call is the first. Usually this is empty, and no call waits.
        """

    @contextmanager
    def keeping_place(self, call: object) -> Iterator[None]:
        """Make later calls wait until this one has had its turn, or the block ends."""
        self.places.setdefault(id(call), anyio.Event())
        self._wake_first()
        try:
            yield
        finally:
            self.places.pop(id(call), None)
            self._wake_first()

    async def wait_for_turn(self, call: object) -> None:
        """Wait for all earlier calls. The caller must submit before it next awaits."""
        holder = call if id(call) in self.places else object()
        with self.keeping_place(holder):
            await self.places[id(holder)].wait()

    def _wake_first(self) -> None:
        if self.places:
            next(iter(self.places.values())).set()
