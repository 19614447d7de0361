"""Everything works in an application that makes all imports lazy, with `-X lazy_imports=all`."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import distinv

PACKAGE = Path(distinv.__file__).parent
TESTS = Path(__file__).parent

REGISTRIES = """
import argparse, json
from distinv.api import calls, query_builders
from distinv.cli.main import make_parser
from distinv.inventory.apply import execution
from distinv.inventory.protocol import commands, queries
from distinv.testing.reference import operations, stocktakes
from distinv.testing.simulator import injected_bugs, schedules
from distinv.web import app

def show_help(parser):
    print(parser.format_help())
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                show_help(command)

stocktakes.__name__  # With lazy imports, this topic is now the first to load.
print(sorted(kind.__name__ for kind in execution.APPLY))
print(commands.Operation, queries.Query)
print(*calls.BUILDERS, *query_builders.BUILDERS)
print(*operations.COMMANDS, *operations.QUERIES)
print(*injected_bugs.INJECTED_BUGS, *schedules.SCHEDULES)
print(*[(operation.method, operation.path) for operation in app.OPERATIONS])
show_help(make_parser())
"""

STORE = """
from pathlib import Path
from distinv import InventoryStore

Path("stock.csv").write_text("sku,quantity\\nMUG,3\\n")
store = InventoryStore("shop.db")  # It stays open, so that the interpreter's exit must close it.
store.put_item("MUG")
store.import_file("stock.csv", kind="receive")
store.export("stock.xlsx")
store.ship({"MUG": 1})
print(store.available("MUG"))
with InventoryStore() as other:
    other.put_item("MUG")
    other.import_file("stock.xlsx", kind="set")
    print(other.available("MUG"))
"""

CLUSTER = """
import socket
import anyio
from support.web.asgi_caller import Caller
from distinv import Cluster, InventoryClient, LiveStock, sync
from distinv.web import make_app

silent = socket.socket(type=socket.SOCK_DGRAM)  # With a listed peer, nothing is broadcast.
silent.bind(("127.0.0.1", 0))
peers = [silent.getsockname()]

def sell(address):
    with sync.InventoryClient("shop", servers=[address], timeout=60) as inventory:
        inventory.ship({"MUG": 1})

async def browse(inventory, stock):
    app = make_app(inventory, needs_credential=False, stock=stock)
    call = Caller(app)
    async with app.router.lifespan_context(app):
        await stock.wait()
        assert (await call("POST", "/ship", {"lines": {"MUG": 1}})).status == 200
        print((await call("GET", "/levels/MUG")).json["on_hand"])
        print((await call("GET", "/openapi.json")).json)
        for view in "article", "files", "history", "incoming", "reorder", "scan", "stocktakes":
            assert (await call("GET", f"/ui/{view}?sku=MUG")).status == 200, view
        assert b"MUG" in (await call("GET", "/")).body

async def main():
    server = Cluster("shop", data_dir="node-1", expect=1, bind="127.0.0.1:0", servers=peers)
    async with server, InventoryClient("shop", servers=[server.address], timeout=60) as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 5})
        await anyio.to_thread.run_sync(sell, server.address)
        async with LiveStock(inventory) as stock:
            await browse(inventory, stock)

with silent:
    anyio.run(main)
"""


def run_python(folder: Path, *arguments: str, mode: str = "all") -> str:
    """Return the output of a program. The variable also reaches its child processes."""
    path = os.pathsep.join([str(PACKAGE.parent), str(TESTS)])
    variables = {"PYTHON_LAZY_IMPORTS": mode, "PYTHONPATH": path, "XDG_STATE_HOME": str(folder)}
    folder.mkdir(exist_ok=True)
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env=os.environ | variables,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    assert done.stderr == ""
    return done.stdout


def test_no_module_is_imported_only_for_its_effect():
    """Such an import needs a `noqa` for ruff. Inside a function, an import is never lazy."""
    unused = re.compile(rb"^(import|from) .*noqa:.*F401", re.MULTILINE)
    assert [path for path in PACKAGE.rglob("*.py") if unused.search(path.read_bytes())] == []


@pytest.mark.slow
def test_lazy_imports_register_the_same_operations_routes_and_commands(tmp_path):
    eager = run_python(tmp_path, "-c", REGISTRIES, mode="normal")
    assert run_python(tmp_path, "-c", REGISTRIES) == eager


@pytest.mark.slow
def test_store_importer_and_command_line_work_with_lazy_imports(tmp_path):
    assert run_python(tmp_path, "-c", STORE).split() == ["2", "3"]
    assert "MUG" in run_python(tmp_path, "-m", "distinv", "ledger", "--file", "shop.db")
    run_python(tmp_path, "-m", "distinv", "verify", "shop.db")


@pytest.mark.slow
def test_server_clients_api_and_page_work_with_lazy_imports(tmp_path):
    lazy = run_python(tmp_path / "lazy", "-c", CLUSTER)
    assert lazy.startswith("3\n")
    assert lazy == run_python(tmp_path / "eager", "-c", CLUSTER, mode="normal")


WITHOUT_LIBRARY = """
import sys
import anyio
from distinv import ConfigError
from distinv.plugins.builtin import distinv_logs

sys.modules[sys.argv[2]] = None
try:
    anyio.run(distinv_logs()[sys.argv[1]], None)
except ConfigError as error:
    print(error)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("extra", "library"), [("postgresql", "psycopg"), ("nats", "nats")])
def test_missing_extra_of_a_log_is_named_with_lazy_imports(tmp_path, extra, library):
    advice = run_python(tmp_path, "-c", WITHOUT_LIBRARY, extra, library)
    assert f"pip install 'distinv[{extra}]'" in advice
