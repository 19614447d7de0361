"""The waits that happen with every datagram and every call, for less than anyio's cost.

They are anyio's own on trio. On asyncio, `anyio.wait_readable` tells the kernel of the socket
before each wait and of its end afterwards, while a loop can watch it for as long as somebody
reads; and an `anyio.Event` or a time-out costs several times what the loop's own future and timer
do.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Callable, Generator
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from threading import get_ident
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar

import anyio
import anyio.lowlevel

if TYPE_CHECKING:
    import asyncio

T = TypeVar("T")


class Future(Protocol[T]):
    """What one task waits for, and another has. `set_result` is called once, unless `done`."""

    def set_result(self, result: T, /) -> None: ...
    def done(self) -> bool:
        """It has come, or the one who waited was cancelled."""
        ...

    def __await__(self) -> Generator[Any, Any, T]: ...


class _EventFuture(Generic[T]):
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
    """The asyncio loop whose task is running; None for a task of trio.

    Trio may be a guest of asyncio: then an asyncio loop runs as well, but none of its tasks.
    """
    if "asyncio" not in sys.modules:  # A program on trio need not spend 20 ms on importing it.
        return None
    import asyncio

    try:
        return None if asyncio.current_task() is None else asyncio.get_running_loop()
    except RuntimeError:
        return None


def task_check() -> Callable[[], bool]:
    """Makes a function that tells whether its caller is a task of the present event loop.

    It is asked with every call: `asyncio.get_running_loop` would cost several times as much.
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
    """What makes futures in the running event loop."""
    loop = _asyncio_loop()
    return _EventFuture if loop is None else loop.create_future


def threadsafe_scheduler() -> Callable[[Callable[[], object]], object]:
    """Return a function by which any thread can have a callback run in the present event loop.

    That function does not wait, and raises RuntimeError once the loop has ended.
    """
    loop = _asyncio_loop()
    if loop is not None:
        return loop.call_soon_threadsafe
    from trio.lowlevel import current_trio_token

    return current_trio_token().run_sync_soon


class Detached:
    """Keeps an async context manager entered in a task of its own, so any task can close it.

    A task group must be left by the task that entered it, but each cell of a notebook is another
    task. The context is also left when the event loop ends.
    """

    def __init__(self, resource: AbstractAsyncContextManager[object]) -> None:
        self._resource = resource
        self._entered, self._closing, self._ended = anyio.Event(), anyio.Event(), anyio.Event()
        self._error: Exception | None = None
        self._task: object = None
        """asyncio keeps only weak references to tasks."""

    async def open(self) -> None:
        """Enter the context, or raise its error."""
        if (loop := _asyncio_loop()) is not None:
            self._task = loop.create_task(self._hold())
        else:
            from trio.lowlevel import spawn_system_task

            self._task = spawn_system_task(self._hold)
        try:
            await self._entered.wait()
        except BaseException:
            self._closing.set()
            raise
        self._raise_error()

    async def aclose(self) -> None:
        """Leave the context. A caller that is cancelled does not keep it open."""
        self._closing.set()
        await self._ended.wait()
        self._raise_error()

    async def _hold(self) -> None:
        try:
            async with self._resource:
                self._entered.set()
                await self._closing.wait()
        except Exception as error:
            self._error = error
        finally:
            self._entered.set()
            self._ended.set()

    def _raise_error(self) -> None:
        error, self._error = self._error, None
        if error is not None:
            raise error


async def close_stack(stack: AsyncExitStack, error: BaseException | None) -> None:
    """Close a stack that cancels a task group; `error` is what the body of its owner has raised.

    An exception is kept from the group, which would wrap it. A cancellation is passed on: else the
    group raises its own instead, and a scope further out may swallow what was a Ctrl-C.
    """
    if _asyncio_loop() is not None and isinstance(error, anyio.get_cancelled_exc_class()):
        await stack.__aexit__(type(error), error, error.__traceback__)
    else:
        await stack.aclose()


class SocketReader(Generic[T]):
    """Calls `read`, which never blocks, when `bound` has something; one task waits for it.

    `read` returns something false when there was nothing after all.
    """

    def __init__(self, bound: socket.socket, read: Callable[[], T]) -> None:
        self._socket = bound
        self._read = read
        self._found: T | None = None
        """What was read for a wait that had been cancelled."""
        self._waiter: asyncio.Future[None] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        """The one that watches the socket."""
        self._closed = False

    async def next(self) -> T:
        """What was read, as soon as there is something.

        Raises anyio.ClosedResourceError once this is closed.
        """
        if self._found:
            await anyio.lowlevel.checkpoint()
        while not self._found:
            if self._closed:
                raise anyio.ClosedResourceError
            if self._loop is None and not self._watch():
                await anyio.wait_readable(self._socket)
                self._found = self._read()
            else:
                await self._wait()
        found, self._found = self._found, None
        return found

    def close(self) -> None:
        """Before the socket is. Whoever waits is told."""
        self._closed = True
        self._unwatch()
        anyio.notify_closing(self._socket)
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _watch(self) -> bool:
        loop = _asyncio_loop()
        if loop is None:
            return False
        try:
            loop.add_reader(self._socket, self._on_readable)
        except NotImplementedError:
            return False
        self._loop = loop
        return True

    def _unwatch(self) -> None:
        if self._loop is not None:
            self._loop.remove_reader(self._socket)
            self._loop = None

    async def _wait(self) -> None:
        assert self._loop is not None
        self._waiter = self._loop.create_future()
        try:
            await self._waiter
        finally:
            self._waiter = None

    def _on_readable(self) -> None:
        waiter = self._waiter
        if waiter is None:
            self._unwatch()  # nobody is there just now: the kernel keeps it
        elif not waiter.done():
            try:
                self._found = self._read()
            except BaseException as error:
                waiter.set_exception(error)
            else:
                if self._found:
                    waiter.set_result(None)


class Alarm:
    """One task waits for it: until the time that was set last, or until somebody rings."""

    def __init__(self) -> None:
        self._new_future = future_maker()
        self._waiter: Future[None] | None = None
        self._rung = False
        """Nobody has heard it yet."""
        self._loop = _asyncio_loop()
        self._at = 0.0
        """When it is to ring, by the clock of `_loop`."""
        self._timer: asyncio.TimerHandle | None = None
        """Never later than that. Most often the time is put off again and again: a timer that goes
        off too early is set anew then, which costs less than to exchange it each time."""
        self._timer_at = 0.0
        """When `_timer` is due: on uvloop one that is due at once has no `when`."""
        self._scope = anyio.CancelScope()

    def ring(self) -> None:
        """At once; who does not wait yet will not have to."""
        self._rung = True
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def set(self, wait_s: float) -> None:
        """Ring in so many seconds, and not at the time that was set before."""
        if self._loop is None:
            self._scope.deadline = anyio.current_time() + wait_s
            return
        self._at = at = self._loop.time() + wait_s
        if self._timer is None or self._timer_at > at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._timer_at = self._loop.call_at(at, self._on_timer), at

    def _on_timer(self) -> None:
        assert self._loop is not None
        if self._timer_at < self._at:
            self._timer, self._timer_at = self._loop.call_at(self._at, self._on_timer), self._at
        else:
            self._timer = None
            self.ring()

    async def wait(self) -> None:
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
                    self._scope = anyio.CancelScope()  # one is entered once
        self._rung = False

    def close(self) -> None:
        """No timer is left behind."""
        if self._timer is not None:
            self._timer.cancel()
