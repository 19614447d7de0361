"""The reactions of a running follower to right and wrong reports of its transport."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import anyio
import pytest
from support.polling import eventually

from distinv.config import Config
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import CutNetwork, MemoryServer

pytestmark = pytest.mark.anyio


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> object:
    return jumping_clock(request.param)


class Lan(CutNetwork):
    """Wraps the servers' transports, and decides what they report."""

    def __init__(self) -> None:
        super().__init__()
        self.rejects_probes = False
        self.has_lifelines = True
        self.silent = None
        self.watches = []
        """The address and the event of each call of `wait_for_end` that is under way."""

    async def open_transport(self, context):
        return Watching(self, await super().open_transport(context))

    def report_end(self) -> None:
        for _, ended in self.watches:
            ended.set()

    async def silence(self, server: MemoryServer, seconds: float) -> None:
        self.silent = server.address
        await anyio.sleep(seconds)
        self.silent = None
        await anyio.sleep(1)


class Watching:
    def __init__(self, lan: Lan, inner) -> None:
        self._lan = lan
        self._inner = inner
        self.address = inner.address
        self.payload_bytes = inner.payload_bytes
        self.receive = inner.receive
        self.aclose = inner.aclose

    @property
    def has_lifeline(self):
        return self._lan.has_lifelines

    def send(self, datagrams) -> None:
        if self.address != self._lan.silent:
            self._inner.send(datagrams)

    async def probe(self, address) -> bool:
        return await self._inner.probe(address) or self._lan.rejects_probes

    async def wait_for_end(self, address) -> None:
        watch = address, anyio.Event()
        self._lan.watches.append(watch)
        try:
            await watch[1].wait()
        finally:
            self._lan.watches.remove(watch)


@asynccontextmanager
async def settled(count: int = 3, **states) -> AsyncIterator[tuple[Lan, list[MemoryServer]]]:
    lan = Lan()
    vars(lan).update(states)
    async with MemoryCluster(count, network=lan, config=Config()) as cluster:
        await anyio.sleep(5)
        yield lan, list(cluster.servers)


def leader_of(servers: list[MemoryServer]) -> MemoryServer:
    (leader,) = (server for server in servers if server.is_leader)
    return leader


def alarms(caplog: pytest.LogCaptureFixture) -> int:
    return sum("its process is gone" in record.message for record in caplog.records)


async def test_voters_watch_only_the_current_leader() -> None:
    async with settled(count=4) as (lan, servers):
        old = leader_of(servers)
        assert [address for address, _ in lan.watches] == [old.address] * 2
        await lan.silence(old, 0.8)
        assert [address for address, _ in lan.watches] == [leader_of(servers).address] * 2


async def test_report_of_the_end_ends_the_wait(caplog) -> None:
    async with settled() as (lan, servers):
        old = leader_of(servers)
        followers = [server for server in servers if server is not old]
        lan.silent = old.address
        lan.report_end()
        await eventually(lambda: any(each.is_leader for each in followers), within_s=0.05)
        assert alarms(caplog) == 2
        lan.silent = None


async def test_follower_watches_again_after_wrong_reports(caplog) -> None:
    async with settled() as (lan, servers):
        leader = leader_of(servers)
        for _ in range(6):
            lan.watches[0][1].set()
            await anyio.sleep(1)
            assert len(lan.watches) == 2
        assert leader_of(servers) is leader
        assert alarms(caplog) == 2  # Each follower is wrong only once.


async def test_leader_behind_nat_keeps_its_role_through_its_first_pause(caplog) -> None:
    async with settled(rejects_probes=True) as (lan, servers):
        leader = leader_of(servers)
        await lan.silence(leader, 0.2)
        assert (leader_of(servers), alarms(caplog)) == (leader, 0)
        lan.silent = leader.address
        lan.report_end()  # A lifeline is believed, whatever the probes have said.
        await eventually(lambda: alarms(caplog) == 2, within_s=0.05)
        lan.silent = None


@pytest.mark.parametrize(("has_lifelines", "lacking"), [(True, 0), (None, 0), (False, 2)])
async def test_voting_followers_report_a_missing_lifeline(has_lifelines, lacking) -> None:
    async with settled(count=4, has_lifelines=has_lifelines) as (_, servers):
        assert sum(server.cluster.status().lacks_lifeline for server in servers) == lacking
