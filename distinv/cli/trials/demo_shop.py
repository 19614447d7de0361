"""The shop that keeps trading for `distinv demo --web` and `distinv demo --stay`."""

from __future__ import annotations

import signal
import sys
import time
from contextlib import suppress
from itertools import count, groupby
from random import Random
from typing import TYPE_CHECKING

import anyio

from distinv._util import platforms
from distinv.cli.options import background_tasks
from distinv.cli.output import say
from distinv.cli.serving.web import http_server, listen
from distinv.cli.trials.demo_election import read_election
from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.errors import ConfigError, DistinvError
from distinv.transport.socket_owners import can_tell_owners

if TYPE_CHECKING:
    from distinv.testing.processes import ServerProcesses

_STOCK = {
    "20725": ("Lunch bag, red spots", 140),
    "21212": ("Paper cake cases, pack of 72", 260),
    "21730": ("Star T-light holder", 18),
    "22086": ("Paper chain kit", 95),
    "22423": ("Regency cakestand", 0),
    "22720": ("Cake tins, set of 3", 64),
    "22960": ("Jam making set with jars", 47),
    "23298": ("Spotty bunting", 120),
    "47566": ("Party bunting", 210),
    "71053": ("Metal lantern", 14),
    "84879": ("Painted bird ornament", 320),
    "85123A": ("Hanging heart holder", 180),
}
"""The name and the opening quantity of each item. The SKUs and names are adapted from Online
Retail (Daqing Chen, UCI Machine Learning Repository, CC BY 4.0).
"""
_REORDER_POINT = 20
_DOWNTIME_S = 15
_POLL_S = 0.1


async def serve_page(servers: ServerProcesses, random: Random) -> None:
    """Stock the shop, and serve its page on loopback until the process stops."""
    from distinv.web.app import LOOPBACK_HOSTS, make_app

    async with servers.client("stockroom", timeout=30) as stockroom:
        await _stock_up(stockroom)
    async with (
        servers.client("page") as client,
        LiveStock(client) as stock,
        background_tasks() as tasks,
    ):
        app = make_app(
            client, needs_credential=False, stock=stock, hosts=LOOPBACK_HOSTS, direct=True
        )
        server = http_server(
            app, signal.SIGINT, signal.SIGTERM, platforms.HANGUP, own_account_only=can_tell_owners()
        )
        try:
            listening = listen("127.0.0.1:8080")
        except ConfigError:
            listening = listen("127.0.0.1:0")
        say("", f"open http://127.0.0.1:{listening.getsockname()[1]}/?servers=1", "")
        say("these options connect any client command to this cluster, for example:")
        say(f"  {_command_line('status', *servers.client_arguments)}", "")
        say(f"press Enter to kill {'a server' if servers.log else 'the leader'}, or Ctrl-C to stop")
        if not servers.log:
            say("type s and press Enter to switch between the bully and ring elections")
        tasks.start_soon(_trade, servers, random, list(_STOCK))
        tasks.start_soon(_follow_input, servers)
        await server.serve(sockets=[listening])


async def stay(servers: ServerProcesses, random: Random, skus: list[str]) -> None:
    """Keep trading in items that exist, and explain how to connect."""
    where = platforms.command_line(servers.client_arguments)
    processes = ", ".join([f"{server.name} is pid {server.pid}" for server in servers.servers])
    for sku in skus:
        await servers.watcher.set_reorder_point(sku, _REORDER_POINT, timeout=30)
    say(
        "",
        "the servers keep running until Ctrl-C. In another terminal, run one of these commands:",
        f"  distinv web {where}",
        f"  distinv top {where}",
        f"then kill a server ({processes}); it restarts after {_DOWNTIME_S} s",
        to=sys.stderr,
    )
    await _trade(servers, random, skus)


async def _stock_up(client: InventoryClient) -> None:
    for sku, (name, _) in _STOCK.items():
        await client.put_item(sku, name=name)
        await client.set_reorder_point(sku, _REORDER_POINT)
    opening = {sku: quantity for sku, (_, quantity) in _STOCK.items() if quantity}
    await client.receive(opening, reference="DN-1000")
    await client.put_location("stockroom")
    await client.transfer({"21212": 100, "84879": 120}, "main", "stockroom")
    await client.reserve({"47566": 12, "22086": 4}, reference="WEB-501", ttl=3600)
    await client.backorder({"22423": 2}, reference="WEB-502")


async def _trade(servers: ServerProcesses, random: Random, skus: list[str]) -> None:
    """Sell twice a second, restock sold-out items, and restart killed servers."""
    last_seen: dict[str, float] = {}
    async with servers.client("till", timeout=1) as till:
        for number in count(1001):
            now, sku = anyio.current_time(), random.choice(skus)
            for server in servers.servers:
                if server.running:
                    last_seen[server.name] = now
                elif now - last_seen.setdefault(server.name, now) > _DOWNTIME_S:
                    server.launch()
                    say(f"{server.name} restarted with pid {server.pid}", to=sys.stderr)
            # The cluster may be down, or the user may have changed the items.
            with suppress(DistinvError):
                if available := (await till.level(sku)).available:
                    lines = {sku: min(available, random.randint(1, 4))}
                    await till.purchase(lines, reference=f"R-{number}")
                elif random.random() < 0.2:
                    await till.receive({sku: 96}, reference=f"DN-{number}")
            await anyio.sleep(0.5)


def _command_line(*arguments: str) -> str:
    """Return a `distinv` command that also works without activating the virtual environment."""
    return platforms.command_line([sys.executable, "-m", "distinv", *arguments])


async def _follow_input(servers: ServerProcesses) -> None:
    """Switch the election for "s", and kill the leader for any other line, until the input ends."""
    while typed := await _read_input():
        # Repeats that piled up count once, so that an impatient user does not lose the quorum.
        for is_switch, _ in groupby(line.strip().lower() == b"s" for line in typed.splitlines()):
            if is_switch:
                await _switch_election(servers)
            else:
                await _kill_leader(servers)


async def _kill_leader(servers: ServerProcesses) -> None:
    try:
        leader = await servers.leader(timeout=5)
        killed_ns = time.perf_counter_ns()
        await leader.kill()
        say(f"killed {leader.name} with SIGKILL; it restarts in {_DOWNTIME_S} s")
        if not servers.log:
            successor = await servers.leader(timeout=5)
            say(*await read_election(servers, await _election_in_use(servers), killed_ns))
            say(f"{successor.name} has taken over as leader")
    except DistinvError:
        say("there is no leader: sales resume when a majority of the servers is back")


async def _switch_election(servers: ServerProcesses) -> None:
    try:
        election = "ring" if await _election_in_use(servers) == "bully" else "bully"
        await servers.watcher.switch(election=election, timeout=5)
        await _wait_for_followers(servers, election)
    except DistinvError as error:
        say(f"the switch was not confirmed: {error}")
        return
    say(f"switched to the {election} election")


async def _wait_for_followers(servers: ServerProcesses, election: str) -> None:
    """Followers switch just after the leader. If it died first, they would use the old election."""
    with anyio.move_on_after(5):
        while True:
            replies = await servers.watcher.status(digest=False, timeout=5)
            if all(reply.election == election for reply in replies):
                return
            await anyio.sleep(_POLL_S)


async def _election_in_use(servers: ServerProcesses) -> str:
    """Ask the servers, because the user may have run `distinv switch` in another terminal."""
    replies = await servers.watcher.status(digest=False, timeout=5)
    return max(replies, key=lambda reply: reply.applied).election


async def _read_input() -> bytes:
    """Return b"" at the end of the input. A thread that blocks on it would delay the exit."""
    with suppress(OSError):
        while sys.stdin is not None:
            await anyio.sleep(_POLL_S)
            typed = platforms.poll_input()
            if typed is not None:
                return typed
    return b""
