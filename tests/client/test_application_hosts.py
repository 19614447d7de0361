"""Clients in application environments: gevent workers, notebooks and running event loops."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import anyio
import pytest
from anyio.from_thread import start_blocking_portal
from attrs import evolve
from support.client.client_shop import GatedNetwork
from support.sweeps import sweep

from distinv import Cluster, sync
from distinv._util.concurrency.threads import _ThreadSignal
from distinv.client.loop_thread import LoopThread
from distinv.errors import ConfigError, NoServer, OutcomeUnknown, WrongEventLoop
from distinv.testing.cluster import quick
from distinv.testing.ports import free_port
from distinv.transport.api import TransportContext
from distinv.transport.udp import open_udp


@pytest.fixture
def empty_server(tmp_path: Path) -> Iterator[str]:
    """Run a server, and yield its address."""
    config = evolve(quick(), network=evolve(quick().network, beacon_port=free_port()))
    cluster = Cluster(
        "shop", data_dir=tmp_path / "node", expect=1, bind="127.0.0.1:0", config=config
    )
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(cluster):
        portal.call(cluster.ready)
        yield f"localhost:{cluster.address[1]}"


@pytest.fixture
def server(empty_server: str) -> str:
    """Return the address of a server with 100 mugs in stock."""
    with sync.InventoryClient("shop", servers=[empty_server]) as client:
        client.put_item("MUG")
        client.receive({"MUG": 100})
    return empty_server


@pytest.mark.slow
@pytest.mark.parametrize(
    "start", sweep(["patched, preloaded, used", "preloaded, used", "in the worker"], default=1)
)
def test_blocking_client_works_in_gunicorn_gevent_worker(
    server: str, start: str, tmp_path: Path
) -> None:
    settings = tmp_path / "gunicorn.conf.py"
    patch = "from gevent import monkey; monkey.patch_all()" if "patched" in start else ""
    settings.write_text(f"{patch}\ncontrol_socket_disable = True\ngraceful_timeout = 1")
    environment = os.environ | {"SHOP_SERVER": server}
    if "used" in start:
        environment["SHOP_USED_AT_IMPORT"] = "1"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", "gunicorn", "-k", "gevent", "gevent_shop"]
        command += ["--bind", f"fd://{listener.fileno()}", "--config", str(settings)]
        command += ["--preload"] if "preloaded" in start else []
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        gunicorn = subprocess.Popen(
            command, cwd=Path(__file__).parent, env=environment, pass_fds=[listener.fileno()]
        )

    def get(page: str) -> Any:
        with build_opener(ProxyHandler({})).open(f"{url}/{page}", timeout=60) as response:
            return json.load(response)

    with gunicorn:
        try:
            assert get("sell") == {"queries": 20, "left": 80}
            assert get("wait") == {"query": 1, "waits": True, "retry": "outcome_unknown"}
        finally:
            gunicorn.send_signal(signal.SIGINT)


_EXPORTS_UNDER_GEVENT = """
from gevent import monkey
import sys
monkey.patch_all(thread=sys.argv[2] == "True")
from distinv.sync import PartitionedClient

for name in ("first.csv", "second.csv"):
    with PartitionedClient(["shop"], servers=[sys.argv[1]]) as client:
        client.put_item("MUG")
        client.receive({"MUG": 1})
        client.export(name)
"""


@pytest.mark.slow
@pytest.mark.parametrize("patches_threads", [True, False])
def test_successive_partitioned_clients_export_under_gevent(
    patches_threads: bool, empty_server: str, tmp_path: Path
) -> None:
    """A client must not use a worker that is a greenlet of an earlier client's thread."""
    command = [sys.executable, "-c", _EXPORTS_UNDER_GEVENT, empty_server, str(patches_threads)]
    subprocess.run(command, cwd=tmp_path, timeout=120, check=True)
    assert "MUG" in (tmp_path / "second.csv").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("caller", ["asyncio", "trio"])
def test_blocking_client_works_inside_running_event_loop(
    server: str, caller: str, anyio_backend: str
) -> None:
    async def cell() -> int:
        with sync.InventoryClient("shop", servers=[server], backend=anyio_backend) as client:
            stock = sync.LiveStock(client)
            stock.wait(client.ship({"MUG": 1}).seq)
            return stock.available("MUG")

    assert anyio.run(cell, backend=caller) == 99


@pytest.mark.slow
def test_interrupted_blocking_call_has_an_unknown_outcome(
    server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client's thread gets the receipt, but the caller never does."""
    wait = _ThreadSignal.wait

    def interrupted(done: _ThreadSignal) -> None:
        wait(done)
        raise KeyboardInterrupt

    with sync.InventoryClient("shop", servers=[server]) as client, monkeypatch.context() as patch:
        patch.setattr(_ThreadSignal, "wait", interrupted)
        with pytest.raises(KeyboardInterrupt):
            client.ship({"MUG": 1}, idempotency_key="interrupted")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        with sync.InventoryClient("shop", servers=[silent.getsockname()], timeout=0.01) as client:
            with pytest.raises(OutcomeUnknown):
                client.ship({"MUG": 1}, idempotency_key="interrupted")
            with pytest.raises(NoServer):
                client.ship({"MUG": 1}, idempotency_key="never sent")


@pytest.mark.slow
def test_blocking_client_retries_opening_after_failure(server: str, anyio_backend: str) -> None:
    problems = [ConfigError("no network yet")]

    async def transport(context: TransportContext) -> Any:
        if problems:
            raise problems.pop()
        return await open_udp(context)

    client = sync.InventoryClient(
        "shop", servers=[server], transport=transport, backend=anyio_backend
    )
    with pytest.raises(ConfigError, match="no network yet"):
        client.level("MUG")
    with client:
        assert client.level("MUG").on_hand == 100


def test_loop_thread_passes_context_variables_and_stops(anyio_backend: str) -> None:
    span: ContextVar[str] = ContextVar("span")
    loop = LoopThread(GatedNetwork().client(), anyio_backend, on_end=lambda: None)
    loop.start()
    span.set("request 1")
    assert loop.call(span.get) == "request 1"
    thread = loop.call(threading.current_thread)
    with pytest.raises(WrongEventLoop):
        loop.call(loop.call, span.get)
    loop.stop()
    assert not thread.is_alive()
    with pytest.raises(ConfigError, match="closed"):
        loop.call(span.get)


@pytest.mark.slow
@pytest.mark.anyio
async def test_open_and_aclose_work_from_different_tasks() -> None:
    shop = GatedNetwork()
    inventory = shop.client()
    async with shop.server():
        for cell in (inventory.open, lambda: inventory.put_item("MUG"), inventory.aclose):
            async with anyio.create_task_group() as notebook:
                notebook.start_soon(cell)
        assert shop.gate.left
        await inventory.aclose()
        with pytest.raises(ConfigError, match="closed"):
            await inventory.get_item("MUG")
        with pytest.raises(ConfigError, match="only once"):
            await inventory.open()
        async with shop.client() as other:
            assert (await other.get_item("MUG")).sku == "MUG"


def test_manually_opened_client_is_closed_when_its_loop_ends(anyio_backend: str) -> None:
    shop = GatedNetwork()
    inventory = anyio.run(shop.client().open, backend=anyio_backend)
    assert shop.gate.left
    asyncio.run(inventory.aclose())


_UNDER_EVENTLET = """
import sys
import eventlet
from eventlet import tpool
from distinv import ConfigError
from distinv.sync import InventoryClient

def connect(**options):
    return InventoryClient("shop", servers=[sys.argv[1]], **options)

def assert_refused(sell):
    try:
        sell({"MUG": 1})
    except ConfigError as error:
        assert "use gevent" in str(error), error
    else:
        raise AssertionError("the sale was sent")

early = connect()
early.available("MUG")
from distinv._util.concurrency.threads import uses_green_library
assert not uses_green_library()

eventlet.monkey_patch()
list(eventlet.GreenPool().imap(early.ship, [{"MUG": 1}] * 10))
early.close()
assert_refused(connect(backend="trio").ship)
with connect() as client:
    for _ in range(5):
        eventlet.sleep(0.05)
        client.ship({"MUG": 1})
    list(eventlet.GreenPool().imap(client.ship, [{"MUG": 1}] * 10))
    assert_refused(connect().ship)
    assert_refused(lambda lines: tpool.execute(client.ship, lines))
with connect() as client:
    client.ship({"MUG": 1})
"""


@pytest.mark.slow
def test_blocking_client_sells_under_eventlet_or_refuses_before_sending(server: str) -> None:
    subprocess.run([sys.executable, "-c", _UNDER_EVENTLET, server], timeout=60, check=True)
    with sync.InventoryClient("shop", servers=[server]) as client:
        assert client.available("MUG") == 100 - 26
