"""The nemesis waits for restarted servers while it keeps killing leaders."""

from itertools import cycle
from types import SimpleNamespace

import pytest

from distinv.testing.processes import ServerFailed
from distinv.testing.torture.faults import nemesis

pytestmark = pytest.mark.anyio


async def wait_while_starting(monkeypatch, *states):
    """Wait for servers a and b. Each state names those that are not ready at one poll."""
    servers = [SimpleNamespace(name=name, is_ready=False) for name in "ab"]
    remaining = cycle(states)
    polls = []
    scope = nemesis.anyio.CancelScope()

    async def next_state(seconds):
        polls.append(next(remaining))
        for server in servers:
            server.is_ready = server.name not in polls[-1]
        if len(polls) == 10:
            scope.cancel()
        await checkpoint()

    checkpoint = nemesis.anyio.lowlevel.checkpoint
    clock = SimpleNamespace(sleep=next_state, move_on_after=lambda seconds: scope)
    monkeypatch.setattr(nemesis, "anyio", clock)
    await nemesis.Nemesis._wait_ready(SimpleNamespace(_held=set()), *servers)
    return polls


async def test_servers_need_not_be_ready_at_the_same_moment(monkeypatch):
    assert await wait_while_starting(monkeypatch, "a", "b") == ["a", "b"]


async def test_server_that_is_never_ready_fails_the_campaign(monkeypatch):
    with pytest.raises(ServerFailed, match=r"s: b$"):
        await wait_while_starting(monkeypatch, "b", "ab")
