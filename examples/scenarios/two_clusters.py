"""Two clusters with the same name discover each other.

    python examples/scenarios/two_clusters.py --json

Six servers start in two isolated groups and form two clusters, both named "twins". Each group is
then given the other's addresses, as if their networks had been connected.

In the first scenario, both clusters have recorded sales. They cannot be merged, so both log an
alarm and continue separately. In the second scenario, one cluster is unused. It dissolves, and its
servers join the other. The example checks the alarms and the final stock.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import logging
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

import anyio
from attrs import define, evolve, field
from stage import Log, Report, describe, run_example, show, verify_data_dirs

from distinv import Cluster, InventoryClient
from distinv.config import lan
from distinv.discovery.api import DiscoveryContext
from distinv.transport.api import Address, Datagram
from distinv.wire.messages import StatusReply

SERVERS = 3
"""Number of servers in each group."""
MAX_WAIT_S = 60.0
POLL_S = 0.02
ALARM = "another cluster is also named"

CONFIG = evolve(lan(), timing=evolve(lan().timing, beacon_us=500_000, promote_after_us=500_000))
"""Shorter beacon and promotion intervals than the default, to speed up the example."""


@define(eq=False)
class AddressBook:
    """A discovery plugin that announces servers to a list of addresses, which may grow."""

    addresses: list[Address] = field(factory=list)

    async def open(self, context: DiscoveryContext) -> AddressBook:
        return self

    def targets(self) -> Sequence[Address]:
        return tuple(self.addresses)

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Do nothing, because announcements arrive at each server's own address."""

    async def aclose(self) -> None:
        pass


@define(eq=False)
class Group:
    """A group of servers that know each other's addresses."""

    name: str
    book: AddressBook = field(factory=AddressBook)
    servers: list[Cluster] = field(factory=list)

    async def start(self, directory: Path, stack: AsyncExitStack) -> None:
        for number in range(1, SERVERS + 1):
            name = f"{self.name}-{number}"
            server = Cluster(
                "twins",
                data_dir=directory / name,
                server_name=name,
                bind="127.0.0.1:0",
                expect=SERVERS,
                discovery=self.book.open,
                config=CONFIG,
            )
            await stack.enter_async_context(server)
            self.servers.append(server)
            self.book.addresses.append(server.address)
        for server in self.servers:
            await server.ready()

    def client(self) -> InventoryClient:
        return InventoryClient("twins", servers=self.book.addresses[:SERVERS], config=CONFIG)

    @property
    def cluster_ids(self) -> set[int]:
        return {server.status().cluster_id for server in self.servers}


class Alarms(logging.Handler):
    """Collects the duplicate-cluster alarm logged by each server."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.messages: dict[str, str] = {}

    def emit(self, record: logging.LogRecord) -> None:
        name, _, text = record.getMessage().partition(": ")
        if ALARM in text:
            self.messages[name] = text


async def until(condition: Callable[[], bool]) -> bool:
    with anyio.move_on_after(MAX_WAIT_S):
        while not condition():
            await anyio.sleep(POLL_S)
        return True
    return False


def connect(one: Group, other: Group) -> None:
    ones, others = list(one.book.addresses), list(other.book.addresses)
    one.book.addresses += others
    other.book.addresses += ones


async def trade(group: Group, received: int, sold: int, log: Log) -> None:
    async with group.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": received})
        await inventory.ship({"MUG": sold})
    log(f"{group.name}: received {received} mugs, sold {sold}")


async def stock(group: Group) -> int:
    async with group.client() as inventory:
        return await inventory.available("MUG")


async def both_have_sold(alarms: Alarms, log: Log) -> tuple[dict[str, str], list[str]]:
    """Connect two clusters that both hold data. Both must log an alarm and stay separate."""
    problems = []
    north, south = Group("north"), Group("south")
    with tempfile.TemporaryDirectory() as directory:
        async with AsyncExitStack() as stack:
            for group in (north, south):
                await group.start(Path(directory), stack)
            await trade(north, 10, 3, log)
            await trade(south, 20, 5, log)
            before = (north.cluster_ids, south.cluster_ids)
            log("connecting the two clusters")
            connect(north, south)
            all_names = {server.server_name for server in (*north.servers, *south.servers)}
            if not await until(lambda: all_names <= set(alarms.messages)):
                problems.append(f"no alarm from {sorted(all_names - set(alarms.messages))}")
            messages = dict(alarms.messages)
            for name in ("north-1", "south-1"):
                log(f"{name}: {messages.get(name, 'no alarm')}")
            if (north.cluster_ids, south.cluster_ids) != before:
                problems.append("a cluster id changed")
            if (await stock(north), await stock(south)) != (7, 15):
                problems.append("stock was merged")
            log("the clusters continue separately, with 7 and 15 mugs")
        problems += await verify_data_dirs(map(Path(directory).joinpath, sorted(all_names)))
    return messages, problems


async def one_is_empty(log: Log) -> tuple[list[StatusReply], str, list[str]]:
    """Connect an unused cluster to one with data. Its servers must join the other cluster."""
    problems = []
    north, south = Group("north"), Group("south")
    with tempfile.TemporaryDirectory() as directory:
        async with AsyncExitStack() as stack:
            for group in (north, south):
                await group.start(Path(directory), stack)
            await trade(north, 10, 3, log)
            stays, goes = north.cluster_ids.copy(), south.cluster_ids.copy()
            log("south is unused; connecting the two clusters")
            connect(north, south)
            servers = [*north.servers, *south.servers]
            if not await until(lambda: south.cluster_ids == stays and converged(servers)):
                problems.append("the unused cluster did not dissolve")
            if await stock(south) != 7:
                problems.append(
                    "the servers of the dissolved cluster do not serve the other cluster's stock"
                )
            for cluster_id in sorted(goes):
                kept = sorted(Path(directory).glob(f"*/dissolved-{cluster_id:016x}"))
                log(f"{len(kept)} servers archived their data from cluster {cluster_id:016x}")
                if len(kept) != SERVERS:
                    problems.append("not every server archived its data")
            async with north.client() as inventory:
                digest = (await inventory.digest()).value
                replies = await inventory.status()
        problems += await verify_data_dirs(
            Path(directory, server.server_name) for server in servers
        )
    if len(replies) != 2 * SERVERS:
        problems.append(f"only {len(replies)} servers replied")
    return sorted(replies, key=lambda reply: reply.name), digest, problems


def converged(servers: Sequence[Cluster]) -> bool:
    """Return whether all servers have applied the same entries and see five voters."""
    statuses = [server.status() for server in servers]
    votes = {sum(each.votes for each in status.servers) for status in statuses}
    return votes == {5} and len({status.applied for status in statuses}) == 1


async def two_clusters(options: argparse.Namespace, log: Log) -> Report:
    alarms, logger = Alarms(), logging.getLogger("distinv")
    logger.addHandler(alarms)
    logger.propagate = False
    try:
        messages, problems = await both_have_sold(alarms, log)
        statuses, digest, more = await one_is_empty(log)
    finally:
        logger.propagate = True
        logger.removeHandler(alarms)
    report = describe(statuses, digest, [*problems, *more])
    show(report, log)
    return report | {"alarms": messages}


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description="Connect two clusters that have the same name.")
    parser.add_argument("--backend", choices=("asyncio", "trio"), default="asyncio")
    parser.add_argument("--json", action="store_true", help="print a JSON report at the end")
    return run_example(parser.parse_args(arguments), two_clusters)


if __name__ == "__main__":
    sys.exit(main())
