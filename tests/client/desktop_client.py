"""A desktop client program, which `test_other_systems.py` runs.

Arguments: SYSTEM CLUSTER SERVERS KEY_FILE.
"""

import os
import signal
import socket
import sys
import time

import anyio

LINUX_ONLY = [(os, "fdatasync"), (os, "posix_fadvise"), (time, "CLOCK_BOOTTIME")]
POSIX_ONLY = [(os, name) for name in ("O_CLOEXEC", "pread", "pwrite", "fchmod", "geteuid")]
POSIX_ONLY += [(signal, "SIGHUP"), (signal, "SIGPIPE"), (socket, "CMSG_SPACE")]


def imitate(system):
    """Remove the APIs that `system` lacks, and fake `sys.platform` for distinv only."""
    import builtins
    from types import ModuleType

    anyio.run(anyio.sleep, 0)  # Import the event loop before its APIs are removed.
    for module, name in LINUX_ONLY + (POSIX_ONLY if system == "win32" else []):
        delattr(module, name)
    other = ModuleType("sys")
    other.platform, other.__getattr__ = system, lambda name: getattr(sys, name)
    real_import = builtins.__import__

    def import_there(name, names=None, *rest, **more):
        if (names or {}).get("__name__", "").startswith("distinv"):
            if name == "sys":
                return other
            if system == "win32" and name in ("fcntl", "resource", "termios", "pwd"):
                raise ModuleNotFoundError(name)
        return real_import(name, names, *rest, **more)

    builtins.__import__ = import_there


def run(system, cluster, servers, key):
    from attrs import evolve

    from distinv import sync
    from distinv.cli import options
    from distinv.cli.main import main
    from distinv.config import lan
    from distinv.testing import MemoryCluster

    config = evolve(lan(), network=evolve(lan().network, host="localhost"))
    options.config_of = lambda _: config  # With a key, it would otherwise use every interface.
    assert main(["keygen", "new.key"]) == 0
    with open("till.key", "w") as sys.stdout:
        assert main(["credential", "till", "--may", "office", "--key", key]) == 0
    sys.stdout = sys.__stdout__
    with sync.InventoryClient(cluster, servers=servers, key="till.key", config=config) as till:
        stock = sync.LiveStock(till)
        till.put_item("Tür")
        till.receive({"Tür": 5})
        print("kill the leader", flush=True)
        input()
        stock.wait(till.ship({"Tür": 2}).seq)
        assert stock.available("Tür") == 3
    for command in (
        "status",
        "levels",
        "watch --after 0 --limit 3",
        "export stock.csv",
        "import stock.csv --kind set",
    ):
        where = "--cluster", cluster, "--servers", servers, "--key", "till.key"
        assert main([*command.split(), *where]) == 0, command
    if system == "win32":
        assert main(["torture"]) == 2

    async def in_memory():
        async with MemoryCluster(1) as shop, shop.client() as client:
            assert (await client.put_item("MUG")).sku == "MUG"

    anyio.run(in_memory)


if __name__ == "__main__":
    if sys.platform != sys.argv[1]:
        imitate(sys.argv[1])
    run(*sys.argv[1:])
