"""A client imports no server code, which would slow down every short-lived program."""

import sys
from collections.abc import Iterable

import anyio
import pytest

from distinv.testing import ServerProcesses

NEVER = (
    *("distinv.core", "distinv.server", "distinv.runtime", "distinv.sharedlog", "distinv.storage"),
    *("distinv.election", "distinv.multicast", "distinv.files", "distinv.testing", "distinv.cli"),
    *("distinv.inventory.apply", "distinv.inventory.database", "distinv.inventory.state"),
    "distinv.inventory.ledger",
    *("distinv.partitions", "sqlite3"),
)
NOT_ON_IMPORT = (
    "asyncio",
    "pluggy",
    "distinv.discovery.beacon",
    "distinv.transport.udp",
    "distinv.transport.tcp",
)

ASYNC = """
import anyio
from distinv import InventoryClient
print(*sys.modules)

async def main():
    async with InventoryClient(sys.argv[1], servers=sys.argv[2], timeout=60) as inventory:
        await inventory.put_item("CUP")
        await inventory.level("CUP")

anyio.run(main)
"""
SYNC = """
from distinv.sync import InventoryClient
print(*sys.modules)

with InventoryClient(sys.argv[1], servers=sys.argv[2], timeout=60) as inventory:
    inventory.put_item("CUP")
    inventory.level("CUP")
"""


def modules_under(prefixes: Iterable[str], loaded: str) -> list[str]:
    return [
        name for name in loaded.split() if any(f"{name}.".startswith(f"{p}.") for p in prefixes)
    ]


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_client_loads_no_server_code_on_import_or_when_connected(
    quick_program: tuple[str, str],
) -> None:
    async with ServerProcesses(1, program=quick_program) as servers:
        host, port = servers["server-1"].address
        for program in (ASYNC, SYNC):
            code = f"import sys\n{program}print(*sys.modules)"
            ran = await anyio.run_process(
                [sys.executable, "-c", code, servers.cluster, f"{host}:{port}"], stderr=None
            )
            imported, connected = ran.stdout.decode().splitlines()
            assert modules_under(NEVER + NOT_ON_IMPORT, imported) == []
            assert modules_under(NEVER, connected) == []
            assert "distinv.transport.udp" in connected.split()
