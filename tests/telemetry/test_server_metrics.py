"""Observer events, and the metrics and health checks derived from them."""

import re
import shutil
import socket
import subprocess
from collections import Counter, defaultdict
from contextlib import ExitStack, suppress
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.request import urlopen

import anyio
import pytest
from attrs import evolve
from support.polling import eventually

from distinv import ConfigError, InsufficientStock, hookimpl
from distinv.runtime.observers import (
    CommandAnswered,
    LeaderChanged,
    LeaderElected,
    Progress,
    Started,
    Stopped,
    Tick,
)
from distinv.telemetry import metrics as module
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing.cluster import MemoryCluster, quick
from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.anyio


class Recorder:
    def __init__(self):
        self.events = defaultdict(list)

    @hookimpl
    def distinv_observers(self):
        return {
            "recorder": lambda of: SimpleNamespace(on_events=self.events[of.server_name].extend)
        }

    def of(self, server, kind):
        return [event for event in self.events[server.name] if type(event) is kind]


def get(url):
    try:
        with urlopen(url) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as error:
        with error:
            return error.status, error.read().decode()


async def trade(client):
    await client.put_item("MUG")
    await client.receive({"MUG": 1})
    for _ in range(2):
        await client.ship({"MUG": 1}, idempotency_key="order-1")
    with suppress(InsufficientStock):
        await client.ship({"MUG": 1})


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_observers_see_each_command_and_election_once():
    recorder = Recorder()
    async with MemoryCluster(plugins=[recorder]) as shop, shop.client() as client:
        await trade(client)
        first = await shop.leader()
        await shop.crash(first)
        await client.adjust("MUG", 1)
        second = await shop.leader()
        node = second.cluster.node_id
        await shop.start(first)  # The restarted server applies its log again.
        await shop.converged()
    commands = [each for server in shop.servers for each in recorder.of(server, CommandAnswered)]
    assert sorted((each.seq, each.kind, each.outcome) for each in commands) == [
        (1, "put_item", "accepted"),
        (2, "receive", "accepted"),
        (3, "ship", "accepted"),
        (3, "ship", "replayed"),
        (4, "ship", "insufficient_stock"),
        (5, "adjust", "accepted"),
    ]
    elected = recorder.of(second, LeaderElected)
    assert len(set(elected)) == len(elected)
    assert {first.name, second.name} <= {each.name for each in elected}
    changes = recorder.of(second, LeaderChanged)
    assert all(one != other for one, other in zip(changes, changes[1:]))  # noqa: RUF007
    assert recorder.of(second, Started) == [Started(node, second.address)]
    assert recorder.events[second.name][-1] == Stopped(None)


@pytest.mark.slow
async def test_idle_server_ticks_and_reports_a_lost_quorum(monkeypatch):
    monkeypatch.setattr("distinv.runtime.driver._TICK_S", 0.05)
    recorder = Recorder()
    async with MemoryCluster(plugins=[recorder]) as shop:
        leader = await shop.leader()
        before = len(recorder.of(leader, Tick))
        with anyio.fail_after(30):
            await eventually(lambda: len(recorder.of(leader, Tick)) != before)
            assert len(recorder.of(leader, Tick)[-1].servers) == 3
            shop.cut(leader)
            await eventually(lambda: not recorder.of(leader, Tick)[-1].has_leader)


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_metrics_count_commands_syncs_and_elections():
    metrics = ServerMetrics()
    value = metrics.registry.get_sample_value
    assert (metrics.why_not_healthy(), metrics.why_not_ready()) == ("", "the server is starting")
    async with MemoryCluster(1, plugins=[metrics]) as shop, shop.client() as client:
        await trade(client)
        for outcome in ("accepted", "replayed", "insufficient_stock"):
            assert value("distinv_commands_total", {"kind": "ship", "outcome": outcome}) == 1
        assert value("distinv_command_duration_seconds_count", {"kind": "ship"}) == 3
        assert value("distinv_disk_sync_duration_seconds_count") >= 5
        assert value("distinv_role", {"role": "leader"}) == value("distinv_ready") == 1
        assert value("distinv_elections_total") == 1
    assert metrics.why_not_healthy() == "the server has stopped"
    assert value("distinv_has_leader") is None


@pytest.mark.slow
async def test_gauge_counts_the_short_levels(monkeypatch):
    monkeypatch.setattr("distinv.runtime.driver._TICK_S", 0.01)
    metrics = ServerMetrics()
    value = metrics.registry.get_sample_value
    async with MemoryCluster(1, plugins=[metrics]) as shop, shop.client() as client:
        await client.put_item("MUG")
        with anyio.fail_after(30):
            await client.ship({"MUG": 3}, happened=True)
            await eventually(lambda: value("distinv_short_levels") == 1)
            await client.receive({"MUG": 3})
            await eventually(lambda: value("distinv_short_levels") == 0)


async def test_monitored_server_tests_commits_while_idle(monkeypatch):
    monkeypatch.setattr("distinv.runtime.driver._TICK_S", 0.01)
    recorder = Recorder()
    config = evolve(quick(), timing=evolve(quick().timing, commit_check_us=20_000))
    async with MemoryCluster(1, plugins=[recorder], config=config) as shop:
        (server,) = shop.servers
        with anyio.fail_after(30):
            await eventually(lambda: recorder.of(server, Progress)[-1].applied >= 5)
        assert recorder.of(server, Progress)[-1].seq == 0


@pytest.mark.slow
def test_metrics_report_a_damaged_store_and_its_repairs():
    metrics = ServerMetrics()
    tick = Tick("follower", 1, True, Progress(9, 9, 9), 0, (), 0, {}, Counter())
    metrics.on_events([evolve(tick, store_problem="has a damaged store", repairs=2)])
    with metrics.serving("127.0.0.1", 0) as (host, port):
        lines = get(f"http://{host}:{port}/metrics")[1].splitlines()
    assert {"distinv_store_damaged 1.0", "distinv_store_repairs 2.0"} <= set(lines)


@pytest.mark.slow
def test_healthz_and_readyz_report_the_server_state(monkeypatch):
    metrics = ServerMetrics()
    well = Tick("follower", 1, True, Progress(9, 9, 9), 0, (), 0, {}, {})
    with metrics.serving("127.0.0.1", 0) as (host, port):
        root = f"http://{host}:{port}"
        for tick, ready in (
            (evolve(well, has_leader=False), (503, "the server has no leader\n")),
            (evolve(well, lag=5_000), (503, "the server is 5000 log entries behind\n")),
            (evolve(well, stalled_us=7_000_000), (503, "the server has waited 7 s for a commit\n")),
            (evolve(well, withdrawn=True), (503, "the server is repairing its store\n")),
            (evolve(well, membership_problem="no vote"), (503, "no vote\n")),
            (well, (200, "ok\n")),
        ):
            metrics.on_events([tick])
            assert (get(f"{root}/readyz"), get(f"{root}/healthz")[0]) == (ready, 200)
        monkeypatch.setattr(module, "HANGS_AFTER_S", -1)
        assert get(f"{root}/healthz") == (503, "the server's event loop is not responding\n")
        monkeypatch.setattr(module, "_COUNTERS", {})
        assert metrics.registry.get_sample_value("distinv_healthy") == 0
        assert get(f"{root}/")[0] == 404
        with (
            pytest.raises(ConfigError, match="choose another address"),
            metrics.serving(host, port),
        ):
            pass


@pytest.mark.slow
def test_metrics_connection_over_the_limit_is_closed(monkeypatch):
    monkeypatch.setattr(module._Handler, "timeout", None)
    with ServerMetrics().serving("127.0.0.1", 0) as address, ExitStack() as stack:
        for _ in range(module.CONNECTIONS_MAX + 1):
            last = stack.enter_context(socket.create_connection(address, timeout=30))
        assert last.recv(1) == b""


@pytest.mark.slow
async def test_metrics_of_a_real_server_pass_promtool(anyio_backend, quick_program):
    arguments = ("--metrics", "127.0.0.1:0")
    async with ServerProcesses(
        1, backend=anyio_backend, arguments=arguments, program=quick_program
    ) as servers:
        async with servers.client() as client:
            await trade(client)
        _, text = get(re.search(r"metrics are at (\S+)", servers.servers[0].log)[1])
    assert 'distinv_commands_total{kind="receive",outcome="accepted"} 1.0' in text
    assert re.search(r"^distinv_disk_free_bytes [1-9]", text, re.MULTILINE)
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not installed")
    ran = subprocess.run(
        ["promtool", "check", "metrics"], input=text, text=True, capture_output=True
    )
    assert (ran.returncode, ran.stdout + ran.stderr) == (0, "")


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_client_counts_its_retries():
    async with MemoryCluster() as shop, shop.client() as client:
        await client.put_item("MUG")
        before = client.counters()["command_retries"]
        shop.cut(await shop.leader())
        await client.receive({"MUG": 1})
        assert client.counters()["command_retries"] > before
