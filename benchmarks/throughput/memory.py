"""Measures a server's memory usage with many stock levels."""

from attrs import frozen

from benchmarks.harness.machine import resident_bytes
from distinv import InventoryClient, calls
from distinv.config import Limits
from distinv.testing.processes import ServerProcesses


@frozen
class Memory:
    """Resident bytes of each server, before and after filling it."""

    empty: tuple[int, ...]
    full: tuple[int, ...]


async def fill(servers: ServerProcesses, levels: int) -> Memory:
    """Create `levels` stocked SKUs on fresh servers and return their memory usage."""
    empty = _resident(servers)
    async with servers.client("stockroom") as inventory:
        await stock(inventory, levels)
    await servers.wait_converged()
    return Memory(empty, _resident(servers))


async def stock(inventory: InventoryClient, levels: int, name: str = "Article") -> None:
    """Create `levels` stocked SKUs with as few commands as possible."""
    step = Limits().lines_per_command
    for first in range(0, levels, step):
        skus = [f"SKU-{number:07}" for number in range(first, min(first + step, levels))]
        await inventory.execute([calls.put_item(sku, name=f"{name} {sku}") for sku in skus])
        await inventory.receive(dict.fromkeys(skus, 100), reference=f"PO-{first}")


def _resident(servers: ServerProcesses) -> tuple[int, ...]:
    return tuple(resident_bytes(server.pid) for server in servers.running if server.pid)
