"""Without pytest's plugin, an application's tests are refused instead of reaching its server."""

import os
import subprocess
import sys

import pytest
from support.paused_loop import on_paused_loop

from distinv.testing import ServerProcesses

pytestmark = pytest.mark.slow

APPLICATION = """
from contextlib import suppress

from attrs import evolve

import distinv
from distinv import config, sync

NAME = {name!r}
CONFIG = evolve(config.lan(), network=evolve(config.lan().network, beacon_port={port}))
SETTINGS = {{"config": CONFIG, "timeout": 60}}
inventory = sync.InventoryClient(NAME, **SETTINGS)
with suppress(distinv.ConfigError):
    inventory.put_item("AT-IMPORT")
"""

TESTS = """
import atexit
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import shop
from distinv import Cluster, ConfigError, InventoryClient, InventoryStore
from distinv.sync import Till
from distinv.testing import MemoryCluster


def sell_at_exit():
    with suppress(ConfigError):
        shop.inventory.put_item("AT-EXIT")


class Blocking(unittest.TestCase):
    def test_client_is_refused_in_any_thread(self):
        atexit.register(sell_at_exit)
        with self.assertRaisesRegex(ConfigError, f"DISTINV_TESTS_MAY_USE={shop.NAME}"):
            shop.inventory.put_item("MUG")
        with self.assertRaises(ConfigError), ThreadPoolExecutor() as threads:
            threads.submit(shop.inventory.put_item, "MUG").result()

    def test_till_needs_a_temporary_journal(self):
        with self.assertRaisesRegex(ConfigError, "temporary journal"):
            with Till(InventoryStore(), "till-1", journal="till.db") as till:
                till.sell("1", {"MUG": 1})
        with tempfile.TemporaryDirectory() as folder, MemoryCluster(1).blocking_client() as own:
            own.put_item("MUG")
            own.receive({"MUG": 3})
            with Till(own, "till-1", journal=f"{folder}/till.db") as till:
                till.sell("1", {"MUG": 1})
                assert till.sync()


class Asynchronous(unittest.IsolatedAsyncioTestCase):
    async def test_client_and_server_are_refused(self):
        with self.assertRaisesRegex(ConfigError, "real cluster"):
            async with InventoryClient(shop.NAME, **shop.SETTINGS) as inventory:
                await inventory.put_item("MUG")
        with self.assertRaisesRegex(ConfigError, "from joining real servers"):
            Cluster(shop.NAME, data_dir="data")

    async def test_memory_cluster_works(self):
        async with MemoryCluster(1, name=shop.NAME) as cluster, cluster.client() as inventory:
            await inventory.put_item("MUG")


if __name__ == "__main__":
    unittest.main()
"""

MANAGE = """
import multiprocessing
import os

from django.core.management import execute_from_command_line

if __name__ == "__main__":
    multiprocessing.set_start_method(os.environ.get("START_METHOD", "fork"))
    os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
    execute_from_command_line()
"""


@pytest.fixture
def real(quick_program):
    with on_paused_loop(ServerProcesses(1, cluster="real", program=quick_program)) as servers:
        yield servers


@pytest.fixture
def run(tmp_path, real):
    """Run Python in the application's folder, and return the items of the real shop."""
    port = real.config.network.beacon_port
    (tmp_path / "shop.py").write_text(APPLICATION.format(name=real.cluster, port=port))
    (tmp_path / "test_shop.py").write_text(TESTS)
    (tmp_path / "manage.py").write_text(MANAGE)
    (tmp_path / "settings.py").write_text("SECRET_KEY = 'test'\nINSTALLED_APPS = ['shop']\n")

    def run(*arguments, expected="", **variables):
        done = subprocess.run(
            [sys.executable, *arguments],
            cwd=tmp_path,
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=300,
        )
        assert done.returncode == 0, done.stdout
        assert expected in done.stdout
        with real.blocking_client() as inventory:
            return [item.sku for item in inventory.iter_items(timeout=60)]

    return run


def test_unittest_never_reaches_the_real_server(run):
    assert run("-m", "unittest", expected="Ran 4 tests") == []


def test_client_opened_before_unittest_main_is_refused_afterward(run):
    assert run("test_shop.py", expected="Ran 4 tests") == ["AT-IMPORT"]


def test_till_opened_before_unittest_main_is_refused_afterward(run, tmp_path):
    (tmp_path / "test_till.py").write_text(
        "import unittest\n"
        "from distinv import ConfigError, InventoryStore, sync\n"
        "class Sales(unittest.TestCase):\n"
        "    def test(self):\n"
        "        self.assertRaises(ConfigError, till.sell, '1', {'MUG': 1})\n"
        "with sync.Till(InventoryStore(), 'till-1', journal='till.db') as till:\n"
        "    unittest.main()\n"
    )
    run("test_till.py", expected="Ran 1 test")


@pytest.mark.parametrize(("workers", "method"), [("1", "fork"), ("2", "fork"), ("2", "spawn")])
def test_django_runner_never_reaches_the_real_server(run, tmp_path, workers, method):
    pytest.importorskip("django")
    if workers != "1":  # Django cannot pickle an `IsolatedAsyncioTestCase` for its workers.
        tests = TESTS.replace("unittest.IsolatedAsyncioTestCase", "SimpleTestCase")
        (tmp_path / "test_shop.py").write_text(f"from django.test import SimpleTestCase\n{tests}")
    arguments = "manage.py", "test", "--parallel", workers
    assert run(*arguments, expected="Ran 4 tests", START_METHOD=method) == []


def test_pytest_without_the_plugin_never_reaches_the_real_server(run):
    assert run("-m", "pytest", expected="4 passed", PYTEST_DISABLE_PLUGIN_AUTOLOAD="1") == []


def test_integration_test_reaches_only_the_cluster_that_it_names(run, real, tmp_path):
    (tmp_path / "test_real.py").write_text(
        "import unittest, shop\n"
        "from distinv import ConfigError, Cluster, sync, testing\n"
        "class Integration(unittest.IsolatedAsyncioTestCase):\n"
        "    def test_named(self):\n"
        "        with sync.Till(shop.inventory, 'till-1', journal='till.db'):\n"
        "            shop.inventory.put_item('MUG')\n"
        "        self.assertRaises(ConfigError, Cluster, 'other', data_dir='data')\n"
        "    async def test_server_processes_need_no_name(self):\n"
        "        async with testing.ServerProcesses(1) as servers, servers.client() as own:\n"
        "            await own.put_item('JUG', timeout=60)\n"
    )
    found = run("-m", "unittest", "test_real", DISTINV_TESTS_MAY_USE=real.cluster)
    assert found == ["AT-IMPORT", "MUG"]


PROGRAMS = """
import os, subprocess, sys, unittest

import shop
from distinv import testing

ARGUMENTS = "--cluster", shop.NAME, "--beacon-port", str(shop.CONFIG.network.beacon_port)


def put_item(sku, arguments, **variables):
    command = [sys.executable, "-m", "distinv", "items", "put", sku, "--timeout", "60", *arguments]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)


class Programs(unittest.IsolatedAsyncioTestCase):
    def test_real_cluster_is_refused(self):
        assert f"DISTINV_TESTS_MAY_USE={shop.NAME}" in put_item("MUG", ARGUMENTS).stderr

    def test_real_cluster_can_be_named(self):
        put_item("JUG", ARGUMENTS, DISTINV_TESTS_MAY_USE=shop.NAME).check_returncode()

    async def test_server_processes_need_no_name(self):
        async with testing.ServerProcesses(1) as servers:
            put_item("CUP", servers.client_arguments).check_returncode()
"""


@pytest.mark.parametrize("runner", ["unittest", "pytest"])
def test_program_that_a_test_starts_is_guarded_too(run, tmp_path, runner):
    application = tmp_path / "shop.py"  # No client may be used before the first program.
    application.write_text(application.read_text().partition("inventory =")[0])
    (tmp_path / "test_programs.py").write_text(PROGRAMS)
    assert run("-m", runner, "test_programs.py") == ["JUG"]


def test_program_that_starts_after_a_pytest_run_is_not_guarded(run, tmp_path):
    (tmp_path / "test_nothing.py").touch()
    program = (
        "import pytest, subprocess, sys\n"
        "pytest.main(['test_nothing.py'])\n"
        "subprocess.run([sys.executable, 'shop.py'])\n"
    )
    assert run("-c", program) == ["AT-IMPORT"]


def test_shop_that_only_imports_test_tools_keeps_selling(run):
    pytest.importorskip("django")
    program = (
        "import django.core.management, django.test.runner, pytest, unittest.mock, shop\n"
        "unittest.mock.Mock(wraps=shop.inventory).put_item('MUG')\n"
    )
    assert run("-c", program, "test") == ["AT-IMPORT", "MUG"]
