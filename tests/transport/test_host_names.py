"""Tests of host name resolution, which runs in daemon threads off the event loop."""

import socket
import threading
from collections.abc import Iterator
from threading import Event

import anyio
import pytest

from distinv.transport.resolve import NameNotFound, resolve, resolve_all

pytestmark = pytest.mark.anyio


@pytest.fixture
def name_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Event]:
    """Fake DNS that resolves `s1`, fails for `s2`, and blocks on `slow` until the event is set."""
    awake = Event()

    def look_up(name: str, *_: object) -> list[tuple[object, ...]]:
        if name == "slow":
            awake.wait(10)
        if name == "s2":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(0, 0, 0, "", ("10.0.0.1", 0)), (0, 0, 0, "", ("10.0.0.1", 0))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    earlier = set(threading.enumerate())
    yield awake
    awake.set()
    for lookup in set(threading.enumerate()) - earlier:
        if lookup.name.startswith("resolve "):
            lookup.join(10)  # A thread that starts late must not reach the real DNS.


async def test_resolve_returns_deduplicated_addresses(name_server: Event) -> None:
    assert await resolve("s1", 4747) == (("10.0.0.1", 4747),)
    with pytest.raises(NameNotFound, match="cannot find an address of 's2'"):
        await resolve("s2", 4747)


async def test_resolve_all_reports_unresolved_names(name_server: Event) -> None:
    answers = await resolve_all((("s1", 2), ("s2", 3), ("10.0.0.9", 4)))
    assert answers["s1", 2] == (("10.0.0.1", 2),)
    assert isinstance(answers["s2", 3], NameNotFound)
    assert answers["10.0.0.9", 4] == (("10.0.0.9", 4),)


async def test_resolve_all_omits_names_that_time_out(
    name_server: Event,
) -> None:
    number = ("10.0.0.9", 4747)
    answers = await resolve_all((("slow", 1), number), 0.0, need_one=True)
    assert answers == {number: (number,)}, "a numeric address needs no lookup"


async def test_resolve_all_can_wait_past_the_timeout_for_a_first_address(
    name_server: Event,
) -> None:
    async with anyio.create_task_group() as group:
        found: list[object] = []

        async def wait() -> None:
            found.append(await resolve_all((("slow", 1),), 0.0, need_one=True))

        group.start_soon(wait)
        await anyio.wait_all_tasks_blocked()
        assert not found
        name_server.set()
    assert found == [{("slow", 1): (("10.0.0.1", 1),)}]
