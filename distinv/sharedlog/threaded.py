"""Use an asyncio-only log from trio, by running it in a thread with its own event loop."""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context
from typing import Any

import trio

from distinv.errors import LogUnavailable
from distinv.sharedlog.api import Deliver, LogRecord, SharedLog


class ThreadedLog:
    """Adapts an asyncio `SharedLog` to trio. No task owns it, so any task may close it."""

    def __init__(self, log: SharedLog) -> None:
        self._log = log
        self._token = trio.lowlevel.current_trio_token()
        self._loop = asyncio.new_event_loop()
        self._stop = asyncio.Event()
        self._closed = False
        self._thread = threading.Thread(
            target=Context().run, args=[self._run], name="distinv-log", daemon=True
        )
        self._thread.start()

    async def append(self, payload: bytes) -> int:
        return await self._call(self._log.append(payload))

    async def follow(self, first: int, deliver: Deliver) -> None:
        # The channel holds one batch, plus the None that marks the end of `follow`.
        send, receive = trio.open_memory_channel[Sequence[LogRecord] | None](2)
        capacity = asyncio.Semaphore(1)

        async def forward(records: Sequence[LogRecord]) -> None:
            await capacity.acquire()
            self._in_trio(lambda: send.send_nowait(records))

        future = self._start(self._log.follow(first, forward), lambda: send.send_nowait(None))
        try:
            while (records := await receive.receive()) is not None:
                await deliver(records)
                if not self._closed:
                    self._loop.call_soon_threadsafe(capacity.release)
            _result(future)
        finally:
            future.cancel()

    async def last_index(self) -> int:
        return await self._call(self._log.last_index())

    async def trim(self, before: int) -> None:
        await self._call(self._log.trim(before))

    async def put(self, name: str, data: bytes) -> None:
        await self._call(self._log.put(name, data))

    async def get(self, name: str) -> bytes | None:
        return await self._call(self._log.get(name))

    async def names(self) -> Sequence[str]:
        return await self._call(self._log.names())

    async def delete(self, name: str) -> None:
        await self._call(self._log.delete(name))

    async def warnings(self) -> Sequence[str]:
        return await self._call(self._log.warnings())

    async def destroy(self) -> None:
        await self._call(self._log.destroy())

    async def aclose(self) -> None:
        if not self._closed:
            self._closed = True
            self._loop.call_soon_threadsafe(self._stop.set)
        await trio.to_thread.run_sync(self._thread.join, abandon_on_cancel=True)

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._stop.wait())
            runner.run(self._log.aclose())

    async def _call[T](self, call: Coroutine[Any, Any, T]) -> T:
        done = trio.Event()
        future = self._start(call, done.set)
        try:
            await done.wait()
            return _result(future)
        finally:
            future.cancel()

    def _start[T](self, call: Coroutine[Any, Any, T], on_done: Callable[[], None]) -> Future[T]:
        if self._closed:
            call.close()
            raise LogUnavailable("the log is closed")
        # This task's context would make anyio in the other thread believe that it runs under trio.
        future = Context().run(asyncio.run_coroutine_threadsafe, call, self._loop)
        future.add_done_callback(lambda _: self._in_trio(on_done))
        return future

    def _in_trio(self, function: Callable[[], None]) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function)


def _result[T](future: Future[T]) -> T:
    if future.cancelled():
        raise LogUnavailable("the log is closed")
    return future.result()
