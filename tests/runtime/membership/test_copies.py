"""A cluster remembers its servers with `never_vote`, and reports how far they are behind."""

import shutil

import anyio
import pytest
from attrs import evolve
from prometheus_client import CollectorRegistry
from support.file_cluster import FileCluster, leader_of, running
from support.polling import eventually
from support.virtual_time import run_without_threads

from distinv import InvalidRequest
from distinv.cli.cluster.status import show
from distinv.cli.doctor.diagnosis import diagnose
from distinv.core.follower import Follower
from distinv.runtime.data_dir.copies_file import COPIES_FILE, read_copies
from distinv.runtime.maintenance.recovery import recover
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing.cluster import CutNetwork, quick

pytestmark = pytest.mark.anyio

SETTLE_S = 3
"""Virtual time within which every server has the leader's records."""
BRANCH = ("127.0.0.9", 5009)


@pytest.fixture
def anyio_backend(virtual_time, monkeypatch):
    run_without_threads(monkeypatch)
    return virtual_time


def branch(cluster, number=9, **settings):
    defaults = {"never_vote": True, "server_name": "branch", "bind": f"127.0.0.{number}:5009"}
    return cluster.server(number, **(defaults | settings))


def office(cluster, numbers=(0, 1, 2)):
    return running(*map(cluster.server, numbers))


async def copies(cluster):
    await anyio.sleep(SETTLE_S)
    async with cluster.client() as client:
        return (await client.cluster()).copies


def reply_of(server):
    return server._engine.control.status()


@pytest.fixture
async def cluster(tmp_path):
    """Three voters and a copy, all stopped."""
    network = CutNetwork()
    cluster = FileCluster(
        tmp_path, transport=network.open_transport, discovery=network.open_discovery
    )
    cluster.network = network
    async with office(cluster), running(branch(cluster)):
        await eventually(lambda: read_copies(tmp_path / "node-9").records)
    return cluster


@pytest.mark.slow
async def test_lost_copy_is_reported_but_fails_no_check(cluster, capsys):
    async with office(cluster) as servers, cluster.client() as client:
        await client.put_item("MUG")
        await client.transfer_leadership()
        (copy,) = await copies(cluster)
        assert copy.lag > 0
        assert copy.age_us >= SETTLE_S * 1e6
        status = await client.cluster()
        assert len(status.servers) == 3  # A key rotation waits for all of these.
        show(status)
        assert "the copy branch is unreachable" in capsys.readouterr().out
        findings = diagnose("shop", [reply_of(server) for server in servers])
        assert any("warning: the copy branch" in finding.text for finding in findings)
        assert all(finding.good for finding in findings)


@pytest.mark.slow
async def test_copy_of_an_idle_shop_ages_only_while_it_is_cut_off(cluster):
    async with office(cluster) as servers, running(branch(cluster)):
        leader = leader_of(servers)
        last_index = reply_of(leader).last_index
        await anyio.sleep(SETTLE_S)
        assert reply_of(leader).copies[0].age_us < 1.5e6
        cluster.network.cut(BRANCH)
        await anyio.sleep(SETTLE_S)
        (copy,) = reply_of(leader).copies
        assert copy.lag == 0
        assert copy.age_us > 2e6
        assert reply_of(leader).last_index == last_index
        assert not leader._engine.node.has_client_data


@pytest.mark.parametrize("method", ["remove_server", "decommission_server"])
@pytest.mark.parametrize("is_cut_off", [False, True])
@pytest.mark.slow
async def test_removal_of_a_copy_outlasts_a_voter_that_missed_it(cluster, method, is_cut_off):
    async with office(cluster, (0, 1)), running(branch(cluster)), cluster.client() as client:
        await anyio.sleep(SETTLE_S)
        if is_cut_off:
            cluster.network.cut(BRANCH)
            await anyio.sleep(SETTLE_S)
        await getattr(client, method)("branch")
        cluster.network.heal()
        assert not await copies(cluster)
    async with office(cluster, (1, 2)), cluster.client() as client:
        await client.transfer_leadership("node-2")
        assert not await copies(cluster)
        async with running(branch(cluster)):
            assert await copies(cluster)


@pytest.mark.slow
async def test_copy_that_leaves_is_forgotten(cluster):
    async with office(cluster), running(branch(cluster)) as (copy,):
        await copy.leave()
        assert not await copies(cluster)


@pytest.mark.parametrize(
    ("is_emptied", "settings", "connected"),
    [
        (True, {}, [True]),
        (False, {"never_vote": False}, [True]),
        (False, {"server_name": "renamed"}, [True]),
        (True, {"never_vote": False}, [False]),
    ],
)
@pytest.mark.slow
async def test_copy_returns(cluster, tmp_path, is_emptied, settings, connected):
    if is_emptied:
        shutil.rmtree(tmp_path / "node-9")
    async with office(cluster), running(branch(cluster, **settings)):
        assert [copy.connected for copy in await copies(cluster)] == connected


@pytest.mark.slow
async def test_namesake_on_another_host_does_not_hide_a_lost_copy(cluster):
    async with office(cluster), running(branch(cluster, 8)), cluster.client() as client:
        (lost,) = [copy for copy in await copies(cluster) if not copy.connected]
        with pytest.raises(InvalidRequest, match="2 servers"):
            await client.remove_server("branch")
        await client.remove_server(lost.node)
        assert [copy.connected for copy in await copies(cluster)] == [True]


@pytest.mark.slow
async def test_promoted_copy_is_watched_again_once_it_loses_its_vote(cluster):
    async with office(cluster, range(4)), running(branch(cluster)), cluster.client() as client:
        await client.promote_server("branch")
        assert not await copies(cluster)
        await client.remove_server("branch")
        assert await copies(cluster)


@pytest.mark.slow
async def test_one_intact_copies_file_is_enough(cluster, tmp_path):
    (tmp_path / "node-0" / COPIES_FILE).unlink()
    (tmp_path / "node-1" / COPIES_FILE).write_bytes(b"\xff")
    async with office(cluster) as servers:
        await eventually(lambda: all(reply_of(server).copies for server in servers))


@pytest.mark.parametrize("survivor", [0, 9])
@pytest.mark.slow
async def test_recovered_cluster_watches_no_earlier_copy(cluster, tmp_path, survivor):
    directory = tmp_path / f"node-{survivor}"
    recover(directory)
    shutil.copy(tmp_path / "node-1" / COPIES_FILE, directory)
    async with running(cluster.server(survivor, never_vote=survivor == 9)):
        assert not await copies(cluster)


@pytest.mark.slow
async def test_lost_copy_delays_no_compaction_and_outlasts_a_snapshot(cluster):
    limits = evolve(quick().limits, log_keep_entries=5)
    config = evolve(quick(), limits=limits)
    servers = [cluster.server(number, config=config) for number in range(3)]
    async with running(*servers), cluster.client() as client:
        for number in range(40):
            await client.put_item(f"MUG-{number}")
        await eventually(lambda: all(each._engine.node.log.base.index > 20 for each in servers))
        async with running(cluster.server(3, config=config)) as (newcomer,):
            await eventually(lambda: reply_of(newcomer).copies)


@pytest.mark.slow
async def test_copy_age_gauge_ends_with_the_removal(cluster):
    registry = CollectorRegistry()
    measured = cluster.server(0, plugins=[ServerMetrics(registry)])
    async with running(measured, cluster.server(1)), cluster.client() as client:
        (copy,) = await copies(cluster)
        labels = {"copy": "branch", "id": f"{copy.node:016x}"}
        assert registry.get_sample_value("distinv_copy_age_seconds", labels) > 1
        await client.remove_server("branch")
        await anyio.sleep(SETTLE_S)
        assert registry.get_sample_value("distinv_copy_age_seconds", labels) is None


@pytest.mark.slow
async def test_copy_that_responds_but_stores_nothing_ages(cluster, monkeypatch):
    acknowledged = Follower._acknowledged

    def unless_copy(follower):
        return 1 if follower._node.abstains else acknowledged(follower)

    async with office(cluster), running(branch(cluster)), cluster.client() as client:
        monkeypatch.setattr(Follower, "_acknowledged", unless_copy)
        await client.put_item("MUG")
        (copy,) = await copies(cluster)
        assert copy.connected
        assert copy.lag > 0
        assert copy.age_us > 2e6


async def test_restarted_cluster_knows_that_its_copy_lacks_entries(cluster):
    async with office(cluster) as servers:
        (copy,) = reply_of(leader_of(servers)).copies
        assert copy.lag > 0


async def test_removal_of_a_copy_waits_until_a_majority_has_saved_it(cluster, tmp_path):
    async with office(cluster, (0, 1)) as servers:
        watch = leader_of(servers)._engine.copies
        (copy,) = watch.report()
        await eventually(lambda: watch.remove(copy.node, stops=False))
        for name in ("node-0", "node-1"):
            assert not read_copies(tmp_path / name).records[0].is_watched


@pytest.mark.slow
async def test_lost_copy_does_not_keep_its_namesake_from_leading(cluster):
    successor = branch(cluster, 8)
    async with office(cluster, range(4)), running(successor), cluster.client() as client:
        assert len(await copies(cluster)) == 2
        await client.promote_server("branch")
        await client.transfer_leadership("branch")


@pytest.mark.slow
async def test_long_lost_copy_holds_up_no_upgrade(cluster, monkeypatch):
    monkeypatch.setattr("support.file_cluster.DEADLINE_S", 120)
    async with office(cluster) as servers, cluster.client() as client:
        async with running(branch(cluster)):
            await anyio.sleep(SETTLE_S)
        await anyio.sleep(quick().timing.link_idle_us / 1e6)
        await client.transfer_leadership()
        await client.put_item("MUG")
        await anyio.sleep(quick().timing.quorum_us / 1e6)
        leader = leader_of(servers)
        assert reply_of(leader).copies
        assert not leader._engine.node.holdouts()
