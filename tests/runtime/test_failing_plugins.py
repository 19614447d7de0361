"""A failing plugin only causes delays. The server keeps running and logs a traceback."""

import logging
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import pytest
from support.file_cluster import FileCluster, followers_of, leader_of, running
from support.polling import eventually

from distinv import Cluster
from distinv.discovery.api import Discovery, DiscoveryContext
from distinv.entry import NodeId
from distinv.multicast.api import Acknowledged, Multicast, MulticastContext
from distinv.multicast.fanout import fanout
from distinv.multicast.group import group

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


class Failing:
    """Wraps a plugin, and makes its methods fail on demand."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner
        self.fails: dict[str, int] = {}
        """Number of calls that still succeed, by method name."""

    def __getattr__(self, method: str) -> Any:
        answer = getattr(self._inner, method)

        def call(*arguments: Any) -> Any:
            if method in self.fails:
                self.fails[method] -= 1
                if self.fails[method] < 0:
                    raise ZeroDivisionError(f"in {method}")
            return answer(*arguments)

        return call if callable(answer) else answer


class Keeping(Failing):
    """A `Failing` wrapper for a strategy that receives acknowledgements."""

    def on_acknowledged(self, peer: NodeId, count: int, now: int) -> Any:
        return self.__getattr__("on_acknowledged")(peer, count, now)


class Strategies:
    """A multicast factory that keeps the strategies it creates."""

    def __init__(self, factory: Callable[[MulticastContext], Multicast]) -> None:
        self._factory = factory
        self.made: dict[NodeId, Failing] = {}

    def __call__(self, context: MulticastContext) -> Any:
        inner = self._factory(context)
        kind = Keeping if isinstance(inner, Acknowledged) else Failing
        made = self.made[context.self_id] = kind(inner)
        return made


@pytest.fixture(params=[fanout, group])
def strategies(request: pytest.FixtureRequest) -> Strategies:
    return Strategies(request.param)


def errors_of(caplog: pytest.LogCaptureFixture, text: str) -> list[logging.LogRecord]:
    return [record for record in caplog.records if text in record.getMessage()]


def check_same(servers: Sequence[Cluster]) -> bool:
    return len({server.status().seq for server in servers}) == 1


@pytest.mark.slow
@pytest.mark.parametrize("method", ["on_send", "on_message"])
async def test_failing_multicast_loses_no_commands(
    method: str, strategies: Strategies, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """`on_send` fails on the leader, and `on_message` on a follower."""
    shop = FileCluster(tmp_path, multicast=strategies)
    async with running(*map(shop.server, range(3))) as servers, shop.client() as inventory:
        leader = leader_of(servers)
        await inventory.put_item("a")
        failing = leader if method == "on_send" else next(followers_of(servers))
        strategies.made[failing.node_id].fails[method] = 2
        for _ in range(40):
            await inventory.receive({"a": 1})
        assert (await inventory.level("a")).on_hand == 40
        await eventually(lambda: check_same(servers))
        assert leader.is_leader
    (record,) = errors_of(caplog, "has been disabled")
    assert record.exc_info is not None, "the log message must have a traceback"


class Lost:
    """A discovery plugin that fails on every second `targets` call and on close."""

    def __init__(self, inner: Discovery) -> None:
        self._inner = inner
        self.calls = 0

    def targets(self) -> Iterable[Any]:
        self.calls += 1
        if self.calls % 2 == 0:
            raise OSError("the registry does not answer")
        return self._inner.targets()

    async def listen(self, deliver: Any) -> None:
        await self._inner.listen(deliver)

    async def aclose(self) -> None:
        await self._inner.aclose()
        raise OSError("closed by peer")


@pytest.mark.slow
async def test_servers_keep_running_if_discovery_fails(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    made: list[Lost] = []
    shop = FileCluster(tmp_path)

    async def open_lost(context: DiscoveryContext) -> Lost:
        made.append(Lost(await shop.network.open_discovery(context)))
        return made[-1]

    servers = [shop.server(number, discovery=open_lost) for number in range(3)]
    async with running(*servers), shop.client() as inventory:
        await eventually(lambda: all(each.calls > 2 for each in made))
        await inventory.put_item("a")
    failures = errors_of(caplog, "the discovery plugin failed in targets()")
    assert len(failures) == 3
    assert all(record.exc_info for record in failures)
