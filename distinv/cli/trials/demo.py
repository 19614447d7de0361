"""`distinv demo`: sell orders on three servers, kill the leader, and verify the result.

The servers are real processes on this machine, in a separate cluster. Halfway through the orders,
the leader is killed with SIGKILL and restarted. The result is checked by replaying all responses in
seq order against a simple model that is independent of distinv.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, aclosing, suppress
from functools import partial
from hashlib import sha256
from itertools import pairwise
from random import Random
from typing import TYPE_CHECKING, Any

from distinv.cli.options import (
    Commands,
    add_backend,
    add_json,
    background_tasks,
    count,
    positive,
    probability,
    run_on,
    whole,
)
from distinv.cli.output import print_json, print_table, say
from distinv.cli.problems import DONE, REJECTED
from distinv.cli.serving.web import require_web
from distinv.cli.trials.demo_election import read_election, report_election
from distinv.cli.trials.tracebacks import print_tracebacks, tracebacks_on_error
from distinv.errors import ConfigError, DistinvError, InsufficientStock, LogUnavailable

if TYPE_CHECKING:
    from anyio import Event

    from distinv.client.client import InventoryClient
    from distinv.testing.election_report import ElectionReport
    from distinv.testing.log_services import LogService
    from distinv.testing.processes import ServerProcesses, ServerStatus
    from distinv.testing.tracebacks import Tracebacks

_ITEMS = {
    "85123A": "Hanging heart holder",
    "71053": "Metal lantern",
    "84406B": "Cream cupid coat hanger",
    "22423": "Regency cakestand",
    "47566": "Party bunting",
    "21730": "Star T-light holder",
}
_SCARCE = ("85123A", "22423")
"""Items that start with too little stock, so that some orders are rejected."""
_CALLERS_PER_TILL = 4
_LOG_REMOVAL_S = 15


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "demo",
        help="place orders on a local cluster and kill its leader",
        description="Start real servers on this machine, sell orders from concurrent callers, "
        "kill the leader halfway through, and check that nothing was lost or sold "
        "twice.",
    )
    parser.add_argument(
        "--web",
        action="store_true",
        help="instead of placing --orders, run a sample shop and serve its live page on this "
        "machine until Ctrl-C; Enter kills the leader, and s then Enter switches the election",
    )
    parser.add_argument("--servers", metavar="N", type=count, default=3, help="number of servers")
    parser.add_argument("--orders", metavar="N", type=count, default=2_000, help="number of orders")
    parser.add_argument(
        "--election",
        metavar="NAME",
        default="bully",
        help="election plugin, such as bully, ring, FILE.py:CLASS or MODULE:CLASS",
    )
    parser.add_argument(
        "--transport",
        metavar="NAME[:ARGUMENT]",
        help="transport of the servers and clients, such as udp or tcp (default: the servers "
        "listen on both, and all traffic uses UDP)",
    )
    parser.add_argument(
        "--log",
        metavar="URL",
        help="create a temporary shared log at this URL. With `postgresql` or `nats` instead of "
        "a URL, the demo starts three local nodes of that service and also kills the "
        "service's leader",
    )
    add_backend(parser)
    parser.add_argument(
        "--loss",
        metavar="P",
        type=probability,
        default=0.0,
        help="probability of dropping each datagram",
    )
    parser.add_argument(
        "--seed", metavar="N", type=whole, default=1, help="random seed for the orders"
    )
    parser.add_argument(
        "--timeout", metavar="SECONDS", type=positive, default=30.0, help="timeout for each order"
    )
    parser.add_argument(
        "--stay",
        action="store_true",
        help="keep trading slowly until Ctrl-C, so that you can try `distinv web` and `distinv "
        "top`",
    )
    add_json(parser)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    narrate: Callable[[str], None] = (lambda text: None) if options.json else say
    if options.web:
        if options.json:
            raise ConfigError("--web prints no report; omit --json")
        require_web()
    # The HTTP server cannot run on trio. The servers still use the chosen backend.
    backend = "asyncio" if options.web else options.backend
    with tracebacks_on_error() as tracebacks:
        scenario = partial(_run_scenario, options, narrate, tracebacks)
        status = run_on(backend, scenario, use_selector=True)
        if unreported := tracebacks.take():
            print_tracebacks(unreported)
            return REJECTED
    return status


# --- scenario ---------------------------------------------------------------------------------


async def _run_scenario(
    options: argparse.Namespace, say: Callable[[str], None], tracebacks: Tracebacks
) -> int:
    from attrs import asdict

    from distinv.cli.trials import demo_shop
    from distinv.plugins.references import load_choice
    from distinv.testing.processes import ServerProcesses

    load_choice("election", options.election)
    load_choice("transport", options.transport)
    servers = ServerProcesses(
        options.servers,
        election=options.election,
        backend=options.backend,
        loss=options.loss,
        seed=options.seed,
        transport=options.transport,
        program=("-m", "distinv.testing.trial_server"),
        log_level="debug",  # For `read_election`.
        arguments=("--log-format", "json"),
    )
    async with AsyncExitStack() as stack:
        service = None
        if options.log is not None:
            service = await _use_log(options.log, servers, stack, say)
        using = f" with the transport {options.transport}" if options.transport else ""
        say(f"starting {options.servers} servers{using}")
        await stack.enter_async_context(servers)
        who = (
            "all servers are serving"
            if servers.log
            else f"{(await servers.leader()).name} is the leader"
        )
        say(f"the cluster has formed; {who}")
        if options.web:
            await demo_shop.serve_page(servers, Random(options.seed))
            return DONE
        workload = Workload(servers, Random(options.seed), options.orders, options.timeout)
        await workload.open()
        say(f"placing {options.orders} orders from {workload.callers} concurrent callers")
        killer = Killer(servers, options.election, say, service)
        await workload.sell(killer)
        say("all orders are processed; waiting for every server to catch up")
        statuses = await servers.wait_converged()
        problems = await workload.verify(statuses)
        if not options.stay:
            await servers.stop()  # A plugin can also fail while it is closed.
        problems += tracebacks.take()
        kills = sum(server.kills for server in servers.servers)
        report = workload.report(statuses, problems) | {
            "leader_kills": kills,
            "shared_log": servers.log is not None,
            "election": options.election,
            "elections": [asdict(election) for election in killer.elections],
            "transport": options.transport or "udp",
            "backend": options.backend,
            "loss": options.loss,
        }
        (print_json if options.json else _print_report)(report)
        if options.stay:
            await demo_shop.stay(servers, Random(options.seed), list(_ITEMS))
    return REJECTED if problems else DONE


async def _use_log(
    log: str, servers: ServerProcesses, stack: AsyncExitStack, say: Callable[[str], None]
) -> LogService | None:
    """Set up the shared log, and return the log service if the demo started one."""
    import anyio

    from distinv.plugins.manager import Plugins
    from distinv.sharedlog.risks import check_safe_to_create
    from distinv.testing.log_services import log_service

    if log in ("postgresql", "nats"):
        say(f"starting three nodes of {log}")
        service = await stack.enter_async_context(log_service(log))
        servers.log = service.url
        return service
    if "#" in log:
        raise ConfigError("the demo creates and removes its own log; omit #NAME from the URL")
    chosen = Plugins().log(log, servers.cluster)
    opened = await stack.enter_async_context(aclosing(await chosen.open()))
    await opened.last_index()  # Report a bad URL once, before any server starts.
    await check_safe_to_create(opened, chosen.label, accepts_loss=chosen.accepts_loss)

    async def remove() -> None:
        with anyio.move_on_after(_LOG_REMOVAL_S, shield=True):
            while True:
                with suppress(LogUnavailable):
                    await opened.destroy()
                    return
                await anyio.sleep(0.1)
        say(f"could not remove {chosen.label}: the log service is not responding")

    stack.push_async_callback(remove)
    servers.log = log
    return None


class Killer:
    """Task that kills and restarts the leader while orders are in flight."""

    def __init__(
        self,
        servers: ServerProcesses,
        election: str,
        say: Callable[[str], None],
        service: LogService | None = None,
    ) -> None:
        self._servers = servers
        self._election = election
        self._service = service
        self._say = say
        self.elections: list[ElectionReport] = []

    async def run(self, near: Event, now: Event, done: Event, till: InventoryClient) -> None:
        """Kill the leader halfway through the orders.

        Wait for `near` and find the leader. Then wait for `now`, kill the leader, and set `done`.
        """
        await near.wait()
        leader = await self._servers.leader()
        await now.wait()
        if self._servers.log is not None:
            await self._kill_on_log(
                next((s.name for s in till.servers if s.home), leader.name), done
            )
            return
        killed_ns = time.perf_counter_ns()
        await leader.kill()
        done.set()
        self._say(f"halfway: killed the leader, {leader.name}, with SIGKILL")
        if len(self._servers.servers) >= 3:
            successor = await self._servers.leader()
            for line in await read_election(self._servers, self._election, killed_ns):
                self._say(line)
            if report := report_election(self._servers, killed_ns):
                self.elections.append(report)
            self._say(f"{successor.name} has taken over as leader; restarting {leader.name}")
        await leader.start()

    async def _kill_on_log(self, name: str, done: Event) -> None:
        await self._servers[name].kill()
        self._say(f"halfway: killed {name} with SIGKILL while a client was using it")
        if self._service is not None:
            await self._service.kill_leader()
            self._say("also killed the leader of the log service")
        done.set()
        await self._servers[name].start()


class Workload:
    """The demo's workload: its orders, its clients and the responses they received."""

    def __init__(
        self, servers: ServerProcesses, random: Random, orders: int, timeout: float
    ) -> None:
        self._servers = servers
        self._timeout = timeout
        self._orders = _make_orders(random, orders)
        # On average, an order contains a third of the SKUs, with five units of each.
        self._opening = {sku: orders if sku in _SCARCE else 3 * orders for sku in _ITEMS}
        self._half = orders // 2
        self._responses: list[tuple[int, str, bool]] = []
        """One (seq, reference, accepted) tuple for each response that a caller received."""
        self._response_times: list[float] = []
        self._failures: list[str] = []
        self.tills = 3
        self.callers = self.tills * _CALLERS_PER_TILL

    async def open(self) -> None:
        """Receive the opening stock."""
        async with self._servers.client("stockroom") as inventory:
            for sku, name in _ITEMS.items():
                await inventory.put_item(sku, name=name, timeout=self._timeout)
            await inventory.receive(self._opening, reference="opening", timeout=self._timeout)

    async def sell(self, killer: Killer) -> None:
        """Submit every order once, pausing halfway through the orders until the leader is
        killed.
        """
        import anyio

        near, half, killed = anyio.Event(), anyio.Event(), anyio.Event()
        finished = anyio.Event()
        waiting = enumerate(self._orders.items())

        async def call(client: InventoryClient) -> None:
            for number, (reference, lines) in waiting:
                if number >= self._half // 2:
                    near.set()
                if number >= self._half:
                    half.set()
                if number >= self._half + self.callers:
                    await killed.wait()
                await self._order(client, reference, lines)

        async def call_from(tills: list[InventoryClient]) -> None:
            async with anyio.create_task_group() as group:
                for till in tills * _CALLERS_PER_TILL:
                    group.start_soon(call, till)
            finished.set()

        async with AsyncExitStack() as stack:
            tills = [
                await stack.enter_async_context(self._servers.client(f"till-{number}"))
                for number in range(1, self.tills + 1)
            ]
            async with background_tasks() as tasks:
                tasks.start_soon(call_from, tills)
                # An error in a child task would reach the user as an exception group.
                await killer.run(near, half, killed, tills[0])
                await finished.wait()

    async def _order(self, client: InventoryClient, reference: str, lines: dict[str, int]) -> None:
        try:
            receipt = await client.purchase(lines, reference=reference, timeout=self._timeout)
            self._responses.append((receipt.seq, reference, True))
        except InsufficientStock as rejection:
            self._responses.append((rejection.seq or 0, reference, False))
        except DistinvError as error:
            self._failures.append(f"order {reference} failed with {error.code}: {error}")
            return
        self._response_times.append(time.perf_counter())

    # --- verification -------------------------------------------------------------------------

    async def verify(self, statuses: tuple[ServerStatus, ...]) -> list[str]:
        """Return a description of each inconsistency found."""
        stock, problems = self._replay()
        problems = self._failures + problems
        for status in statuses:
            if status.digest != _digest(stock):
                problems.append(f"the stock on {status.name} does not match the responses")
        if len({(status.seq, status.state_digest) for status in statuses}) != 1:
            problems.append("the servers are not in the same state")
        return problems + await self._read_ledger()

    def _replay(self) -> tuple[dict[str, int], list[str]]:
        stock, problems = dict(self._opening), []
        seqs = [seq for seq, _, _ in self._responses]
        if len(seqs) != len(set(seqs)):
            problems.append("two orders were given the same seq")
        for _, reference, accepted in sorted(self._responses):
            lines = self._orders[reference]
            enough = all(stock[sku] >= quantity for sku, quantity in lines.items())
            if enough != accepted:
                problems.append(f"order {reference} received the wrong response")
            if accepted:
                for sku, quantity in lines.items():
                    stock[sku] -= quantity
        return stock, problems

    async def _read_ledger(self) -> list[str]:
        """Check that each accepted order is in the ledger once, at the seq given in its
        response.
        """
        acknowledged = {reference: seq for seq, reference, accepted in self._responses if accepted}
        found: dict[str, set[int]] = {}
        async with self._servers.client("auditor") as inventory:
            async for line in inventory.iter_ledger(timeout=self._timeout):
                if line.kind == "ship":
                    found.setdefault(line.reference or "", set()).add(line.seq)
        wrong = {
            reference
            for reference in acknowledged.keys() | found.keys()
            if found.get(reference) != {acknowledged.get(reference)}
        }
        return [
            f"order {reference}: the ledger does not match the server's response"
            for reference in sorted(wrong)
        ]

    def report(self, statuses: tuple[ServerStatus, ...], problems: list[str]) -> dict[str, Any]:
        times = self._response_times
        gaps = [later - earlier for earlier, later in pairwise(times)]
        accepted = sum(accepted for _, _, accepted in self._responses)
        return {
            "verdict": "wrong" if problems else "ok",
            "problems": problems,
            "digest": statuses[0].digest,
            "servers": [
                {"name": each.name, "seq": each.seq, "digest": each.digest, "role": each.role}
                for each in statuses
            ],
            "orders": len(self._orders),
            "accepted": accepted,
            "refused": len(self._responses) - accepted,
            "write_gap_ms_max": round(1_000 * max(gaps, default=0.0), 1),
        }


def _make_orders(random: Random, count: int) -> dict[str, dict[str, int]]:
    """Return random orders by reference, each with 1 to 3 lines of 1 to 9 units."""
    orders = {}
    for number in range(1, count + 1):
        lines = random.sample(tuple(_ITEMS), random.randint(1, 3))
        orders[f"order-{number}"] = {sku: random.randint(1, 9) for sku in lines}
    return orders


def _digest(stock: dict[str, int]) -> str:
    """Compute the inventory digest independently, from its definition."""
    rows = sorted([sku, on_hand] for sku, on_hand in stock.items() if on_hand)
    return sha256(json.dumps(rows).encode()).hexdigest()[:16]


def _print_report(report: dict[str, Any]) -> None:
    who = "server" if report["shared_log"] else "leader"
    print_table(
        ("server", "role", "seq", "digest"),
        [(each["name"], each["role"], each["seq"], each["digest"]) for each in report["servers"]],
    )
    say(
        f"{report['accepted']} orders sold, {report['refused']} rejected for insufficient stock; "
        f"{report['leader_kills']} {who} killed, longest gap between responses "
        f"{report['write_gap_ms_max']:.0f} ms"
    )
    for problem in report["problems"]:
        say(*f"WRONG: {problem}".splitlines())
    if not report["problems"]:
        say("verdict ok: nothing lost, nothing sold twice, all servers agree")
