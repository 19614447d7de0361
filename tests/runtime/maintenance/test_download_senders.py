"""Which servers a download asks for a backup, how often, and how long it waits for them."""

from collections import Counter
from types import SimpleNamespace

import pytest
from attrs import evolve
from msgspec.structs import replace
from support.configs import with_timing

from distinv import InventoryClient, Unavailable
from distinv._util.long_work.progress import reporting_to
from distinv.api.backend import backend_of
from distinv.inventory.database.snapshot import SnapshotBytes
from distinv.runtime.maintenance.download import download_backup
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture
async def client():
    """A client of three servers, which send a snapshot in small chunks, ten per second."""
    config = with_timing(quick(), snapshot_pace_us=100_000)
    config = evolve(config, limits=evolve(config.limits, snapshot_chunk_bytes=8_192))
    async with MemoryCluster(config=config) as shop, shop.client() as client:
        await client.put_item("MUG")
        yield client


class Download:
    def __init__(self, client, path):
        self._client, self._path = client, path
        self.senders, self.phases = [], {}

    async def run(self):
        with reporting_to(self._on_progress):
            return await download_backup(self._client, self._path, timeout=0.5)

    def _on_progress(self, phase, done, total):
        self.phases[phase] = done, total
        if phase.startswith("waiting for"):
            self.senders.append(phase.split()[2])


@pytest.fixture
def download(client, tmp_path):
    return Download(client, tmp_path / "backup")


def session_of(client):
    return backend_of(client).require_driver().session


async def test_slow_sender_is_kept_and_a_damaged_copy_is_not_resumed(download, monkeypatch):
    read = SnapshotBytes.read

    def damaged_at_first(snapshot, offset, size):
        data = read(snapshot, offset, size)
        return data if len(download.senders) > 1 else bytes(len(data))

    monkeypatch.setattr(SnapshotBytes, "read", damaged_at_first)
    assert (await download.run()).seq == 1
    assert len(download.senders) == len(set(download.senders)) == 2
    done, total = download.phases["downloading"]
    assert done == total > 5 * 8_192
    assert {"contacting the cluster", "checking the file"} <= download.phases.keys()


async def test_each_silent_server_is_asked_three_times(client, download, monkeypatch):
    monkeypatch.setattr(type(session_of(client).snapshots), "pull", lambda *_: None)
    with pytest.raises(Unavailable, match=r"(stopped answering.*){3}"):
        await download.run()
    assert list(Counter(download.senders).values()) == [3, 3, 3]


async def test_servers_that_are_behind_or_have_forked_are_not_asked(client, download, monkeypatch):
    replies = await client.status()
    (own,) = [each for each in replies if each.node == session_of(client).current_server]
    forked, behind = [each for each in replies if each is not own]

    async def status(*_, **__):
        return [
            replace(own, applied=0, forks=(SimpleNamespace(node=forked.node),)),
            replace(forked, applied=1_000),
            replace(behind, applied=0),
        ]

    monkeypatch.setattr(InventoryClient, "status", status)
    with pytest.raises(Unavailable, match=r"(has not caught up.*){2}") as raised:
        await download.run()
    assert forked.name not in str(raised.value)
    assert download.senders == []


@pytest.mark.parametrize(
    ("leader_us", "other_us", "is_copy", "late_polls", "sender"),
    [
        (200, 900, False, 0, "other"),
        (200, 30_000, False, 0, "leader"),
        (200, 0, False, 0, "leader"),
        (200, 200, True, 0, "leader"),
        (30_000, 200, True, 0, "other"),
        (30_000, 200, True, 4, "other"),
        (30_000, 200, True, 10_000, "leader"),
    ],
)
async def test_sender_is_near_and_up_to_date(
    client, download, monkeypatch, leader_us, other_us, is_copy, late_polls, sender
):
    replies = sorted(await client.status(), key=lambda reply: reply.role != "leader")
    leader, other = replies[:2]
    if is_copy:
        listed = tuple(replace(info, abstains=info.node == other.node) for info in other.servers)
        other = replace(other, role="learner", servers=listed)
    applied = iter([0] * late_polls)

    async def status(*_, **__):
        return [replace(leader, applied=1_000), replace(other, applied=next(applied, 1_000))]

    def round_trip_to(_, node):
        return leader_us if node == leader.node else other_us

    monkeypatch.setattr(InventoryClient, "status", status)
    monkeypatch.setattr(type(session_of(client).snapshots.endpoint), "round_trip_to", round_trip_to)
    await download.run()
    assert download.senders == [{"leader": leader, "other": other}[sender].name]
