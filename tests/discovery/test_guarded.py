"""Tests that a failing discovery plugin can do no harm beyond finding no new peers."""

from collections.abc import Callable, Sequence
from typing import Any

import anyio
import pytest
from attrs import evolve

from distinv.config import Config, Network, Timing
from distinv.discovery.guarded import GuardedDiscovery
from distinv.transport.api import Datagram

pytestmark = pytest.mark.anyio

ONE, TWO = ("10.0.0.1", 4747), ("10.0.0.2", 4747)
AT_ONCE = Config(network=Network(discovery_refresh_us=0))


class Script:
    """A scripted discovery. Exceptions in the script are raised instead of returned."""

    def __init__(self, *targets: Any) -> None:
        self.answers = list(targets)
        self.listened = 0

    def targets(self) -> Any:
        return _give(self.answers.pop(0))

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        self.listened += 1
        if self.listened < 3:
            raise OSError("the registry hangs up")
        deliver((b"hello", ONE))

    async def aclose(self) -> None:
        raise OSError("closed by peer")


class Register(Script):
    """A discovery that needs `refresh` to find its targets."""

    def __init__(self) -> None:
        super().__init__()
        self.found: Sequence[tuple[str, int]] = ()
        self.asked = 0

    def targets(self) -> Any:
        return self.found

    async def refresh(self) -> None:
        self.asked += 1
        if self.asked == 1:
            raise TimeoutError("no answer")
        self.found = [TWO]


def _give(answer: Any) -> Any:
    if isinstance(answer, Exception):
        raise answer
    return answer


def guarded(
    discovery: Any, config: Config = AT_ONCE
) -> tuple[GuardedDiscovery, list[tuple[str, Exception]]]:
    logged: list[tuple[str, Exception]] = []
    return GuardedDiscovery(discovery, config, lambda *line: logged.append(line)), logged


async def test_failing_targets_call_keeps_last_known_targets() -> None:
    problem = KeyError("eth0")
    found, logged = guarded(Script([ONE], problem, problem, [ONE, TWO]))
    assert [found.targets() for _ in range(4)] == [(ONE,), (ONE,), (ONE,), (ONE, TWO)]
    assert logged == [
        ("the discovery plugin failed in targets(): using the last known addresses", problem)
    ]


@pytest.mark.parametrize("answer", [None, 7, ["10.0.0.1"], [("10.0.0.1", "4747")], [(b"x", 1)]])
async def test_malformed_targets_are_ignored(answer: Any) -> None:
    """For example, a port given as a string would crash the server when it sends a beacon."""
    found, logged = guarded(Script([ONE], answer))
    assert [found.targets(), found.targets()] == [(ONE,), (ONE,)]
    assert len(logged) == 1


async def test_failure_is_logged_again_after_the_interval() -> None:
    config = evolve(AT_ONCE, timing=Timing(alarm_us=0))
    found, logged = guarded(Script(KeyError("a"), KeyError("b")), config)
    assert [found.targets(), found.targets()] == [(), ()]
    assert len(logged) == 2


async def test_failed_listen_is_retried() -> None:
    script = Script()
    found, logged = guarded(script)
    heard: list[Datagram] = []
    with anyio.fail_after(10):
        await found.listen(heard.append)
        await found.aclose()
    assert heard == [(b"hello", ONE)]
    assert [type(error) for _, error in logged] == [OSError, OSError]  # one listen, one aclose


async def test_refresh_runs_only_after_targets_are_requested() -> None:
    register = Register()
    found, logged = guarded(register)
    async with anyio.create_task_group() as group:
        group.start_soon(found.listen, lambda datagram: None)
        await anyio.wait_all_tasks_blocked()
        assert register.asked == 0, "the targets have not been requested yet"
        with anyio.fail_after(10):
            while not found.targets():
                await anyio.sleep(0)
        group.cancel_scope.cancel()
    assert found.targets() == (TWO,)
    assert any("refresh" in line for line, _ in logged)
