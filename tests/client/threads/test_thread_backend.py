"""How a blocking client starts and stops its thread, and what an interrupted call leaves."""

import sys
from types import SimpleNamespace

import anyio
import pytest

from distinv import InventoryClient, calls, sync
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.credentials import make_claims
from distinv.errors import ConfigError, NoServer
from distinv.sync.client import ThreadBackend, borrow

SERVERS = ["127.0.0.1:1"]  # No client in this file opens a socket.


class Client:
    """An asynchronous client, which is also its backend."""

    claims = None
    cluster_name = "shop"
    timeout_us = 0

    def __init__(self, log):
        self._backend = self
        self._log = log

    def __repr__(self):
        return "<Client unopened>"

    async def __aenter__(self):
        self._log.append("opened")

    async def __aexit__(self, *_):
        self._log.append("closed")


class Portal:
    """A portal whose calls fail with `error`, and which keeps the tasks that it should start."""

    def __init__(self, error):
        self._error, self.tasks = error, []

    def call(self, *_):
        raise self._error

    def start_task_soon(self, function):
        self.tasks.append(function)


def test_thread_starts_with_the_first_call_and_ends_with_close():
    log = []
    backend = ThreadBackend(lambda: Client(log), "asyncio")
    assert (log, backend.describe()) == ([], "<sync.Client unopened>")
    assert backend.call(lambda client: client) is backend.call(lambda client: client)
    backend.close()
    assert (log, backend.describe()) == (["opened", "closed"], "<sync.Client closed>")
    with pytest.raises(ConfigError, match="this Client is closed"):
        backend.connection()
    assert log == ["opened", "closed"]


@pytest.mark.parametrize("rival", [ThreadBackend.connection, ThreadBackend.close])
def test_race_with_the_first_call_leaves_no_thread_behind(rival):
    log, rivals = [], []

    def make():
        if rivals:
            rivals.pop()(backend)
        return Client(log)

    backend = ThreadBackend(make, "asyncio")
    rivals.append(rival)
    connection = backend.connection()
    if rival is ThreadBackend.connection:
        connection.wait_until_open()
        backend.close()
    assert log == ["opened", "closed"]


def test_client_neither_waits_nor_starts_during_interpreter_shutdown(monkeypatch):
    log = []
    backend = ThreadBackend(lambda: Client(log), "asyncio")
    backend.connection().wait_until_open()
    with monkeypatch.context() as patch:
        patch.setattr(sys, "is_finalizing", lambda: True)
        backend.close()
        with pytest.raises(ConfigError, match="interpreter shutdown"):
            backend.connection()
    assert log == ["opened"]
    backend.close()


def test_closing_a_borrowed_client_leaves_its_owners_loop_running():
    log = []
    owner = ThreadBackend(lambda: Client(log), "asyncio")
    entered = InventoryClient("shop", servers=SERVERS)
    backend_of(entered).claims = claims = make_claims("till", "read")
    with borrow(entered, owner.connection().portal) as borrowed:
        assert backend_of(borrowed).claims is claims
    assert log == ["opened"]
    owner.close()


def test_entering_reports_that_the_sockets_cannot_be_opened():
    async def no_socket(context):
        raise ConfigError("no socket")

    client = sync.InventoryClient("shop", servers=SERVERS, transport=no_socket)
    with pytest.raises(ConfigError, match="no socket"), client:
        pass
    client.close()


@pytest.mark.parametrize(
    ("error", "key", "doubts"),
    [(KeyboardInterrupt, "order", ["order"]), (KeyboardInterrupt, None, []), (NoServer, "a", [])],
)
def test_interrupted_key_is_in_doubt_now_and_again_once_its_call_has_begun(error, key, doubts):
    log, portal, entered = [], Portal(error), InventoryClient("shop", servers=SERVERS)
    backend_of(entered).attempts = SimpleNamespace(doubt=log.append)
    backend = backend_of(borrow(entered, portal))
    with pytest.raises(error):
        run_now(backend.send(calls.put_item("MUG", idempotency_key=key), None))
    assert log == doubts

    async def begin():
        log.append("begun")

    async def loop():
        async with anyio.create_task_group() as group:
            for task in *portal.tasks, begin:
                group.start_soon(task)

    anyio.run(loop)
    assert log == [*doubts, "begun", *doubts]
