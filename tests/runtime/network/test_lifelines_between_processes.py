"""Real servers replace a killed leader, although only their lifelines can reveal its end."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import anyio
import pytest
from support.polling import eventually
from support.server import lifelines_only
from support.server.lifelines_only import FORKED, holds_lifeline

from distinv import new_key
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import ServerProcess
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted, run_command

pytestmark = pytest.mark.slow

PROGRAM = (lifelines_only.__file__,)
NFT = shutil.which("nft") or shutil.which("nft", path="/usr/sbin")


async def watched_leader(servers: ServerProcesses) -> ServerProcess:
    def is_watched(leader: ServerProcess) -> bool:
        return all(each is leader or holds_lifeline(each, leader) for each in servers.servers)

    await eventually(lambda: any(map(is_watched, servers.servers)))
    return next(filter(is_watched, servers.servers))


async def sell_through_a_kill(servers: ServerProcesses, leader: ServerProcess) -> None:
    async with servers.client() as till:
        await till.put_item("MUG")
        await till.receive({"MUG": 2})
        await leader.kill()
        await till.ship({"MUG": 1})
        assert await till.available("MUG") == 1


@pytest.mark.parametrize(
    "options", [{}, {"transport": "tcp"}, {"backend": "trio"}, {"steered": True}], ids=str
)
def test_lifelines_reveal_a_kill(options: dict) -> None:
    async def run() -> None:
        async with ServerProcesses(3, program=PROGRAM, **options) as servers:
            await sell_through_a_kill(servers, await watched_leader(servers))

    anyio.run(run)


@pytest.mark.parametrize("options", [{}, {"transport": "tcp"}, {"backend": "trio"}], ids=str)
def test_forked_child_does_not_hide_the_end(options: dict, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("FORK_REQUEST", str(tmp_path / "fork-"))

    async def run() -> None:
        async with ServerProcesses(3, program=PROGRAM, **options) as servers:
            leader = await watched_leader(servers)
            (tmp_path / f"fork-{leader.pid}").touch()
            await eventually(lambda: FORKED in leader.log)
            pipe = leader._process.stdin
            leader._process.stdin = None  # Closing it would end the child.
            with pipe:
                await sell_through_a_kill(servers, leader)
                await leader.start()  # The child must not occupy the port.

    anyio.run(run)


# --- between hosts ----------------------------------------------------------------------------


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


def filter_servers(network: Namespaces, rules: str) -> None:
    for place in network.places:
        subprocess.run([*place.prefix, str(NFT), "-f", "-"], input=rules, text=True, check=True)


@pytest.mark.parametrize("prefix", ["fd00", "fe80"])
def test_lifelines_reveal_a_kill_on_ipv6(network: Namespaces, prefix: str) -> None:
    for number, host in enumerate([*network._hosts, network._clients], 1):
        commands = ["-4 addr flush dev eth0", "-6 addr flush dev eth0"]
        for each in dict.fromkeys(["fe80", prefix]):
            commands.append(f"addr add {each}::{number}/64 dev eth0 nodad")
        for command in commands:
            run_command("ip", "-n", host, *command.split())

    async def run() -> None:
        hosts = {"places": network.places, "key": new_key()}
        async with ServerProcesses(3, program=PROGRAM, **hosts) as servers:
            await sell_through_a_kill(servers, await watched_leader(servers))

    anyio.run(run)


PUBLISHED_AS_14747 = """
table ip published {
    chain in { type filter hook prerouting priority raw;
        udp dport 4747 drop; tcp dport 4747 drop
        udp dport 14747 udp dport set 4747; tcp dport 14747 tcp dport set 4747
    }
    chain out { type filter hook postrouting priority 0;
        udp sport 4747 udp sport set 14747; tcp sport 4747 tcp sport set 14747
    }
}"""


def test_lifelines_reveal_a_kill_behind_nat(network: Namespaces) -> None:
    filter_servers(network, PUBLISHED_AS_14747)

    async def run() -> None:
        hosts = {"places": network.places, "key": new_key()}
        async with ServerProcesses(3, program=PROGRAM, **hosts) as servers:
            await sell_through_a_kill(servers, await watched_leader(servers))
            listed = (await servers.watcher.cluster()).servers
            assert {server.address[1] for server in listed if server.address} == {14747}

    anyio.run(run)


@pytest.mark.parametrize("verdict", ["drop", "reject with tcp reset"])
def test_followers_report_a_blocked_port_until_it_is_opened(network, verdict: str) -> None:
    chain = f"chain in {{ type filter hook input priority 0; tcp dport 4747 {verdict}; }}"
    filter_servers(network, f"table inet blocked {{ {chain}; }}")

    async def run() -> None:
        async with ServerProcesses(3, places=network.places, key=new_key()) as servers:

            async def are_lacking(count: int) -> bool:
                replies = await servers.watcher.status()
                return sum(reply.lacks_lifeline for reply in replies) == count

            await eventually(lambda: are_lacking(2), every_s=0.1)
            filter_servers(network, "delete table inet blocked")
            await eventually(lambda: are_lacking(0), every_s=0.1)
            assert not any("its process is gone" in server.log for server in servers.servers)

    anyio.run(run)
