"""How the thread of a blocking client starts, runs jobs, lends its session and ends."""

import asyncio
import subprocess
import sys
import threading
from contextlib import nullcontext
from contextvars import Context, ContextVar

import anyio
import pytest
import sniffio

from distinv.client import loop_thread
from distinv.client.lending import Lender
from distinv.client.loop_thread import LoopThread
from distinv.errors import ConfigError, WrongEventLoop


class Client:
    """A resource that records what happens to it."""

    def __init__(self, error=None):
        self.log, self._error = [], error

    async def __aenter__(self):
        if self._error is not None:
            raise self._error
        self.log.append("entered")

    async def __aexit__(self, *_):
        self.log.append("exited")

    def loop(self, backend="asyncio", **options):
        return LoopThread(self, backend, on_end=lambda: self.log.append("ended"), **options)


@pytest.fixture
def loop():
    loop = Client().loop(driver=lambda: None)
    loop.start()
    loop.call(lambda: None)
    yield loop
    loop.stop()


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_jobs_run_while_the_resource_is_open(backend):
    client = Client()
    loop = client.loop(backend)
    loop.start_task_soon(lambda: client.log.append("job"))
    loop.start()
    thread = loop.call(threading.current_thread)
    loop.stop()
    assert (client.log, thread.is_alive()) == (["entered", "job", "exited", "ended"], False)
    with pytest.raises(ConfigError, match="this Client is closed"):
        loop.call(client.log.clear)
    assert (len(client.log), loop.free_lender()) == (4, None)


def test_job_that_is_submitted_after_a_stop_never_runs():
    client = Client()
    loop = client.loop()
    loop.stop_soon()
    loop.start_task_soon(lambda: client.log.append("job"))
    loop.start()
    loop.stop()
    assert client.log == ["entered", "exited", "ended"]


@pytest.mark.parametrize("errors", [1, 2])
def test_calls_raise_the_error_of_opening_without_needless_groups(errors):
    error = OSError("no socket") if errors == 1 else ExceptionGroup("", [OSError(), OSError()])
    loop = Client(error).loop()
    loop.start()
    with pytest.raises(type(error)) as caught:
        loop.call(lambda: None)
    loop.stop()
    assert caught.value is error


def test_calls_fail_if_the_system_has_no_thread_left(monkeypatch):
    def refuse(*_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(loop_thread, "start_native_thread", refuse)
    client = Client()
    loop = client.loop()
    loop.start()
    assert client.log == ["ended"]
    with pytest.raises(RuntimeError, match="new thread"):
        loop.call(lambda: None)


def test_call_that_the_loop_cancels_fails_instead_of_waiting_forever(loop):
    async def cancelled():
        asyncio.current_task().cancel()
        await anyio.sleep_forever()

    with pytest.raises(ConfigError, match="stopped during this call"):
        loop.call(cancelled)


def test_job_cannot_wait_for_its_own_loop(loop):
    with pytest.raises(WrongEventLoop):
        loop.call(loop.call, lambda: None)


def test_job_has_its_callers_context_but_the_loops_async_library(loop):
    library, request = sniffio.current_async_library_cvar, ContextVar("request")

    def call_from_trio():
        library.set("trio")
        request.set(7)
        return loop.call(lambda: (library.get(), request.get())), library.get()

    assert Context().run(call_from_trio) == (("asyncio", 7), "trio")


def test_session_is_lent_only_to_other_threads_while_it_is_on_offer(loop, monkeypatch):
    assert loop.free_lender() is None
    monkeypatch.setattr(Lender, "is_offering", lambda _: True)
    assert isinstance(loop.free_lender(), Lender)
    assert loop.call(loop.free_lender) is None
    with monkeypatch.context() as patch:
        patch.setattr(loop_thread, "uses_green_library", lambda: True)
        assert loop.free_lender() is None


def test_borrower_cannot_overtake_a_waiting_job(loop, monkeypatch):
    monkeypatch.setattr(Lender, "is_offering", lambda _: True)
    is_busy, may_continue = threading.Event(), threading.Event()
    loop.start_task_soon(lambda: (is_busy.set(), may_continue.wait(30)))
    is_busy.wait(30)
    loop.start_task_soon(nullcontext)
    lender = loop.free_lender()
    may_continue.set()
    assert lender is None


def test_new_job_recalls_the_loan(loop, monkeypatch):
    recalls = []
    monkeypatch.setattr(Lender, "recall", lambda lender: recalls.append(lender))
    loop.call(lambda: None)
    assert len(recalls) == 1


_STOP_UNDER_GEVENT = """
from gevent import monkey
monkey.patch_all()
import gevent
from contextlib import nullcontext
from distinv.client.loop_thread import LoopThread

loop = LoopThread(nullcontext(), "asyncio", on_end=lambda: print(hub.loop))
loop.start()
hub = loop.call(gevent.get_hub)
loop.stop()
"""


@pytest.mark.slow
def test_gevent_hub_is_destroyed_before_the_end_is_reported():
    """Otherwise the process could exit in the middle of a greenlet switch, and crash."""
    command = [sys.executable, "-c", _STOP_UNDER_GEVENT]
    assert subprocess.check_output(command, text=True, timeout=120) == "None\n"


_STOP_DURING_A_LOOKUP = """
import _socket, _thread
answered = _thread.allocate_lock()
answered.acquire()
from gevent import monkey
monkey.patch_all()
import anyio, distinv._util.concurrency.threads, gevent, socket, sys
from contextlib import nullcontext
from distinv.client.loop_thread import LoopThread
from distinv.transport.resolve import _lookup

asked = []
_socket.getaddrinfo = lambda name, *_: (asked.append(name), answered.acquire(), [])[-1]
if sys.argv[1] == "wrapped":
    socket.getaddrinfo = lambda *arguments: gevent.socket.getaddrinfo(*arguments)
if sys.argv[1] == "custom":
    from gevent.resolver.thread import Resolver

    class WithTimer(Resolver):
        def __init__(self, hub):
            super().__init__(hub)
            self.close = gevent.spawn(gevent.sleep, 3_600).kill

    gevent.config.resolver = WithTimer
    distinv._util.concurrency.threads._SLOW_LOOKUP_S = 3_600

async def abandon_lookup():
    async with anyio.create_task_group() as group:
        group.start_soon(_lookup, "localhost")
        while not asked:
            await anyio.sleep(0.01)
        group.cancel_scope.cancel()

loop = LoopThread(nullcontext(), "asyncio", on_end=lambda: None)
loop.start()
hub = loop.call(gevent.get_hub)
loop.call(abandon_lookup)
loop.stop()
print("stopped")
answered.release()
while not hub.dead:
    gevent.sleep(0.01)
print("destroyed")
"""


@pytest.mark.slow
@pytest.mark.parametrize("resolver", ["default", "wrapped", "custom"])
def test_stop_under_gevent_does_not_wait_for_a_name_server(resolver):
    command = [sys.executable, "-c", _STOP_DURING_A_LOOKUP, resolver]
    assert subprocess.check_output(command, text=True, timeout=120) == "stopped\ndestroyed\n"


_LOOK_UP_UNDER_GEVENT = """
from gevent import monkey
monkey.patch_all()
import gc, socket, sys, gevent
from contextlib import nullcontext
from gevent.resolver.thread import Resolver
from distinv.client.loop_thread import LoopThread
from distinv.transport.resolve import _lookup

pooled = []
in_pool = Resolver.getaddrinfo
Resolver.getaddrinfo = lambda *arguments: pooled.append(1) or in_pool(*arguments)
if sys.argv[1] == "custom":
    gevent.config.resolver = type("Custom", (Resolver,), {})
if sys.argv[1] == "ares":
    gevent.config.resolver = "ares"
if sys.argv[1] == "wrapped":
    socket.getaddrinfo = lambda *arguments: gevent.socket.getaddrinfo(*arguments)

loop = LoopThread(nullcontext(), "asyncio", on_end=lambda: None)
loop.start()
for _ in range(3):
    assert "127.0.0.1" in loop.call(_lookup, "localhost")
loop.stop()
hubs = [each for each in gc.get_objects() if isinstance(each, gevent.hub.Hub)]
print(len(pooled), "pooled,", sum(hub.gr_frame is not None for hub in hubs), "suspended")
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("resolver", "pooled"), [("default", 0), ("custom", 3), ("ares", 0), ("wrapped", 3)]
)
def test_lookups_under_gevent_leave_only_the_main_hub_and_keep_a_custom_resolver(resolver, pooled):
    command = [sys.executable, "-c", _LOOK_UP_UNDER_GEVENT, resolver]
    output = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True, timeout=120)
    assert output == f"{pooled} pooled, 1 suspended\n"


_LOOK_UP_WITH_FEW_DESCRIPTORS = """
from gevent import monkey
monkey.patch_all()
import os, resource
from contextlib import nullcontext, suppress
from distinv.client.loop_thread import LoopThread
from distinv.transport.resolve import _lookup

loop = LoopThread(nullcontext(), "asyncio", on_end=lambda: None)
loop.start()
loop.call(_lookup, "localhost")
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
taken = []
with suppress(OSError):
    while True:
        taken.append(os.dup(1))
for _ in range(6):
    os.close(taken.pop())
    with suppress(OSError):
        found = loop.call(_lookup, "localhost")
loop.stop()
print("127.0.0.1" in found)
"""


@pytest.mark.slow
def test_lookup_under_gevent_does_not_abort_the_process_when_descriptors_run_out():
    command = [sys.executable, "-c", _LOOK_UP_WITH_FEW_DESCRIPTORS]
    assert subprocess.check_output(command, text=True, timeout=120) == "True\n"


_FILE_WORK_UNDER_GEVENT = """
import _thread
other_call_ended = _thread.allocate_lock()
other_call_ended.acquire()
from gevent import monkey
monkey.patch_all(thread=False)
from contextlib import nullcontext
from distinv.client.backend import ClientBackend
from distinv.client.loop_thread import LoopThread

def work():
    loop.start_task_soon(other_call_ended.release)
    return other_call_ended.acquire(timeout=30)

loop = LoopThread(nullcontext(), "asyncio", on_end=lambda: None)
loop.start()
print(loop.call(ClientBackend.run_blocking, None, work))
loop.stop()
"""


@pytest.mark.slow
def test_run_blocking_lets_other_calls_run_if_gevent_leaves_threads_unpatched():
    command = [sys.executable, "-c", _FILE_WORK_UNDER_GEVENT]
    assert subprocess.check_output(command, text=True, timeout=120) == "True\n"
