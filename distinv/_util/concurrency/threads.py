"""Threads and waits that also work after gevent's monkey patching.

gevent turns threads into greenlets of the main thread, but an event loop needs a native thread.
asyncio records the running loop per thread, so a loop in one greenlet would appear to be running in
all greenlets.

This module checks for gevent on each use, not at import, because `gunicorn --preload` imports the
application first and patches its workers later.
"""

import _thread
import socket
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from types import ModuleType
from typing import Any, Protocol

_QUICK_LOOKUP_S = 0.1
"""Time that a thread waits for a name lookup before it reports its end."""
_SLOW_LOOKUP_S = 60.0
"""Time that it waits afterwards, in case a stray timer keeps its hub from becoming idle."""


def uses_gevent() -> bool:
    """Return whether gevent has patched this process."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("threading", "socket")))


def uses_green_library() -> bool:
    """Return whether gevent or eventlet has patched this process. Every sale calls this."""
    if "gevent.monkey" in sys.modules and uses_gevent():
        return True
    return "eventlet.patcher" in sys.modules and bool(eventlet_patches())


def eventlet_patches() -> Collection[str]:
    """Return the parts that eventlet has patched, such as "thread". Importing it patches none."""
    patcher = sys.modules.get("eventlet.patcher")
    return getattr(patcher, "already_patched", ())


def eventlet_host() -> int | None:
    """Return the id of the calling OS thread if eventlet has made threads green, else None."""
    if "thread" not in eventlet_patches():
        return None
    ident: int = import_module("eventlet.patcher").original("_thread").get_ident()
    return ident


def _unpatched(name: str) -> Any:
    if uses_gevent():
        return import_module("gevent.monkey").get_original("_thread", name)
    return getattr(_thread, name)


def native_lock() -> _thread.LockType:
    """Return a native OS lock. Its holder must not switch greenlets."""
    lock: _thread.LockType = _unpatched("allocate_lock")()
    return lock


def native_ident() -> int:
    """Return the id of the calling OS thread, never that of a greenlet."""
    ident: int = _unpatched("get_ident")()
    return ident


def start_native_thread(run: Callable[[], None], name: str) -> threading.Thread | None:
    """Call `run` in a native daemon thread. Return its `Thread`, or None under gevent.

    `run` must enter `own_gevent_hub` before it uses sockets or locks.
    """
    if not uses_gevent():
        thread = threading.Thread(target=run, name=name, daemon=True)
        thread.start()
        return thread
    # The first hub imports gevent's loop, and two threads that do so at once can deadlock.
    import_module("gevent").get_hub()
    _unpatched("start_new_thread")(run, ())
    return None


@contextmanager
def own_gevent_hub(after_report: ExitStack) -> Iterator[None]:
    """Under gevent, give this native thread a hub for the duration of the block.

    Such a thread cannot be joined, so it must report its end only after the block. Python can crash
    if it exits while a hub is being destroyed.

    Destroying a hub waits for the tasks in its thread pool, and a name lookup can take ten seconds.
    A hub that stays busy is left to `after_report`, which the thread closes after its report.
    """
    if not uses_gevent():
        yield
        return
    hub = import_module("gevent").get_hub()
    try:
        yield
    finally:
        if len(hub.threadpool) > 0:
            hub.join(_QUICK_LOOKUP_S)
        if len(hub.threadpool) > 0:
            after_report.callback(_destroy_busy_hub, hub)
        else:
            _destroy_hub(hub)


def _destroy_busy_hub(hub: Any) -> None:
    hub.resolver.close()  # A resolver's own timers would keep the hub busy.
    del hub.resolver
    # `destroy` would poll the pool, and a thread that wakes while Python exits can crash it.
    hub.join(_SLOW_LOOKUP_S)
    _destroy_hub(hub)


def _destroy_hub(hub: Any) -> None:
    hub.destroy(destroy_loop=True)
    # `destroy` leaves the hub's greenlet suspended, and such a greenlet is never collected.
    hub.throw()


def native_getaddrinfo() -> Callable[..., Any] | None:
    """Return the system's `getaddrinfo`, which needs no gevent hub.

    Return None if the application has given gevent another resolver, or has replaced gevent's
    function, because it may use its own name servers.
    """
    if not uses_gevent():
        return socket.getaddrinfo
    monkey = import_module("gevent.monkey")
    original: Callable[..., Any] = monkey.get_original("socket", "getaddrinfo")
    if socket.getaddrinfo is original:
        return original
    if socket.getaddrinfo is not import_module("gevent.socket").getaddrinfo:
        return None
    resolver = import_module("gevent").config.resolver
    if resolver.__module__ in ("gevent.resolver.thread", "gevent.resolver.blocking"):
        return original
    return None


class Signal(Protocol):
    """A one-shot event. The thread that creates it waits for it, and any thread can set it."""

    def set(self) -> None: ...
    def wait(self) -> None: ...


def new_signal() -> Signal:
    """Return a signal whose `wait` blocks only the calling thread, or only the calling greenlet."""
    return _GreenletSignal() if uses_gevent() else _ThreadSignal()


def signal_past_eventlet() -> Signal:
    """Return a signal that a native thread can set. Its `wait` blocks all green threads."""
    return _ThreadSignal(import_module("eventlet.patcher").original("_thread"))


class _ThreadSignal:
    def __init__(self, threads: ModuleType = _thread) -> None:
        self._lock = threads.allocate_lock()
        self._lock.acquire()

    def set(self) -> None:
        self._lock.release()

    def wait(self) -> None:
        self._lock.acquire()


class _GreenletSignal:
    def __init__(self) -> None:
        self._hub = import_module("gevent").get_hub()
        self._event = import_module("gevent.event").Event()

    def set(self) -> None:
        if (loop := self._hub.loop) is not None:  # None if the waiter's thread has ended.
            loop.run_callback_threadsafe(self._event.set)

    def wait(self) -> None:
        # Without a timer, a hub that has nothing else to do reports a deadlock (LoopExit).
        while not self._event.wait(60):
            pass
