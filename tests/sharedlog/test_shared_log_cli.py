"""The `distinv` command line against real log services."""

import json
import sys

import anyio
import pytest

from distinv import InventoryStore
from distinv.cli.main import main
from distinv.testing import ServerProcesses
from distinv.testing.log_services import is_installed, log_service

pytestmark = [pytest.mark.slow, pytest.mark.anyio]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(params=["postgresql", "nats"])
def kind(request):
    if not is_installed(request.param):
        pytest.skip(f"{request.param} is not installed")
    return request.param


@pytest.fixture
def distinv(capsys):
    async def run(*arguments, status=0):
        returned = await anyio.to_thread.run_sync(main, [*map(str, arguments)])
        out, err = capsys.readouterr()
        assert returned == status, out + err
        return out or err

    return run


@pytest.mark.parametrize("kind", ["postgresql", "nats"], indirect=True)
@pytest.mark.extended
async def test_demo_survives_killed_server_and_log_service_failover(kind):
    async with log_service(kind) as service:
        command = [sys.executable, "-um", "distinv", "demo", "--orders=1000", "--log", service.url]
        async with await anyio.open_process(command, stderr=None) as demo:
            output = b""
            while b"halfway" not in output:
                output += await demo.stdout.receive()
            await service.kill_leader()
            output += b"".join([chunk async for chunk in demo.stdout])
    assert b"verdict ok" in output
    assert output.count(b" relay ") == 3
    assert demo.returncode == 0


@pytest.mark.extended
async def test_cli_restores_to_a_log_and_recovers_from_a_log_rollback(kind, distinv, tmp_path):
    with InventoryStore(tmp_path / "shop.db") as store:
        store.put_item("MUG")
        store.receive({"MUG": 10})
    async with log_service(kind, nodes=1) as service:
        servers = ServerProcesses(1, log=service.url, backend="trio")
        name, new = servers.cluster, f"{service.url}#new"
        await distinv("restore", tmp_path / "shop.db", "--cluster", name, "--log", service.url)
        await service.save()
        async with servers:
            await servers.watcher.ship({"MUG": 3})
            output = await distinv("status", "--cluster", name, "--discovery", f"log:{service.url}")
            assert f"on the {kind} log '{name}': 1 of 1 servers are serving" in output
            await service.roll_back()
            (server,) = servers.servers
            assert await server.wait_ended() == 3
            assert "has lost records" in server.log
            data = server.data_dir.rename(tmp_path / "old")
            assert "has lost" in await distinv("verify", data, "--log", service.url, status=1)
            recover = ("recover", "--data", data, "--log", new)
            assert "--force" in await distinv(*recover, status=2)
            assert json.loads(await distinv(*recover, "--force", name, "--json"))["seq"] == 3
            await servers.start_on_log(new)
            assert await servers.watcher.available("MUG") == 7


@pytest.mark.extended
@pytest.mark.skipif(not is_installed("nats"), reason="nats is not installed")
async def test_short_torture_campaign_passes_on_nats():
    command = (
        *(sys.executable, "-m", "distinv"),
        *("torture", "--json", "--log=nats", "--duration=2", "--servers=2", "--clients=1"),
        *("--seed=1", "--faults=kill,log_twice"),
    )
    done = await anyio.run_process(command, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()
    report = json.loads(done.stdout.splitlines()[-1])
    assert (report["verdict"], report["log"]) == ("ok", "nats")
    assert report["accepted"] > 0
