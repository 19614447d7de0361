"""Blocking calls on the caller's thread: interruptions, other threads, and dropped clients."""

import os
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from itertools import count
from types import FrameType
from typing import Any

import pytest
from support.client import interrupted_calls
from support.client.interrupted_calls import direct_steps, interrupt_in, press_ctrl_c, trace
from support.sweeps import sweep

from distinv import sync
from distinv.client import attempts, lending
from distinv.client.stream import CommandStream
from distinv.errors import InsufficientStock, InvalidRequest, OutcomeUnknown, WrongEventLoop
from distinv.transport.api import Address
from distinv.transport.udp import UdpTransport
from distinv.wire.messages import Reply
from distinv.wire.stream import StreamWriter

server = interrupted_calls.server

STOCK = 100_000


@pytest.fixture(params=["udp", "tcp", "fallback"])
def client(
    server: Address, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[sync.InventoryClient]:
    transport = request.param
    if transport == "fallback":
        transport = None
        monkeypatch.setattr(UdpTransport, "send", lambda *_: None)
    monkeypatch.setenv("PYTHONASYNCIODEBUG", "1")  # Detects the use of the loop from a caller.
    with sync.InventoryClient("shop", servers=[server], transport=transport) as made:
        made.put_item("MUG")
        made.receive({"MUG": STOCK})
        yield made


def test_calls_run_on_the_callers_thread(client: sync.InventoryClient) -> None:
    def oversell() -> None:
        with pytest.raises(InsufficientStock):
            client.ship({"MUG": 2 * STOCK}, idempotency_key="too many")

    assert "CommandStream.reply" in direct_steps(lambda: client.ship({"MUG": 1}))
    assert "CommandStream.reply" in direct_steps(oversell)
    with pytest.raises(InvalidRequest, match="timeout"):
        client.available("MUG", timeout=0)
    sync.LiveStock(client).wait()
    assert "Lender._try_short_read" in direct_steps(lambda: client.available("MUG"))
    assert "ShortReads.answer" in direct_steps(lambda: client.available("MUG"))
    assert "Reads.answer" in direct_steps(client.list_locations)


# Python warns if Ctrl-C arrives between the creation of a coroutine and its first step.
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:coroutine '(ship|send)' was never awaited")
@pytest.mark.parametrize("first", sweep(range(16), default=1))
def test_ctrl_c_at_any_point_keeps_outcomes_truthful(
    client: sync.InventoryClient, first: int
) -> None:
    keys = (f"order {os.urandom(8).hex()}" for _ in count())
    steps = direct_steps(lambda: client.ship({"MUG": 1}, idempotency_key=next(keys)))
    left, in_flight = client.available("MUG"), attempts._TABLE.in_flight

    def count_down(remaining: Iterator[int], name: str) -> None:
        if not next(remaining):
            press_ctrl_c()

    for step, key in zip(range(first, len(steps), 16), keys, strict=False):
        direct_steps(lambda: client.available("MUG"))
        ship = partial(client.ship, {"MUG": 1}, idempotency_key=key)
        with suppress(KeyboardInterrupt):
            trace(ship, partial(count_down, count(step, -1)))
        later = client.ship({"MUG": 10})
        found = client.resolve(key)
        assert later.levels[0].on_hand == left - 10 - (found is not None), steps[step]
        assert ship().replayed == (found is not None)
        left -= 11
    assert client.available("MUG") == left
    assert attempts._TABLE.in_flight == in_flight
    assert not client.warnings


@pytest.mark.slow
def test_interrupted_command_without_key_is_applied_once_and_watches_continue(
    client: sync.InventoryClient,
) -> None:
    stock, sold = sync.LiveStock(client), 0
    stock.wait()
    for function in ("Endpoint.flush", "Lender._wait", "OpenCalls.finish"):
        sold += interrupt_in(function, lambda: client.ship({"MUG": 1}), press_ctrl_c)
        interrupt_in(function, client.list_locations, press_ctrl_c)
        in_short_read = "ShortReads._measure" if function == "OpenCalls.finish" else function
        interrupt_in(in_short_read, lambda: client.available("MUG"), press_ctrl_c)
        stock.wait(client.put_item(function).version)
        assert stock.available("MUG") == STOCK - sold


def test_link_resets_are_still_counted_after_ctrl_c(
    client: sync.InventoryClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    push, is_full = StreamWriter.push, iter([True])

    def push_unless_full(stream: StreamWriter, body: bytes) -> bool:
        return not (b"overflow" in body and next(is_full, False)) and push(stream, body)

    monkeypatch.setattr(StreamWriter, "push", push_unless_full)
    before = client.counters()
    interrupt_in("Endpoint.flush", lambda: client.available("MUG"), press_ctrl_c)
    client.available("MUG")
    client.ship({"MUG": 1}, note="overflow")
    assert client.counters()["resets"] > before["resets"]


@pytest.mark.slow
def test_timeout_from_signal_handler_is_not_taken_for_a_network_error(
    client: sync.InventoryClient,
) -> None:
    def profile(frame: FrameType, event: str, function: Any) -> None:
        if event == "c_return" and function.__name__.startswith("recv"):
            raise TimeoutError("alarm")

    sys.setprofile(profile)
    try:
        with pytest.raises(TimeoutError, match="alarm"):
            all(client.available("MUG") for _ in range(200))
    finally:
        sys.setprofile(None)
    assert client.available("MUG") == STOCK


@pytest.mark.slow
@pytest.mark.parametrize("function", ["_Table.enter", "Endpoint.flush", "OpenCalls.finish"])
def test_signal_handler_can_call_the_client_that_it_interrupts(
    client: sync.InventoryClient, function: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lending, "_NAPS_PER_TURN", 1)
    monkeypatch.setattr(lending, "_NAPS_MAX", 3)

    def ship() -> None:
        client.ship({"MUG": 1}, idempotency_key=os.urandom(8).hex())

    sold = interrupt_in(function, ship, lambda: (client.resolve("unused"), ship())) + 1
    assert client.available("MUG") == STOCK - sold


@pytest.mark.slow
def test_closing_during_a_sent_command_leaves_its_outcome_unknown(
    client: sync.InventoryClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lending, "_NAPS_PER_TURN", 1)
    monkeypatch.setattr(lending, "_NAPS_MAX", 3)
    with pytest.raises(OutcomeUnknown):
        interrupt_in("Lender._wait", lambda: client.ship({"MUG": 1}), client.close)


def test_caller_leaves_second_attempt_to_the_loop(
    client: sync.InventoryClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A replacement session accounts for only one attempt that the caller may have sent."""
    reply = CommandStream.reply

    def lose_reply(stream: CommandStream, message: Reply, now: int) -> None:
        if threading.current_thread() is threading.main_thread():
            stream.rewind(now)
        else:
            reply(stream, message, now)

    monkeypatch.setattr(CommandStream, "reply", lose_reply)
    before = client.counters()["command_retries"]
    sold = interrupt_in("CommandStream.rewind", lambda: client.ship({"MUG": 1}), lambda: None)
    assert client.counters()["command_retries"] == before + 1
    assert client.available("MUG") == STOCK - sold


def test_threads_that_share_a_client_get_their_own_results(client: sync.InventoryClient) -> None:
    def sell(thread: int) -> list[int]:
        client.put_item(sku := f"item {thread}")
        return [client.receive({sku: thread}).levels[0].on_hand for _ in range(20)]

    with ThreadPoolExecutor(3) as pool:
        for thread, seen in enumerate(pool.map(sell, (1, 2, 3)), 1):
            assert seen == [thread * each for each in range(1, 21)]


@pytest.mark.slow
@pytest.mark.parametrize("is_partitioned", [False, True])
def test_dropped_client_warns_and_ends_its_thread(server: Address, is_partitioned: bool) -> None:
    before = set(threading.enumerate())
    if is_partitioned:  # The client of a partition keeps its parent open.
        dropped = sync.PartitionedClient(["shop"], servers=[server]).partitions[0]
    else:
        dropped = sync.InventoryClient("shop", servers=[server])
    sync.LiveStock(dropped).wait()
    (thread,) = [
        each for each in {*threading.enumerate()} - before if each.name == "distinv client"
    ]
    with pytest.warns(ResourceWarning, match="unclosed .*Client"):
        del dropped
    thread.join(30)
    assert not thread.is_alive()


@pytest.mark.slow
def test_finalizer_on_the_loops_thread_cannot_borrow_the_session(
    client: sync.InventoryClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The call could not wait for the loop, so it would fail although its command was sent."""
    reclaim, outcome = lending.Lender._reclaim, Future[object]()

    def collect_garbage(lender: lending.Lender, *arguments: Any) -> Any:
        if not outcome.done() and not lender._is_recalled:
            try:
                outcome.set_result(client.ship({"MUG": 1}))
            except WrongEventLoop as error:
                outcome.set_result(error)
        return reclaim(lender, *arguments)

    monkeypatch.setattr(lending.Lender, "_wait", lambda *_: False)  # The response is late.
    monkeypatch.setattr(lending.Lender, "_reclaim", collect_garbage)
    for _ in range(100):  # The loop reclaims the session after every call.
        if wait([outcome], timeout=0.1).done:
            break
        client.available("MUG")
    assert isinstance(outcome.result(0), WrongEventLoop)
    assert client.ship({"MUG": 1}).levels[0].on_hand == STOCK - 1
