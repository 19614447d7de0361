"""Clients behind nftables and nginx, with each server in a network namespace of its own."""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import anyio
import pytest

from distinv import InventoryClient, Unavailable, new_key
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import wait_until
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted

MANUAL = Path(__file__).parents[3] / "docs" / "run/network.md"
NFT = shutil.which("nft") or shutil.which("nft", path="/usr/sbin")
NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
STREAM = Path(NGINX or "/").resolve().parent.parent / "lib/nginx/modules/ngx_stream_module.so"
HOSTS = [f"10.213.37.{number}" for number in (1, 2, 3)]
PROXY = "10.213.37.251"
"""The only source address that may reach the servers in the test with nginx."""
STOCK, TILLS, SALES = 1_000, 4, 30


@pytest.fixture
def network() -> Iterator[Namespaces]:
    if NFT is None:
        pytest.skip("nft is not installed")
    try:
        made = Namespaces(3)
    except NotPermitted as reason:
        pytest.skip(str(reason))
    with made, made.entered():
        yield made


def firewall(rule: str) -> None:
    """Filter the outgoing traffic of the clients' namespace."""
    rules = f"table inet till {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}"
    subprocess.run([str(NFT), "-f", "-"], input=rules, text=True, check=True)


@contextmanager
def nginx(folder: Path) -> Iterator[None]:
    """Run the manual's configuration. Port 4747 spreads connections, and 4748 is a tunnel."""
    (block,) = re.findall(r"```nginx\n(stream .*?)```", MANUAL.read_text(), re.DOTALL)
    for number, host in enumerate(HOSTS, 5):
        block = block.replace(f"10.0.0.{number}", host)
    block = block.replace(
        "stream {", f"stream {{ server {{ listen 4748; proxy_pass {HOSTS[0]}:4747; }}"
    )
    block = block.replace("proxy_pass", f"proxy_bind {PROXY}; proxy_pass")
    subprocess.run(["ip", "address", "add", f"{PROXY}/24", "dev", "eth0"], check=True)
    (folder / "nginx.conf").write_text(
        f"load_module {STREAM}; daemon off; master_process off; pid {folder}/pid; events {{}}\n"
        + block
    )
    command = [str(NGINX), "-e", "stderr", "-c", str(folder / "nginx.conf")]
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.kill()


async def distinv(servers: ServerProcesses, *arguments: str) -> tuple[int, str]:
    command = [sys.executable, "-m", "distinv", *arguments, *servers.client_arguments]
    ran = await anyio.run_process(command, check=False, stderr=subprocess.STDOUT)
    return ran.returncode, ran.stdout.decode()


async def sell_through_a_kill(servers: ServerProcesses, inventory: InventoryClient) -> str:
    """Kill the leader in the middle of a sale, check the stock, and return the leader's name."""
    await inventory.put_item("MUG")
    stocked = await inventory.receive({"MUG": STOCK})
    leader = (await inventory.cluster()).leader
    assert leader is not None

    async def till(number: int) -> None:
        for sale in range(SALES):
            if (number, sale) == (0, SALES // 3):
                await servers[leader].kill()
            await inventory.ship({"MUG": 1})

    async def watch() -> None:
        async for change in inventory.watch(after=stocked.seq):
            if change.seq == stocked.seq + TILLS * SALES:
                return

    with anyio.fail_after(60):
        async with anyio.create_task_group() as group:
            group.start_soon(watch)
            for number in range(TILLS):
                group.start_soon(till, number)
    assert (await inventory.level("MUG")).on_hand == STOCK - TILLS * SALES
    return leader


@pytest.mark.slow
def test_till_behind_a_firewall_sells_through_a_leader_kill(network: Namespaces) -> None:
    async def main() -> None:
        async with ServerProcesses(3, places=network.places, key=new_key()) as servers:
            firewall("meta l4proto != tcp drop")
            client = InventoryClient(
                servers.cluster, key=servers.key, servers=HOSTS[:1], timeout=30
            )
            async with client:
                await sell_through_a_kill(servers, client)
                assert [each.transport for each in client.servers if each.home] == ["tcp"]
            given = ("--servers", ",".join(HOSTS), "--timeout", "1")
            _, said = await distinv(servers, "doctor", *given, "--transport", "udp")
            assert "the servers respond over tcp" in said

    anyio.run(main)


@pytest.mark.slow
@pytest.mark.extended
@pytest.mark.skipif(not STREAM.exists(), reason="nginx or its stream module is not installed")
def test_client_behind_nginx_sells_and_reports_truthfully(
    network: Namespaces, tmp_path: Path
) -> None:
    async def main() -> None:
        async with ServerProcesses(3, places=network.places, key=new_key()) as servers:
            firewall(f"ip daddr 10.213.37.0/24 ip saddr != {PROXY} drop")
            settings = {"key": servers.key, "timeout": 30}
            tunnel = InventoryClient(servers.cluster, servers="127.0.0.1:4748", **settings)
            client = InventoryClient(servers.cluster, servers="127.0.0.1:4747", **settings)
            async with tunnel, client:
                status = await tunnel.cluster()
                assert "unreachable" not in [each.role for each in status.servers]
                assert len(status.unchecked) == 2
                with pytest.raises(Unavailable, match="cannot reach server-2, server-3"):
                    await tunnel.add_key(new_key())

                assert await client.add_key(new_key()) == ()
                killed = await sell_through_a_kill(servers, client)

                async def is_down() -> bool:
                    found = (await client.cluster()).servers
                    return [each.name for each in found if each.role == "unreachable"] == [killed]

                await wait_until(is_down, 30, "the killed server is not shown as unreachable")
            given = ("--servers", "127.0.0.1", "--timeout", "1.5")
            code, said = await distinv(servers, "doctor", *given)
            assert code == 1
            assert re.findall("!!  (.*)", said) == [f"voter {killed} is unreachable"]
            assert "but TCP does" in said

    with nginx(tmp_path):
        anyio.run(main)
