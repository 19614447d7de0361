"""Under pytest, an application's tests never reach its real server."""

import os
import subprocess
import sys

import pytest
from support.paused_loop import on_paused_loop
from support.testing.pytest_runs import run_pytest

from distinv.testing import ServerProcesses

pytestmark = pytest.mark.slow

APPLICATION = """
from attrs import evolve

import distinv
from distinv import config, sync

CONFIG = evolve(config.lan(), network=evolve(config.lan().network, beacon_port={port}))
SETTINGS = {{"config": CONFIG, "timeout": 60}}
inventory = sync.InventoryClient({name!r}, **SETTINGS)
over_udp = sync.InventoryClient({name!r}, transport="udp", **SETTINGS)
stock = sync.LiveStock(inventory)
checkout = sync.Checkout(inventory, "web")
asynchronous = distinv.InventoryClient({name!r}, **SETTINGS)
partitioned = sync.PartitionedClient([{name!r}], **SETTINGS)
try:
    inventory.put_item("AT-IMPORT")
    error_at_import = None
except distinv.ConfigError as error:
    error_at_import = error
"""

TESTS = """
import anyio
import pytest

import shop
from distinv import Cluster, ConfigError, InventoryStore
from distinv.sync import InventoryClient, Till
from distinv.testing import MemoryCluster, ServerProcesses


@pytest.mark.parametrize("mugs", [10, 20])
def test_clients_use_the_inventory_of_this_test(distinv_inventory, mugs):
    shop.inventory.put_item("MUG")
    changes = shop.inventory.watch()
    shop.over_udp.receive({"MUG": mugs})
    shop.checkout.reserve("1", {"MUG": 1})
    with InventoryClient("shop") as another:
        another.ship({"MUG": 1})
    shop.stock.catch_up()
    assert shop.stock.available("MUG") == distinv_inventory.available("MUG") == mugs - 2
    assert next(changes).kind == "receive"


def test_calls_outside_the_fixture_are_refused():
    assert "is imported" in str(shop.error_at_import)
    for call in shop.inventory.put_item, shop.stock.available:
        with pytest.raises(ConfigError, match="Give the test the fixture"):
            call("MUG")


def test_other_kinds_of_client_are_refused(distinv_inventory):
    async def put_item():
        async with shop.asynchronous as inventory:
            await inventory.put_item("MUG")

    with pytest.raises(ConfigError, match="distinv_cluster.client"):
        anyio.run(put_item)
    with pytest.raises(ConfigError, match="distinv_cluster.client"):
        shop.partitioned.put_item("MUG")


def test_till_needs_a_temporary_journal(distinv_inventory, tmp_path):
    with pytest.raises(ConfigError, match="temporary journal"):
        with Till(shop.inventory, "till-1", journal="till.db") as till:
            till.sell("1", {"MUG": 1})
    with Till(shop.inventory, "till-1", journal=tmp_path / "till.db") as till:
        till.sell("1", {"MUG": 1})


def test_embedded_server_is_refused(tmp_path):
    with pytest.raises(ConfigError, match="from joining real servers"):
        Cluster("shop", data_dir=tmp_path)


def test_test_clusters_keep_their_own_inventories(distinv_inventory):
    async def use_servers():
        async with ServerProcesses(1) as servers, servers.client(timeout=60) as inventory:
            await inventory.put_item("JUG")
            with servers.blocking_client() as blocking:
                assert blocking.get_item("JUG", timeout=60)

    anyio.run(use_servers)
    with MemoryCluster(1).blocking_client() as other:
        other.put_item("JUG")
    assert list(distinv_inventory.iter_items()) == []


class TestOwnFixture:
    @pytest.fixture
    def distinv_inventory(self):
        with MemoryCluster(1).blocking_client(timeout=30) as inventory:
            yield inventory

    def test_is_used(self, distinv_inventory):
        shop.inventory.put_item("MUG")
        assert distinv_inventory.get_item("MUG")


@pytest.mark.parametrize("distinv_inventory", [shop.inventory, InventoryStore()])
def test_fixture_that_is_no_test_cluster_is_refused(distinv_inventory):
    with pytest.raises(ConfigError, match="must return the blocking client"):
        shop.inventory.put_item("MUG")
"""


@pytest.fixture
def real(quick_program):
    with on_paused_loop(ServerProcesses(1, cluster="real", program=quick_program)) as servers:
        yield servers


def run_tests(directory, real, setting, tests):
    port = real.config.network.beacon_port
    (directory / "shop.py").write_text(APPLICATION.format(name=real.cluster, port=port))
    (directory / "conftest.py").write_text("import shop\n")
    (directory / "test_shop.py").write_text(tests)
    (directory / "pyproject.toml").write_text(f"[tool.pytest.ini_options]\n{setting}\n")
    command = [sys.executable, "-m", "pytest", "-q", "-p", "distinv.testing.pytest_plugin"]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, timeout=300
    )


def real_items(real):
    with real.blocking_client() as inventory:
        return [item.sku for item in inventory.iter_items(timeout=60)]


def test_no_client_of_the_application_reaches_the_real_server(tmp_path, real):
    done = run_tests(tmp_path, real, "", TESTS)
    assert "10 passed" in done.stdout, done.stdout + done.stderr
    assert real_items(real) == []


def test_tests_reach_the_real_server_if_the_setting_is_off(tmp_path, real):
    tests = "import shop\ndef test(distinv_inventory):\n    shop.inventory.put_item('MUG')\n"
    done = run_tests(tmp_path, real, "distinv_stand_in = false", tests)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
    assert real_items(real) == ["AT-IMPORT", "MUG"]


OPT_OUT = """
import re

import pytest

import shop
from distinv import ConfigError


def test_integration(monkeypatch):
    variable, value = re.search(r"(\\w+)=(\\S+)$", str(shop.error_at_import)).groups()
    monkeypatch.setenv(variable, f"other, {value}")
    shop.inventory.put_item("MUG")
    shop.partitioned.partitions[0].put_item("JUG")


def test_next_test_is_guarded_again(distinv_inventory):
    shop.inventory.put_item("CUP")
    with pytest.raises(ConfigError, match="real cluster"):
        shop.partitioned.put_item("CUP")
"""


def test_one_test_can_opt_out_as_the_error_says(tmp_path, real):
    done = run_tests(tmp_path, real, "", OPT_OUT)
    assert "2 passed" in done.stdout, done.stdout + done.stderr
    assert real_items(real) == ["JUG", "MUG"]


UNRELATED = """
import sys

import pytest


@pytest.fixture
def broken():
    raise ValueError


def test_little_is_imported():
    assert not {"distinv.errors", "distinv.sync", "anyio", "attrs"} & set(sys.modules)


def test_with_broken_fixture(broken):
    pass
"""


def test_unrelated_project_neither_loads_nor_sees_distinv(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_other.py").write_text(UNRELATED)
    done = run_pytest(tmp_path, "-p", "distinv.testing.pytest_plugin")
    assert "1 passed, 1 error" in done.stdout, done.stdout + done.stderr
    assert "pytest_guard" not in done.stdout


FIXTURE_ORDER = """
import pytest

import shop
from distinv import ConfigError
from distinv.testing import MemoryCluster


@pytest.fixture
def product():
    yield shop.inventory.put_item("MUG")
    assert shop.inventory.get_item("MUG")


@pytest.fixture(scope="module")
def shared_product():
    with pytest.raises(ConfigError, match="should depend on"):
        shop.inventory.put_item("JUG")


def test_product_first(shared_product, product, distinv_inventory):
    assert distinv_inventory.get_item("MUG")


def test_without_the_inventory(request):
    with pytest.raises(ConfigError, match="Give the test the fixture"):
        request.getfixturevalue("product")


class TestOwnFixture:
    @pytest.fixture
    def prepared(self):
        self.is_prepared = True

    @pytest.fixture
    def distinv_inventory(self):
        assert self.is_prepared
        with MemoryCluster(1).blocking_client() as inventory:
            yield inventory

    def test_earlier_fixture_stays_earlier(self, prepared, product, distinv_inventory):
        assert distinv_inventory.get_item("MUG")
"""


def test_fixture_named_before_distinv_inventory_can_call_the_application(tmp_path, real):
    done = run_tests(tmp_path, real, "", FIXTURE_ORDER)
    assert done.returncode == 0, done.stdout + done.stderr
    assert real_items(real) == []
