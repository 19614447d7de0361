"""Opening and closing of the objects that run background tasks.

A task group must be exited by the task that entered it. Fixtures, notebook cells and abandoned
generators close an object from another task, so each object keeps its groups in a task of its own.
"""

import logging
import math
import signal
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from types import TracebackType
from typing import Self

import anyio

from distinv._util.concurrency.eventloop import close_stack, is_trio, start_free_task, task_check
from distinv.errors import ConfigError, WrongEventLoop

LOGGER = logging.getLogger("distinv")


class Lifecycle:
    """Provides `async with`, `open` and `aclose` for a class that implements `_open_resources`."""

    _detached: Detached | None = None

    async def open(self) -> Self:
        """Open this object as `async with` does, and return it.

        The object stays open until any task of this event loop awaits `aclose`, or the loop ends.

        Raises:
            ConfigError: The object is already open, or cannot start with its settings. A client or
                a `Cluster` can be opened only once.
        """
        await self.__aenter__()
        return self

    async def aclose(self) -> None:
        """Close this object as leaving `async with` does, and wait until its tasks have ended.

        Any task of the event loop may call this method. Closing again has no effect.

        Raises:
            WrongEventLoop: The object is open in another event loop.
            Exception: The error with which a background task has failed.
        """
        detached = self._detached
        if detached is None:
            return
        if detached.has_ended and (detached.is_closing or not detached.is_in_own_loop()):
            return
        await self.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        if self._detached is not None and not self._detached.has_ended:
            raise ConfigError(
                f"this {type(self).__name__} is already open, and can be entered only once at a "
                "time; use either `async with` or open()"
            )
        self._detached = Detached(_resources_of(self), self._on_early_end)
        await self._detached.open()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._detached is None:
            return
        if not self._detached.is_in_own_loop():
            raise WrongEventLoop(
                f"This {type(self).__name__} was opened in another event loop. Close it there."
            )
        try:
            await self._detached.aclose()
        except anyio.get_cancelled_exc_class():
            # A cancelled scope raises again at the next `await`, so it need not hide an error.
            has_error = error is not None or self._unraised_failure() is not None
            if not has_error or anyio.current_effective_deadline() != -math.inf:
                raise
        if error is None and (failure := self._unraised_failure()) is not None:
            raise failure

    async def _open_resources(self, stack: AsyncExitStack) -> None:
        """Start the object, and register its cleanup on `stack`. One task runs both."""
        raise NotImplementedError

    def _on_early_end(self, failure: Exception | None) -> None:
        """React to being closed by a failed task or, without a `failure`, by the loop's end."""

    def _unraised_failure(self) -> Exception | None:
        """Return a failure that the object has recorded, and that no caller has seen."""
        return None


def in_this_task(
    resource: AbstractAsyncContextManager[object],
) -> AbstractAsyncContextManager[object]:
    """Return a context that holds `resource` in the caller's task, which a failure then cancels."""
    return _resources_of(resource) if isinstance(resource, Lifecycle) else resource


@asynccontextmanager
async def _resources_of(owner: Lifecycle) -> AsyncIterator[None]:
    async with AsyncExitStack() as opening:
        await owner._open_resources(opening)
        stack = opening.pop_all()
    try:
        yield
    except BaseException as error:
        await close_stack(stack, error)
        raise
    await stack.aclose()


class Detached:
    """Holds an async context manager open in a dedicated task, so that any task can close it.

    The context also exits when one of its tasks fails or the event loop ends. `on_early_end` is
    then called with the failure, if any.
    """

    def __init__(
        self,
        resource: AbstractAsyncContextManager[object],
        on_early_end: Callable[[Exception | None], None] = lambda failure: None,
    ) -> None:
        self.is_in_own_loop = task_check()
        self._resource = resource
        self._on_early_end = on_early_end
        self._scope = anyio.CancelScope()
        self._was_entered = False
        self._entered_or_ended = anyio.Event()
        self._closing = anyio.Event()
        self._ended = anyio.Event()
        self._error: BaseException | None = None

    @property
    def is_closing(self) -> bool:
        """Whether a caller has asked for the exit, which may have finished since."""
        return self._closing.is_set()

    @property
    def has_ended(self) -> bool:
        return self._ended.is_set()

    async def open(self) -> None:
        """Enter the context. If that fails or is cancelled, raise once its task has ended."""
        start_free_task(self._hold, self._announce_end)
        await self._wait_for(self._entered_or_ended)
        if not self._was_entered:
            await self.aclose()
            raise ConfigError("opening was interrupted, because its background task was cancelled")

    async def aclose(self) -> None:
        """Exit the context even if the caller is cancelled, and raise the error of its task."""
        self._closing.set()
        if not self.has_ended:
            await self._wait_for(self._ended)
        self._raise_error()

    async def _wait_for(self, event: anyio.Event) -> None:
        """Wait for an event. If the caller is interrupted, cancel the task and wait for its end."""
        try:
            await event.wait()
        except anyio.get_cancelled_exc_class(), KeyboardInterrupt:
            self._closing.set()
            self._scope.cancel()
            with anyio.CancelScope(shield=True):
                await self._ended.wait()
            self._raise_error()
            raise

    async def _hold(self) -> None:
        cancelled = anyio.get_cancelled_exc_class()
        try:
            with self._scope:
                async with self._resource:
                    self._was_entered = True
                    self._entered_or_ended.set()
                    await self._closing.wait()
        except GeneratorExit:
            raise
        except BaseException as error:
            self._error = _failure_in(error, cancelled)
            if self._was_entered and not self.is_closing:
                self._report_early_end()

    def _report_early_end(self) -> None:
        """Report an exit for which no caller is waiting."""
        error = self._error
        if error is None:
            self._on_early_end(None)
        elif isinstance(error, Exception):
            LOGGER.error("a background task failed", exc_info=error)
            self._on_early_end(error)
        elif not _contains(error, KeyboardInterrupt, SystemExit):
            LOGGER.error("a background task was interrupted", exc_info=error)
        elif is_trio():
            # A signal handler raises in whichever task is running, but must end the program.
            if _interrupt_main_task() and not _contains(error, SystemExit):
                self._error = None
        elif not isinstance(error, BaseExceptionGroup):
            raise error  # This stops the loop, which asyncio has already done for a child task.

    def _announce_end(self) -> None:
        self._entered_or_ended.set()
        self._ended.set()

    def _raise_error(self) -> None:
        """Raise the task's error, if any, but only once."""
        error = self._error
        self._error = None
        if error is not None:
            raise error


def _failure_in(error: BaseException, cancelled: type[BaseException]) -> BaseException | None:
    """Return an error without cancellations, and without the groups around a single `Exception`."""
    if not isinstance(error, BaseExceptionGroup):
        return None if isinstance(error, cancelled) else error
    failure: BaseException | None = error.split(cancelled)[1]
    while isinstance(failure, ExceptionGroup) and len(failure.exceptions) == 1:
        failure = failure.exceptions[0]
    return failure


def _contains(error: BaseException, *kinds: type[BaseException]) -> bool:
    return BaseExceptionGroup("", [error]).subgroup(kinds) is not None


def _interrupt_main_task() -> bool:
    """Repeat Ctrl-C, and return whether that is possible.

    trio delivers a Ctrl-C that arrives in a system task to the main task.
    """
    if threading.current_thread() is not threading.main_thread():
        return False
    handler = signal.getsignal(signal.SIGINT)
    if not getattr(handler, "__module__", "").startswith("trio."):
        return False
    signal.raise_signal(signal.SIGINT)
    return True
