"""Whole clusters on IPv6: on loopback, and on real links in network namespaces."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import anyio
import pytest
from support.configs import config_of_its_own
from support.file_cluster import running
from support.polling import DEADLINE_S

from distinv import Cluster, InventoryClient, new_key
from distinv.testing.processes import Place, ServerProcesses
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted, run_command
from distinv.transport.sockets import can_bind

pytestmark = pytest.mark.skipif(not can_bind("::1"), reason="needs IPv6")

PREFIXES = {"routable": "fd00::", "link-local": "fe80::", "dual-stack": "10.213.37."}
"""The kinds of network, and how the addresses begin that the servers should use on each."""


@contextmanager
def network_of(kind: str) -> Iterator[list[Place]]:
    """Enter a client's namespace on a link with three servers, and yield the servers' places.

    The client's interface has another name than the servers', so their zones are of no use to it.
    """
    try:
        network = Namespaces(3)
    except NotPermitted as reason:
        pytest.skip(str(reason))
    with network:
        for number, host in enumerate([*network._hosts, network._clients], 1):
            name = "till0" if host == network._clients else "eth0"
            commands = ["link set eth0 down", f"link set eth0 name {name} addrgenmode none"]
            commands += [f"link set {name} up", f"addr add fe80::{number}/64 dev {name} nodad"]
            if kind != "link-local":
                commands.append(f"addr add fd00::{number}/64 dev {name} nodad")
            if kind != "dual-stack":
                commands.append(f"-4 addr flush dev {name}")
            for command in commands:
                run_command("ip", "-n", host, *command.split())
        with network.entered():
            yield network.places


@pytest.mark.parametrize("kind", PREFIXES)
@pytest.mark.slow
def test_servers_and_clients_find_each_other_and_sell_through_a_kill(kind: str) -> None:
    """One till is given no address. The other is given only the leader, and learns the rest."""
    prefix = PREFIXES[kind]

    async def sell(servers: ServerProcesses) -> None:
        leader = await servers.leader()
        host = f"{prefix}{servers.servers.index(leader) + 1}"
        named = [(f"{host}%till0" if kind == "link-local" else host, 4747)]
        async with servers.client() as till, servers.client(servers=named) as remote:
            await till.put_item("MUG")
            await remote.receive({"MUG": 40})
            with anyio.fail_after(DEADLINE_S):
                while "to the cluster's multicast group" not in leader.log:
                    await till.put_item("PEN")
            hosts = [each.address[0] for each in remote.servers]
            assert [each.startswith(prefix) and "eth0" not in each for each in hosts] == [True] * 3
            for sale in range(20):
                if sale == 10:
                    await leader.kill()
                await till.ship({"MUG": 1})
                await remote.ship({"MUG": 1})
            assert (await till.level("MUG")).on_hand == 0
            assert len(till.servers) == 3
        first, second = await servers.wait_converged()
        assert first.state_digest == second.state_digest

    async def run(places: list[Place]) -> None:
        async with ServerProcesses(3, places=places, key=new_key(), multicast="group") as servers:
            await sell(servers)

    with network_of(kind) as places:
        anyio.run(run, places)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_keyless_servers_on_ipv6_loopback_are_found_by_beacon_and_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def look_up(name: str) -> list[str]:
        return ["127.0.0.1", "::1"]

    monkeypatch.setattr("distinv.transport.resolve._lookup", look_up)
    config = config_of_its_own()
    first, *others = [
        Cluster("shop", data_dir=tmp_path / str(number), bind=bind, config=config, expect=3)
        for number, bind in enumerate(["[::1]:0", "[::1]:0", ":0"])
    ]
    async with running(first, *others):
        for servers in (None, [f"localhost:{first.address[1]}"], [f"[::1]:{first.address[1]}"]):
            async with InventoryClient("shop", servers=servers, config=config) as till:
                await till.put_item("MUG")
