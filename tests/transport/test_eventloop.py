"""Tests that `distinv._util.concurrency.eventloop` behaves the same on every event loop."""

import asyncio
import socket
from collections.abc import Iterator
from contextvars import ContextVar

import anyio
import pytest

from distinv._util.concurrency.eventloop import Alarm, SocketReader, future_maker

pytestmark = pytest.mark.anyio

TIMEOUT_S = 10


@pytest.fixture
def ends() -> Iterator[tuple[socket.socket, socket.socket]]:
    near, far = socket.socketpair()
    near.setblocking(False)
    with near, far:
        yield near, far


async def test_reader_returns_data_that_arrived_between_waits(
    ends: tuple[socket.socket, socket.socket],
) -> None:
    near, far = ends
    reader = SocketReader(near, lambda: near.recv(1))
    with anyio.fail_after(TIMEOUT_S):
        for letter in (b"a", b"b", b"c"):
            far.send(letter)
            assert await reader.next() == letter
            await anyio.wait_all_tasks_blocked()  # Run the loop with no waiting reader.
        far.send(b"d")
        await anyio.wait_all_tasks_blocked()
        assert await reader.next() == b"d"
    reader.close()


async def test_read_error_is_raised_in_the_waiting_task(
    ends: tuple[socket.socket, socket.socket],
) -> None:
    near, far = ends

    def read() -> bytes:
        raise ValueError("cannot read")

    reader = SocketReader(near, read)
    far.send(b"a")
    with anyio.fail_after(TIMEOUT_S), pytest.raises(ValueError, match="cannot read"):
        await reader.next()
    reader.close()


async def test_closing_reader_wakes_the_waiting_task(
    ends: tuple[socket.socket, socket.socket],
) -> None:
    near, _ = ends
    reader = SocketReader(near, lambda: near.recv(1))

    async def wait() -> None:
        with pytest.raises(anyio.ClosedResourceError):
            await reader.next()

    with anyio.fail_after(TIMEOUT_S):
        async with anyio.create_task_group() as group:
            group.start_soon(wait)
            await anyio.wait_all_tasks_blocked()
            reader.close()
    with pytest.raises(anyio.ClosedResourceError):
        await reader.next()


async def test_closed_reader_unregisters_its_file_descriptor() -> None:
    """Otherwise the loop would think that a new socket with that descriptor is already watched."""
    for _ in range(3):
        near, far = socket.socketpair()
        near.setblocking(False)
        with near, far:
            reader = SocketReader(near, lambda near=near: near.recv(1))  # type: ignore[misc]
            far.send(b"x")
            with anyio.fail_after(TIMEOUT_S):
                assert await reader.next() == b"x"
            reader.close()


async def test_future_delivers_its_result_to_the_waiter() -> None:
    make = future_maker()
    early, late, given_up = make(), make(), make()
    early.set_result("early")
    found: list[object] = []

    async def wait() -> None:
        found.append(await early)
        found.append(await late)

    with anyio.fail_after(TIMEOUT_S):
        async with anyio.create_task_group() as group:
            group.start_soon(wait)
            await anyio.wait_all_tasks_blocked()
            assert found == ["early"]
            assert early.done()
            assert not late.done()
            late.set_result("late")
    assert found == ["early", "late"]
    with anyio.move_on_after(0) as scope:
        await given_up
    assert scope.cancelled_caught


async def test_alarm_rings_at_the_most_recently_set_deadline() -> None:
    alarm = Alarm()
    alarm.set(3600)
    alarm.set(0.01)
    with anyio.fail_after(TIMEOUT_S):
        await alarm.wait()
    alarm.set(0.01)
    alarm.set(3600)
    with anyio.move_on_after(0.05) as scope:
        await alarm.wait()
    assert scope.cancelled_caught, "the replaced deadline must not fire"
    alarm.set(0.001)
    alarm.set(0.02)
    with anyio.fail_after(TIMEOUT_S):
        await alarm.wait()  # The postponed deadline must still fire.
    alarm.close()


async def test_alarm_rung_before_wait_wakes_exactly_once() -> None:
    alarm = Alarm()
    alarm.ring()
    alarm.ring()
    with anyio.fail_after(TIMEOUT_S):
        await alarm.wait()
    with anyio.move_on_after(0.01) as scope:
        await alarm.wait()
    assert scope.cancelled_caught
    with anyio.fail_after(TIMEOUT_S):
        async with anyio.create_task_group() as group:
            group.start_soon(alarm.wait)
            await anyio.wait_all_tasks_blocked()
            alarm.ring()
    alarm.close()


@pytest.mark.parametrize("anyio_backend", ["asyncio", ("asyncio", {"use_uvloop": True})])
async def test_reader_resumes_its_task_in_the_same_iteration_and_context(
    ends: tuple[socket.socket, socket.socket], anyio_backend: object
) -> None:
    near, far = ends
    order: list[str] = []
    name = ContextVar("name", default="another context")

    def read() -> bytes:
        asyncio.get_running_loop().call_soon(order.append, "next iteration")
        return near.recv(1)

    reader = SocketReader(near, read)
    name.set("task")
    far.send(b"a")
    await reader.next()
    order.append(name.get())
    reader.close()
    assert order == ["task"]
