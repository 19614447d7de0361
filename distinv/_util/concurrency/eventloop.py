"""Cheaper replacements for the anyio primitives that are used for every datagram and call.

On asyncio, anyio has two costs that this module avoids. First, `anyio.wait_readable` registers and
unregisters the socket with the kernel for every wait, although one registration is enough. Second,
an `anyio.Event` or timeout costs several times as much as a native future or timer.

On trio, the replacements simply use anyio.
"""

from __future__ import annotations

import selectors
import socket
import sys
import time
from collections.abc import Callable, Coroutine, Generator
from contextlib import AsyncExitStack, suppress
from contextvars import copy_context
from threading import get_ident
from typing import TYPE_CHECKING, Any, Protocol

import anyio
import anyio.lowlevel

from distinv._util.clock import monotonic_s
from distinv.errors import ConfigError

if TYPE_CHECKING:
    import asyncio

    from distinv._util.concurrency.prompt_future import PromptFuture

_GUESSES = 7
"""Number of waits for which the only readable socket is assumed to stay the only one."""
_FREE_TASKS: set[object] = set()
"""Strong references to running tasks, since asyncio keeps only weak ones."""


class Future[T](Protocol):
    """A result that one task awaits and another sets. Call `set_result` only if not `done`."""

    def set_result(self, result: T, /) -> None: ...
    def done(self) -> bool:
        """Return whether the result has been set or the waiter was cancelled."""
        ...

    def __await__(self) -> Generator[Any, Any, T]: ...


class _EventFuture[T]:
    __slots__ = ("_event", "_result")

    def __init__(self) -> None:
        self._event = anyio.Event()
        self._result: T

    def set_result(self, result: T, /) -> None:
        self._result = result
        self._event.set()

    def done(self) -> bool:
        return self._event.is_set()

    def __await__(self) -> Generator[Any, Any, T]:
        yield from self._event.wait().__await__()
        return self._result


def _asyncio_loop() -> asyncio.AbstractEventLoop | None:
    """Return the current task's asyncio loop, or None in a trio task.

    When trio runs in guest mode, an asyncio loop is running too, but it has no current task.
    """
    # Avoid importing asyncio, which would cost a trio program 20 ms.
    if "asyncio" not in sys.modules:
        return None
    import asyncio

    try:
        return None if asyncio.current_task() is None else asyncio.get_running_loop()
    except RuntimeError:
        return None


def task_check() -> Callable[[], bool]:
    """Return a function that checks whether it is called from the current event loop.

    The function is several times faster than `asyncio.get_running_loop`.
    """
    loop = _asyncio_loop()
    if loop is None:
        from trio.lowlevel import current_trio_token, in_trio_task

        token = current_trio_token()
        return lambda: in_trio_task() and current_trio_token() is token
    from asyncio import current_task

    thread = get_ident()
    return lambda: get_ident() == thread and current_task(loop) is not None


def future_maker() -> Callable[[], Future[Any]]:
    """Return a factory of futures for the running event loop."""
    loop = _asyncio_loop()
    return _EventFuture if loop is None else loop.create_future


def threadsafe_scheduler() -> Callable[[Callable[[], object]], object]:
    """Return a function that schedules a callback on the current event loop from any thread.

    That function does not block, and raises RuntimeError once the loop has ended.
    """
    loop = _asyncio_loop()
    if loop is not None:
        return loop.call_soon_threadsafe
    from trio.lowlevel import current_trio_token

    return current_trio_token().run_sync_soon


def is_trio() -> bool:
    """Return whether the current task belongs to trio."""
    return _asyncio_loop() is None


def start_free_task(
    function: Callable[[], Coroutine[Any, Any, None]], on_end: Callable[[], None]
) -> None:
    """Start a task outside all task groups, with a copy of the caller's context variables.

    `on_end` is called even if the task is cancelled before it starts.
    """
    if (loop := _asyncio_loop()) is not None:
        task = loop.create_task(function())
        _FREE_TASKS.add(task)
        task.add_done_callback(_FREE_TASKS.discard)
        task.add_done_callback(lambda _: on_end())
        return
    from trio.lowlevel import spawn_system_task

    async def run() -> None:
        try:
            await function()
        finally:
            on_end()

    spawn_system_task(run, name=function, context=copy_context())


async def close_shielded(resource: Any) -> None:
    with anyio.CancelScope(shield=True):
        await resource.aclose()


async def close_stack(stack: AsyncExitStack, error: BaseException | None) -> None:
    """Close an exit stack that contains a task group.

    `error` is the exception from the `async with` block, if any. It is passed to the task group
    only if it is a cancellation, so that Ctrl-C is not swallowed. The task group would wrap any
    other error in an exception group.
    """
    if _asyncio_loop() is not None and isinstance(error, anyio.get_cancelled_exc_class()):
        await stack.__aexit__(type(error), error, error.__traceback__)
    else:
        await stack.aclose()


class SocketReader[T]:
    """Calls the non-blocking `read` when the socket is readable, on behalf of one waiting task.

    `read` must return a falsy value if there turned out to be no data. `others` are further sockets
    with their functions. Sockets that are readable at the same time take turns.
    """

    def __init__(
        self,
        bound: socket.socket,
        read: Callable[[], T],
        *others: tuple[socket.socket, Callable[[], T]],
    ) -> None:
        self._reads = dict([(bound, read), *others])
        self._last = read
        """The function that returned the latest data."""
        self._passed_over: dict[Callable[[], T], None] = {}
        """Offered functions, and those whose socket was readable while another was being served."""
        self._ready: list[Callable[[], T]] = []
        self._guesses = 0
        """Number of further waits after which `_ready` is assumed unchanged, to save a call."""
        self._in_anyio = False
        """Whether a task is in `_wait_with_anyio`."""
        self._selector: selectors.BaseSelector | None = None
        self._pollable: int | None = None
        """The descriptor of `_selector`, on systems where it has one."""
        self._found: T | None = None
        """Data that was read but not returned yet, for example because the wait was cancelled."""
        self._waiter: PromptFuture | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        """The loop that is watching the socket, if any."""
        self._closed = False

    async def next(self) -> T:
        """Wait for data and return it.

        Raises anyio.ClosedResourceError once the reader is closed.
        """
        # The sockets that were passed over go first, so that a busy one cannot starve them.
        while self._passed_over and not self._found and not self._closed:
            self._read_passed_over()
        if self._found:
            await anyio.lowlevel.checkpoint()  # Let other tasks run, although no wait is needed.
        while not self._found:
            if self._closed:
                raise anyio.ClosedResourceError
            if self._passed_over:
                self._read_passed_over()
            elif self._loop is not None or self._watch():
                await self._wait()
            else:
                await self._read_with_anyio()
        found = self._found
        self._found = None
        return found

    async def _read_with_anyio(self) -> None:
        """Wait once and read into `_found`, in a loop that cannot watch the sockets for us."""
        self._in_anyio = True
        try:
            ready = await self._wait_with_anyio()
        except anyio.ClosedResourceError:
            if self._passed_over:
                return  # `offer` has ended the wait, in the same way as `close` does.
            raise
        finally:
            self._in_anyio = False
        for read in ready:
            if self._found:
                self._passed_over[read] = None
            elif not self._closed:
                self._found = read()
        if not self._found:
            self._guesses = 0  # The guess was wrong, so ask the selector next time.

    def offer(self, read: Callable[[], T]) -> None:
        """Make `next` call `read` once, as if it belonged to a socket that is readable."""
        if self._in_anyio:
            self._end_anyio_waits()
        elif self._waiter is None:  # The sockets go first, so that offers cannot starve them.
            self._passed_over.update(dict.fromkeys(self._reads.values()))
        elif not self._waiter.done():
            self._waiter.set_result(None)
        self._passed_over[read] = None

    def _read_passed_over(self) -> None:
        """Call the function that has waited longest for its turn."""
        self._last = next(iter(self._passed_over))
        del self._passed_over[self._last]
        self._found = self._last()

    def _end_anyio_waits(self) -> None:
        """Make a task in `_wait_with_anyio` raise ClosedResourceError. Nothing is closed."""
        for bound in self._reads:
            anyio.notify_closing(bound)
        if self._pollable is not None:
            anyio.notify_closing(self._pollable)

    def close(self) -> None:
        """Stop watching and wake the waiting task. Call this before closing the socket."""
        self._closed = True
        self._unwatch()
        self._end_anyio_waits()
        if self._selector is not None:
            self._selector.close()
            self._selector = self._pollable = None
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    async def _wait_with_anyio(self) -> list[Callable[[], T]]:
        """Wait for data, and return the functions of the readable sockets."""
        if len(self._reads) == 1:
            await anyio.wait_readable(next(iter(self._reads)))
            return [*self._reads.values()]
        selector = self._selector
        if selector is None:
            selector = self._selector = selectors.DefaultSelector()
            for bound, read in self._reads.items():
                selector.register(bound, selectors.EVENT_READ, read)
            self._pollable = selector.fileno() if hasattr(selector, "fileno") else None
        if self._pollable is not None:  # One wait is much cheaper than a task for each socket.
            await anyio.wait_readable(self._pollable)
        else:
            async with anyio.create_task_group() as group:
                for bound in self._reads:
                    group.start_soon(_cancel_when_readable, bound, group.cancel_scope)
        if self._guesses:
            self._guesses -= 1
        elif not self._closed:
            self._ready = [key.data for key, _ in selector.select(0)]
            self._guesses = _GUESSES if len(self._ready) == 1 else 0
        return self._ready

    def _watch(self) -> bool:
        """Register the sockets with the asyncio loop. Return False if the loop cannot do that."""
        loop = _asyncio_loop()
        if loop is None:
            return False
        try:
            for bound, read in self._reads.items():
                loop.add_reader(bound, self._on_readable, read)
        except NotImplementedError:  # The default loop on Windows has no readers.
            return False
        from distinv._util.concurrency.prompt_future import PromptFuture  # It imports asyncio.

        self._loop = loop
        self._new_waiter = PromptFuture
        return True

    def _unwatch(self) -> None:
        if self._loop is not None:
            for bound in self._reads:
                self._loop.remove_reader(bound)
            self._loop = None

    async def _wait(self) -> None:
        """Wait until `_on_readable` has found data, or `offer` or `close` is called."""
        self._waiter = self._new_waiter(loop=self._loop)
        try:
            await self._waiter
        finally:
            self._waiter = None

    def _on_readable(self, read: Callable[[], T]) -> None:
        """Read for the waiting task, and resume it if there is data. The loop calls this."""
        waiter = self._waiter
        if waiter is None:
            if read is not self._last:
                self._passed_over[read] = None
            self._unwatch()  # No task is waiting, so leave the data in the kernel's buffer.
        elif waiter.done():  # The task is about to resume, so this socket must wait its turn.
            self._passed_over[read] = None
        else:
            self._last = read
            try:
                self._found = read()
            except BaseException as error:
                waiter.set_exception(error)
            else:
                if self._found:
                    waiter.resume()


async def _cancel_when_readable(bound: socket.socket, scope: anyio.CancelScope) -> None:
    with suppress(anyio.ClosedResourceError):
        await anyio.wait_readable(bound)
    scope.cancel()


class Alarm:
    """Wakes one waiting task at a deadline, or earlier if `ring` is called."""

    def __init__(self) -> None:
        self._new_future = future_maker()
        self._waiter: Future[None] | None = None
        self._rung = False
        """Whether the alarm has rung since the last `wait` returned."""
        self._loop = _asyncio_loop()
        self._at = 0.0
        """The deadline, on the clock of `_loop`."""
        self._timer: asyncio.TimerHandle | None = None
        """A timer that fires at or before the deadline (`_at`).

        The deadline is usually postponed many times. It is cheaper to let the timer fire early and
        restart it than to replace the timer on every change.
        """
        self._timer_at = 0.0
        """Deadline of `_timer`. It is stored here because some uvloop timers have no `when`
        method.
        """
        self._scope = anyio.CancelScope()

    def ring(self) -> None:
        """Wake the waiting task now, or make the next `wait` return immediately."""
        self._rung = True
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def set(self, wait_s: float) -> None:
        """Set the alarm to ring in `wait_s` seconds. This replaces the previous deadline."""
        if self._loop is None:
            self._scope.deadline = anyio.current_time() + wait_s
            return
        deadline = self._loop.time() + wait_s
        self._at = deadline
        if self._timer is not None:
            if self._timer_at <= deadline:
                return  # The timer fires early, and `_on_timer` then restarts it.
            self._timer.cancel()
        self._timer = self._loop.call_at(deadline, self._on_timer)
        self._timer_at = deadline

    def _on_timer(self) -> None:
        """Ring, or restart the timer if the deadline has been postponed since it was started."""
        assert self._loop is not None
        if self._timer_at < self._at:
            self._timer = self._loop.call_at(self._at, self._on_timer)
            self._timer_at = self._at
        else:
            self._timer = None
            self.ring()

    async def wait(self) -> None:
        """Wait for the deadline or for `ring`. On trio, the deadline cancels `_scope`."""
        if self._rung:
            await anyio.lowlevel.checkpoint()
        else:
            self._waiter = self._new_future()
            try:
                if self._loop is None:
                    with self._scope:
                        await self._waiter
                else:
                    await self._waiter
            finally:
                self._waiter = None
                if self._loop is None:
                    self._scope = anyio.CancelScope()  # A cancel scope cannot be reused.
        self._rung = False

    def close(self) -> None:
        """Cancel the pending timer."""
        if self._timer is not None:
            self._timer.cancel()


def steady_loop(selector: selectors.BaseSelector | None = None) -> asyncio.AbstractEventLoop:
    """Return an asyncio loop whose clock freezegun cannot stop."""
    import asyncio

    loop = asyncio.SelectorEventLoop(selector)
    vars(loop)["time"] = monotonic_s
    return loop


def require_running_clock() -> None:
    """Raise ConfigError if freezegun has stopped the current loop, where no timeout would end."""
    if "freezegun" not in sys.modules or time.monotonic.__module__ != "freezegun.api":
        return
    # trio adds a random offset of up to 200,000 seconds to the system's clock.
    now = time.monotonic()
    loop_uses_fake_clock = 0 <= anyio.current_time() - now <= 200_000
    if loop_uses_fake_clock and time.monotonic() == now:  # A fake clock may also be ticking.
        raise ConfigError(
            "freezegun has stopped the event loop's clock, so calls would hang; use "
            "freeze_time(..., real_asyncio=True) on asyncio, time-machine, or "
            "distinv.testing.jumping_clock"
        )
