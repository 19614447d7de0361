"""`MemoryCluster`, the jumping clock and the pytest fixtures, as an application would use them."""

import json
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anyio
import pytest
from support.polling import eventually
from support.testing.pytest_runs import ROOT, loading_the_plugin, run_pytest

from distinv import (
    InsufficientStock,
    InventoryClient,
    NoServer,
    Receipt,
    StorageError,
    Unavailable,
    testing,
)
from distinv.client import lending
from distinv.config import FaultSettings
from distinv.runtime import driver
from distinv.testing import MemoryCluster, jumping_clock, pytest_plugin
from distinv.testing.cluster import CutNetwork, quick
from distinv.transport.api import TransportContext

DOCUMENT = ROOT / "docs" / "use/testing.md"

pytestmark = pytest.mark.anyio

distinv_backend = pytest_plugin.distinv_backend
distinv_network = pytest_plugin.distinv_network
distinv_cluster = pytest_plugin.distinv_cluster


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> Any:
    return jumping_clock(request.param)


class TestEveryClock:
    @pytest.fixture
    def anyio_backend(self, distinv_backend: Any) -> Any:
        return distinv_backend

    @pytest.mark.slow
    async def test_checkout_survives_a_leader_crash(
        self,
        distinv_cluster: MemoryCluster,
    ) -> None:
        async with distinv_cluster.client("shop-1") as inventory:
            await inventory.put_item("MUG")
            await inventory.receive({"MUG": 10})
            leader = await distinv_cluster.leader()
            async with anyio.create_task_group() as tasks:
                for number in range(5):
                    tasks.start_soon(check_out, inventory, f"order {number}")
                tasks.start_soon(distinv_cluster.crash, leader)
            again = await check_out(inventory, "order 4")
            assert not leader.running
            assert again.replayed
            assert (await inventory.level("MUG")).on_hand == 5
            await distinv_cluster.start(leader)
            await distinv_cluster.converged()
            assert (await inventory.digest()).seq == 7

    async def test_memory_cluster_restores_the_system_clock_on_exit(
        self,
    ) -> None:
        before = driver.monotonic_us
        async with MemoryCluster(1):
            inside = driver.monotonic_us
            async with MemoryCluster(1, name="other"):
                assert driver.monotonic_us is inside
            assert driver.monotonic_us is inside
            assert inside is not before
            assert abs(inside() - anyio.current_time() * 1_000_000) < 1_000_000
        assert driver.monotonic_us is before


async def check_out(inventory: InventoryClient, order: str) -> Receipt:
    return await inventory.ship({"MUG": 1}, reference=order, idempotency_key=order)


@pytest.mark.slow
async def test_memory_cluster_keeps_its_data_when_all_servers_crash(
    distinv_cluster: MemoryCluster,
) -> None:
    async with distinv_cluster.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 10})
        await distinv_cluster.converged()
        before = await inventory.digest()
        nodes = [server.cluster.node_id for server in distinv_cluster.servers]
        for server in distinv_cluster.servers:
            await distinv_cluster.crash(server)
        assert not any(server.is_leader for server in distinv_cluster.servers)
        with pytest.raises(NoServer):  # The timeout is ten times the silence needed for NoServer.
            await inventory.get_item("MUG", timeout=3)
        await distinv_cluster.start(*distinv_cluster.servers)
        await distinv_cluster.converged()
        assert await inventory.digest() == before
        assert [server.cluster.node_id for server in distinv_cluster.servers] == nodes
        with pytest.raises(InsufficientStock):
            await inventory.ship({"MUG": 11})


@pytest.mark.slow
async def test_memory_cluster_does_not_report_a_partitioned_server_as_leader(
    distinv_cluster: MemoryCluster,
) -> None:
    async with distinv_cluster.client() as inventory:
        await inventory.put_item("MUG")
        old = await distinv_cluster.leader()
        distinv_cluster.cut(old)
        await inventory.receive({"MUG": 10})
        new = await distinv_cluster.leader()
        assert new is not old
        assert old.running
        distinv_cluster.heal()
        await distinv_cluster.converged()
        assert old.follows == new.cluster.node_id


@pytest.mark.slow
async def test_servers_on_the_same_side_of_a_partition_can_communicate(
    distinv_cluster: MemoryCluster,
) -> None:
    one, two, three = distinv_cluster.servers
    await distinv_cluster.leader()
    distinv_cluster.cut(one, two)
    leader = await distinv_cluster.leader()
    assert leader in (one, two)
    async with distinv_cluster.client() as inventory:  # The client is on the third server's side.
        with pytest.raises(Unavailable):
            await inventory.put_item("MUG", timeout=0.5)
        distinv_cluster.heal()
        await inventory.put_item("MUG")
    assert three.running


@pytest.mark.slow
async def test_memory_cluster_survives_leader_stop_and_rolling_restart(
    distinv_cluster: MemoryCluster,
) -> None:
    leader = await distinv_cluster.leader()
    await distinv_cluster.stop(leader)
    assert not leader.running
    assert repr(leader) == f"<{leader.name} down>"
    with pytest.raises(AssertionError, match="is not running"):
        leader.cluster  # noqa: B018
    assert leader not in await distinv_cluster.followers()
    for server in distinv_cluster.servers:
        await distinv_cluster.restart(server)
    assert len(await distinv_cluster.followers()) == 2


@pytest.mark.slow
async def test_memory_cluster_accepts_faults_election_and_key() -> None:
    faults = FaultSettings(loss=0.1, duplicate=0.1, delay=0.2, seed=5)
    async with MemoryCluster(5, election="ring", faults=faults, key=bytes(range(32))) as cluster:
        async with cluster.client() as inventory:
            await inventory.put_item("MUG")
            await cluster.crash(await cluster.leader())
            await cluster.crash(await cluster.leader())
            await inventory.receive({"MUG": 3})
            assert (await inventory.level("MUG")).on_hand == 3
        await cluster.converged()


@pytest.mark.slow
async def test_memory_server_failure_does_not_fail_the_test(distinv_cluster: MemoryCluster) -> None:
    victim = (await distinv_cluster.followers())[0]
    victim._storage.fail("the disk is full")
    async with distinv_cluster.client() as inventory:
        await inventory.put_item("MUG")
        await eventually(lambda: not victim.running)
        assert isinstance(victim.failure, StorageError)
        await inventory.receive({"MUG": 1})


@pytest.mark.slow
async def test_memory_cluster_timeout_names_the_awaited_condition(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("distinv.testing.cluster.TIMEOUT_S", 1)
    cluster = MemoryCluster(2, expect=3)
    with pytest.raises(
        AssertionError, match=r"after 1 s waiting until the servers are ready; .*server-0"
    ):
        await cluster.__aenter__()


@pytest.mark.slow
async def test_memory_cluster_propagates_exceptions_unwrapped() -> None:
    cluster = MemoryCluster(2)
    with pytest.raises(ZeroDivisionError):
        async with cluster:
            1 / 0  # noqa: B018
    assert not any(server.running for server in cluster.servers)


@pytest.mark.slow
async def test_memory_cluster_uses_no_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*arguments: object, **settings: object) -> None:
        raise AssertionError("a thread was started")

    monkeypatch.setattr("anyio.to_thread.run_sync", fail)
    monkeypatch.setattr("distinv.runtime.driver.StorageThread", fail)
    async with MemoryCluster(3) as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        assert (await inventory.digest()).seq == 1
        await cluster.restart(await cluster.leader())
        await inventory.receive({"MUG": 1})


async def test_loop_time_can_be_read_by_a_blocking_caller() -> None:
    async with MemoryCluster(1):
        with ThreadPoolExecutor() as caller:
            assert caller.submit(lending.monotonic_us).result() > 0


@pytest.mark.slow
async def test_loop_time_patches_every_module_that_reads_the_clock() -> None:
    """An unpatched module would wait forever on a loop with a virtual clock."""
    async with MemoryCluster(1), MemoryCluster(1, name="other").client():
        readers = {
            name: vars(module)["monotonic_us"]
            for name, module in sys.modules.items()
            if name.startswith("distinv.")
            # The CLI runs in its own process and event loop.
            and not name.startswith("distinv.cli.")
            and "monotonic_us" in vars(module)
        }
        assert len(readers) > 3
        assert set(readers.values()) == {driver.monotonic_us}


@pytest.mark.slow
async def test_jumping_clock_skips_a_ten_minute_timeout() -> None:
    async with MemoryCluster(3) as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        for server in cluster.servers:
            await cluster.crash(server)
        began = anyio.current_time()
        with pytest.raises(NoServer):
            await inventory.get_item("MUG", timeout=600)
        assert 600 <= round(anyio.current_time() - began, 5) < 601  # Deadlines are whole µs.
        await cluster.start(*cluster.servers)
        assert (await inventory.get_item("MUG")).sku == "MUG"


@pytest.mark.slow
async def test_reservations_expire_under_the_jumping_clock() -> None:
    """Log timestamps must follow the loop's clock, or reservations would not expire in a test."""
    async with MemoryCluster(1) as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 1})
        cart = await inventory.reserve({"MUG": 1}, ttl=5)
        await anyio.sleep(6)
        assert (await inventory.get_reservation(cart)).state == "expired"


async def test_network_drops_datagrams_across_a_partition() -> None:
    network = CutNetwork()
    one, two, three = [
        await network.open_transport(TransportContext(quick().network, server=True))
        for _ in range(3)
    ]
    network.cut(one.address, two.address)
    one.send([(two.address, b"together"), (three.address, b"apart")])
    three.send([(one.address, b"apart")])
    assert network.lost == 2
    assert await two.receive() == [(b"together", one.address)]
    network.cut(three.address)
    network.heal(one.address, two.address)
    three.send([(one.address, b"apart")])
    network.heal()
    three.send([(one.address, b"together")])
    assert await one.receive() == [(b"together", three.address)]
    assert network.lost == 3
    for transport in (one, two, three):
        await transport.aclose()


# --- the installed plugin ---------------------------------------------------------------------


@pytest.mark.slow
def test_fixture_examples_in_the_manual_pass(tmp_path: Path) -> None:
    """Run the application examples. The examples of the plugin suites are tested elsewhere."""
    blocks = re.findall(r"^```python\n(.*?)^```$", DOCUMENT.read_text("utf-8"), re.M | re.S)
    (example,) = (block for block in blocks if "distinv_cluster" in block)
    (tmp_path / "test_shop.py").write_text(example, "utf-8")
    (tmp_path / "pytest.ini").write_text("[pytest]\n")
    ran = run_pytest(tmp_path, "-v", "-p", "no:asyncio", *loading_the_plugin())
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert ran.stdout.count(" PASSED ") == 8
    assert "[jumping-clock]" in ran.stdout


@pytest.mark.slow
def test_pytest_lists_the_fixtures_with_descriptions(tmp_path: Path) -> None:
    ran = run_pytest(tmp_path, "--fixtures", "-q", "-p", "no:asyncio", *loading_the_plugin())
    for name in ("distinv_backend", "distinv_cluster", "distinv_network"):
        assert name in ran.stdout
    assert "A running three-server" in ran.stdout


def test_pytest_entry_point_names_the_plugin() -> None:
    project = (ROOT / "pyproject.toml").read_text("utf-8")
    (section,) = re.findall(
        r"^\[project\.entry-points\.pytest11\]\n(.*?)\n\n", project, re.M | re.S
    )
    assert section == f'distinv = "{pytest_plugin.__name__}"'


@pytest.mark.slow
@pytest.mark.parametrize("module", ["distinv.testing", "distinv.testing.pytest_plugin"])
def test_importing_the_testing_package_loads_no_heavy_modules(module: str) -> None:
    program = f"import json, sys, {module}; print(json.dumps(sorted(sys.modules)))"
    ran = subprocess.run(
        [sys.executable, "-c", program],
        capture_output=True,
        text=True,
        check=True,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
    )
    loaded = set(json.loads(ran.stdout))
    ours = {name for name in loaded if name.startswith("distinv") and "._util" not in name}
    plugin = {"distinv.testing.pytest_plugin", "distinv.testing.pytest_guard"}
    assert ours <= {"distinv", "distinv.testing", *plugin}
    assert not loaded & {"anyio", "trio", "attrs", "msgspec", "sqlite3"}


def test_every_export_of_the_testing_package_exists_and_is_documented() -> None:
    pages = DOCUMENT, ROOT / "docs/extend/plugins.md", ROOT / "docs/reference/api.md"
    text = "".join(page.read_text("utf-8") for page in pages)
    for name in testing.__all__:
        assert getattr(testing, name) is not None
        assert name in dir(testing)
        assert re.search(rf"\b{name}\b", text), f"{name} is not in the manual"
    assert testing.__all__ == sorted(set(testing.__all__))
    with pytest.raises(AttributeError, match="has no attribute 'Suite'"):
        testing.Suite  # noqa: B018
