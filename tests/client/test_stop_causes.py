"""A call that is pending when its client stops names the cause, and keeps its error's class."""

import threading
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
from attrs import evolve
from support.client import interrupted_calls
from support.client.client_shop import GatedNetwork

from distinv import sync
from distinv.api.backend import backend_of
from distinv.client import lending
from distinv.client.reads import Reads
from distinv.client.short_reads import ShortReads
from distinv.client.stream import CommandStream
from distinv.errors import (
    DistinvError,
    NoServer,
    OutcomeUnknown,
    PluginError,
    TimedOut,
    Unavailable,
)
from distinv.partitions.ordering import _before_decision

pytestmark = pytest.mark.anyio

server = interrupted_calls.server

CAUSES = ["the client was closed", "injected transport failure"]


async def behind_a_watch(client):
    watch = client.watch()
    await client.put_item("tea")
    return watch


async def step_of_an_order(client):
    with _before_decision():
        await client.put_item("tea")


CALLS = {
    "command": (lambda client: client.put_item("tea"), OutcomeUnknown),
    "read": (lambda client: client.available("mug"), TimedOut),
    "min_seq": (lambda client: client.available("mug", read="local", min_seq=99), Unavailable),
    "watch": (lambda client: anext(client.watch()), TimedOut),
    "status": (lambda client: client.cluster(), TimedOut),
    "check": (lambda client: client.check_commits(), TimedOut),
    "admin": (lambda client: client.switch(election="ring"), OutcomeUnknown),
    "behind a watch": (behind_a_watch, TimedOut),
    "order": (step_of_an_order, TimedOut),
}


async def check_interrupted(shop, client, call, kind, cause):
    async def pending(kind):
        with pytest.raises(DistinvError, match=cause) as caught:
            await call(client)
        assert type(caught.value) is kind
        for wrong in "timed out", "in time", "Start a server":
            assert wrong not in str(caught.value)

    second_kind = kind
    if call is behind_a_watch and "failure" in cause:
        second_kind = PluginError  # Its turn comes after the failure, like that of a new call.
    shop.gate.closed = True
    async with anyio.create_task_group() as group:
        for each in kind, second_kind:
            group.start_soon(pending, each)
            for _ in range(20):
                await anyio.lowlevel.checkpoint()
        if "closed" in cause:
            await client.aclose()
        else:
            shop.gate.broken = True
            backend_of(client).driver.resume([(shop.gate.address, b"any")])


@pytest.mark.slow
@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.parametrize("name", CALLS)
async def test_pending_call_names_the_cause(name, cause):
    shop = GatedNetwork()
    patient = evolve(shop.config.timing, client_silence_us=60_000_000)
    config = evolve(shop.config, timing=patient)
    async with shop.server(), shop.client(config=config) as client:
        await client.put_item("mug")
        await check_interrupted(shop, client, *CALLS[name], cause)


@pytest.mark.parametrize("cause", CAUSES)
async def test_call_that_is_still_connecting_names_the_cause(cause):
    shop = GatedNetwork()
    async with shop.client() as client:
        await check_interrupted(shop, client, lambda each: each.put_item("tea"), NoServer, cause)


async def test_step_that_begins_after_closing_does_not_hang():
    async with GatedNetwork().client() as client:
        driver = backend_of(client).driver
    future = driver.track(driver.session.status(0, 1, digest=False), 0)
    assert "the client was closed" in str((await future).error)


BLOCKING_CALLS = {
    "command": (lambda client: client.put_item("tea"), OutcomeUnknown),
    "short read": (lambda client: client.available("mug"), TimedOut),
    "read": (lambda client: client.list_items(), TimedOut),
}


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.parametrize("name", BLOCKING_CALLS)
def test_pending_call_of_a_blocking_client_names_the_cause(server, monkeypatch, name, backend):
    call, kind = BLOCKING_CALLS[name]
    is_pending = threading.Event()
    client = sync.InventoryClient("shop", servers=[server], backend=backend)
    with ThreadPoolExecutor() as pool, client:
        client.put_item("mug")
        for owner, method in (CommandStream, "reply"), (Reads, "answer"), (ShortReads, "answer"):
            monkeypatch.setattr(owner, method, lambda *_: is_pending.set())  # Drop the response.
        pending = pool.submit(call, client)
        assert is_pending.wait(30)
    with pytest.raises(kind, match="the client was closed") as caught:
        pending.result()
    assert type(caught.value) is kind


@pytest.mark.slow
@pytest.mark.parametrize("name", BLOCKING_CALLS)
def test_call_that_has_borrowed_the_socket_names_the_cause(server, monkeypatch, name):
    call, kind = BLOCKING_CALLS[name]
    if kind is TimedOut:
        kind = Unavailable  # After a revoked loan, the client may count as disconnected.
    # The caller itself closes the client, so the loop must revoke the loan.
    monkeypatch.setattr(lending, "_NAPS_PER_TURN", 1)
    monkeypatch.setattr(lending, "_NAPS_MAX", 3)
    with sync.InventoryClient("shop", servers=[server]) as client:
        client.put_item("mug")
        with pytest.raises(kind, match="the client was closed"):
            interrupted_calls.interrupt_in("Lender._wait", lambda: call(client), client.close)
