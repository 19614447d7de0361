"""An asyncio future that resumes its task without another iteration of the event loop."""

import asyncio
from collections.abc import Callable
from contextvars import Context
from typing import Any


class PromptFuture(asyncio.Future[None]):
    """A future that exactly one task awaits.

    `set_result` would only schedule the task, and the loop would poll all sockets again before it
    runs the task. That detour would add to the latency of every datagram.
    """

    __slots__ = ("_callback", "_callback_context")

    def add_done_callback(
        self, callback: Callable[[Any], object], /, *, context: Context | None = None
    ) -> None:
        assert context is not None, "a task always passes its context"
        self._callback, self._callback_context = callback, context
        super().add_done_callback(callback, context=context)  # For errors and cancellation.

    def resume(self) -> None:
        """Run the waiting task until it suspends again. Call this from a callback, not a task."""
        self.remove_done_callback(self._callback)
        self.set_result(None)
        self._callback_context.run(self._callback, self)
