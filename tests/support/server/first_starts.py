"""Simulated first starts of whole servers, with clients that sell the only mug at once.

`python tests/support/server/first_starts.py [RUNS [FIRST_SEED]]` runs a campaign. A run fails as
soon as a second cluster exists, even one that would dissolve later.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from random import Random

from distinv.api import calls
from distinv.inventory.protocol.outcomes import Accepted, decode_outcome
from distinv.testing.simulator.commands.campaign import fresh_seeds
from distinv.testing.virtual_hosts import Client, Server
from distinv.testing.virtual_network import BROADCAST, Faults, VirtualNetwork

MS = 1_000
TIMEOUT_US = 60_000 * MS
SALE = (
    calls.put_item("MUG"),
    calls.receive({"MUG": 1}, idempotency_key="opening-stock"),
    calls.ship({"MUG": 1}),
)


class Seller(Client):
    """A client that knows one server, books the opening stock, and tries to sell it."""

    hears_broadcasts = False

    def __init__(self, network: FirstStart, server: Server) -> None:
        super().__init__(network, (server.address[0], 6_000), targets=lambda: [server.address])
        for call in SALE:
            self.sale = self.session.submit(call.encode(), network.now, 10 * TIMEOUT_US)

    def turn(self) -> None:
        super().turn()
        if self.sale in self.completions:
            self.stop()

    @property
    def has_sold(self) -> bool:
        completion = self.completions[self.sale]
        assert completion.error is None, completion.error
        return isinstance(decode_outcome(completion.value), Accepted)


class NewServer(Server):
    network: FirstStart
    seeds: Sequence[Server] = ()
    """The servers in this server's address list. Without any, the server broadcasts."""

    def launch(self) -> None:
        targets = [each.address for each in self.seeds] or [BROADCAST]
        self.start(targets=lambda: targets)

    def turn(self) -> None:
        super().turn()
        network = self.network
        if self.engine.cluster_id:
            network.clusters.add(self.engine.cluster_id)
            assert len(network.clusters) == 1, f"{self.name} is in a second cluster"
            # An earlier client could not write any sooner, and its retries would double the cost.
            if self in (network.servers[0], network.servers[-1]) and self not in network.sellers:
                network.sellers[self] = Seller(network, self)


class FirstStart(VirtualNetwork):
    """Uninitialized servers with the default timing, one for each value in `expects`."""

    def __init__(self, seed: int, expects: Sequence[int], delay_us: int = 20 * MS) -> None:
        super().__init__(seed, Faults(delay_us=(50, delay_us)))
        self.clusters: set[int] = set()
        self.sellers: dict[NewServer, Seller] = {}
        self.servers = [
            NewServer(self, number, expect=expect) for number, expect in enumerate(expects, 1)
        ]

    def launch(self, servers: Sequence[NewServer], within_us: int = MS) -> None:
        for server in servers:
            self.after(self.random.randrange(within_us), server.launch)

    def finish(self, servers: Sequence[NewServer]) -> None:
        """Check that these servers join the cluster, and that one client gets the mug."""
        for each in servers:
            joins = self.run(TIMEOUT_US, lambda server=each: server.alive and server.machine.seq)
            assert joins, f"{each.name} has not joined a working cluster"
        sellers = self.sellers.values()
        assert self.run(TIMEOUT_US, lambda: not any(each.alive for each in sellers)), "a call hangs"
        sales = sum(each.has_sold for each in sellers)
        assert sales == 1, f"the mug was sold {sales} times"


def run_seed(seed: int) -> None:
    """Start 3 to 7 servers that reach each other, with delays of up to 100 ms."""
    random = Random(f"first start {seed}")
    count = random.randint(3, 7)
    expect = random.choice((3, random.randint(0, count)))
    network = FirstStart(seed, [expect] * count, random.choice((1, 20, 100, 100)) * MS)
    servers = network.servers
    first = random.choice((count, random.randint(max(1, expect), count)))
    seeds = random.choice(((), servers, servers[: max(3, first)]))
    for server in servers:
        server.seeds, server.sync_us = seeds, random.choice((100, 2 * MS, 20 * MS))
    network.launch(servers[:first], random.choice((1, 50, 500)) * MS)
    # The others start together: before, during or after the bootstrap.
    network.after(random.randrange(3_000 * MS), network.launch, servers[first:])
    network.finish(servers)
    for server in servers:
        server.crash()


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(description=run_seed.__doc__)
    parser.add_argument("runs", type=int, nargs="?", default=10_000)
    parser.add_argument("first_seed", type=int, nargs="?", default=fresh_seeds(int(time.time()))[0])
    options = parser.parse_args(arguments)
    failed = 0
    for seed in range(options.first_seed, options.first_seed + options.runs):
        try:
            run_seed(seed)
        except AssertionError as problem:
            failed += 1
            print(f"seed {seed} fails: {problem}", flush=True)
    print(f"{options.runs} bootstraps from seed {options.first_seed}, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
