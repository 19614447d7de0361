"""Tell whether the running code is the thread, task or greenlet that created an object."""

from __future__ import annotations

import sys
from contextvars import ContextVar
from types import CoroutineType
from typing import Any

_probe: ContextVar[None] = ContextVar("owner")


class Owner:
    """The thread, task or greenlet that created this object.

    Each of these has its own `Context`. A child inherits the values of context variables, so they
    cannot identify the owner, but a token is valid only in the very context that created it.
    """

    def __init__(self) -> None:
        self._token = _probe.set(None)
        self._task = _asyncio_task()

    def is_running(self) -> bool:
        try:
            _probe.reset(self._token)
        except (ValueError, RuntimeError):  # The latter means that the owner is in this method too.
            return self._is_calling_through_wait_for()
        self._token = _probe.set(None)
        return True

    def _is_calling_through_wait_for(self) -> bool:
        """Return whether the running task is the owner's `asyncio.wait_for(client.method())`.

        Python 3.11 runs such a call in a hidden task, and later versions in the caller's own. A
        task with code of the application never counts, because it may have taken a payment.
        """
        running = _asyncio_task()
        if running is None or self._task is None or sys.version_info >= (3, 12):
            return False
        frame = getattr(running.get_coro(), "cr_frame", None)
        if frame is None or frame.f_globals.get("__package__") != "distinv.methods":
            return False
        return _argument_of_wait_for(self._task) is running


def _asyncio_task() -> Any:
    """Return the running asyncio task, if any. Blocking programs need not import asyncio."""
    try:
        return sys.modules["asyncio"].current_task()
    except (KeyError, AttributeError, RuntimeError):  # Not imported, half imported, or no loop.
        return None


def _argument_of_wait_for(task: Any) -> object:
    """Return the future for which a task is suspended in `asyncio.wait_for`, if it is."""
    coroutine = task.get_coro()
    while isinstance(coroutine, CoroutineType) and (frame := coroutine.cr_frame):
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) == ("asyncio.tasks", "wait_for"):
            return frame.f_locals.get("fut")
        coroutine = coroutine.cr_await
    return None
