"""Runs a blocking function in a thread of its own, where anyio's shared workers will not do."""

import _socket
import socket
from collections.abc import Callable
from contextlib import closing, suppress
from contextvars import copy_context
from threading import Thread

import anyio

from distinv._util.concurrency.threads import start_native_thread


async def run_in_own_thread[T](work: Callable[[], T], name: str, *, native: bool = False) -> T:
    """Call `work` in a new daemon thread, and return its result or raise its exception.

    The thread delays neither cancellation nor program exit. If gevent has patched `threading`, it
    is a greenlet of the caller's thread, unless `native` is set.
    """
    context = copy_context()
    results: list[T] = []
    errors: list[BaseException] = []
    here, there = socket.socketpair()
    # Under gevent, a socket object belongs to one thread, so the worker gets a plain one.
    wake_up = _socket.socket(fileno=there.detach())

    def run() -> None:
        try:
            results.append(context.run(work))
        except BaseException as error:
            errors.append(error)
        finally:
            # Closing alone would not wake the task while a forked child has a copy of the socket.
            with closing(wake_up), suppress(OSError):
                wake_up.shutdown(socket.SHUT_WR)

    with here:
        try:
            if native:
                start_native_thread(run, name)
            else:
                Thread(target=run, name=name, daemon=True).start()
        except RuntimeError:  # The system cannot create another thread.
            wake_up.close()
            raise
        await anyio.wait_readable(here)
    if errors:
        raise errors.pop()
    return results[0]
