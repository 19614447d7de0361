"""`distinv._util.eventloop`: the same on every loop, whichever way it takes."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import anyio
import pytest

from distinv._util.eventloop import Alarm, SocketReader, future_maker

pytestmark = pytest.mark.anyio

PATIENCE_S = 10


@pytest.fixture
def ends() -> Iterator[tuple[socket.socket, socket.socket]]:
    near, far = socket.socketpair()
    near.setblocking(False)
    with near, far:
        yield near, far


async def test_what_came_while_nobody_waited_is_there(
    ends: tuple[socket.socket, socket.socket],
) -> None:
    near, far = ends
    reader = SocketReader(near, lambda: near.recv(1))
    with anyio.fail_after(PATIENCE_S):
        for letter in (b"a", b"b", b"c"):
            far.send(letter)
            assert await reader.next() == letter
            await anyio.wait_all_tasks_blocked()  # the loop goes round without a reader
        far.send(b"d")
        await anyio.wait_all_tasks_blocked()
        assert await reader.next() == b"d"
    reader.close()


async def test_a_failure_to_read_is_the_readers(ends: tuple[socket.socket, socket.socket]) -> None:
    near, far = ends

    def read() -> bytes:
        raise ValueError("cannot read")

    reader = SocketReader(near, read)
    far.send(b"a")
    with anyio.fail_after(PATIENCE_S), pytest.raises(ValueError, match="cannot read"):
        await reader.next()
    reader.close()


async def test_who_waits_is_told_of_the_end(ends: tuple[socket.socket, socket.socket]) -> None:
    near, _ = ends
    reader = SocketReader(near, lambda: near.recv(1))

    async def wait() -> None:
        with pytest.raises(anyio.ClosedResourceError):
            await reader.next()

    with anyio.fail_after(PATIENCE_S):
        async with anyio.create_task_group() as group:
            group.start_soon(wait)
            await anyio.wait_all_tasks_blocked()
            reader.close()
    with pytest.raises(anyio.ClosedResourceError):
        await reader.next()


async def test_a_closed_reader_leaves_the_sockets_number_to_others() -> None:
    """Else the next socket of that number would be taken for one that is watched already."""
    for _ in range(3):
        near, far = socket.socketpair()
        near.setblocking(False)
        with near, far:
            reader = SocketReader(near, lambda near=near: near.recv(1))  # type: ignore[misc]
            far.send(b"x")
            with anyio.fail_after(PATIENCE_S):
                assert await reader.next() == b"x"
            reader.close()


async def test_a_future_brings_a_value_to_who_waits() -> None:
    make = future_maker()
    early, late, given_up = make(), make(), make()
    early.set_result("early")
    found: list[object] = []

    async def wait() -> None:
        found.append(await early)
        found.append(await late)

    with anyio.fail_after(PATIENCE_S):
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


async def test_an_alarm_rings_at_the_time_that_was_set_last() -> None:
    alarm = Alarm()
    alarm.set(3600)
    alarm.set(0.01)
    with anyio.fail_after(PATIENCE_S):
        await alarm.wait()
    alarm.set(0.01)
    alarm.set(3600)
    with anyio.move_on_after(0.05) as scope:
        await alarm.wait()
    assert scope.cancelled_caught, "an earlier time was set, and is not meant any more"
    alarm.set(0.001)
    alarm.set(0.02)
    with anyio.fail_after(PATIENCE_S):
        await alarm.wait()  # put off, and not forgotten
    alarm.close()


async def test_an_alarm_that_rang_before_the_wait_is_heard_once() -> None:
    alarm = Alarm()
    alarm.ring()
    alarm.ring()
    with anyio.fail_after(PATIENCE_S):
        await alarm.wait()
    with anyio.move_on_after(0.01) as scope:
        await alarm.wait()
    assert scope.cancelled_caught
    with anyio.fail_after(PATIENCE_S):
        async with anyio.create_task_group() as group:
            group.start_soon(alarm.wait)
            await anyio.wait_all_tasks_blocked()
            alarm.ring()
    alarm.close()
