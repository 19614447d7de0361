"""A copy behind a slow line receives each entry about once, and leaves room for the tills."""

from random import Random

import pytest
from attrs import evolve
from support.server.virtual_cluster import MS, Till, first_entry

from distinv.api import calls, query_builders
from distinv.config import SECOND, Config, Limits
from distinv.testing.virtual_hosts import Client, Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.transport.api import Address

pytestmark = pytest.mark.slow

NAME_BYTES = 240
ITEMS_PER_COMMAND = 500


class Chain(VirtualNetwork):
    """A voter in the office, and a learner and a till behind a line with a round trip of 100 ms."""

    def __init__(self, *, buffer_us: int = 200 * MS, **limits: int) -> None:
        super().__init__(config=Config(limits=Limits(voters_min=1, voters_max=1, **limits)))
        self.bytes_per_s = 125_000
        self.buffer_us = buffer_us
        self.is_down = False
        self.carried_bytes = self.dropped_bytes = self.imported_bytes = 0
        self._free_at = {True: 0, False: 0}
        self.office = Server(self, 1, [first_entry(7, {1: 1})], node=1)
        self.copy = Server(self, 2, expect=3)
        self.copy.settings = evolve(self.copy.settings, never_vote=True)
        self.till = Till(self)
        self.importer = Client(self, ("10.0.1.2", 6_000))
        self.intercept = self._cross
        self.office.start()
        self.copy.start()
        self.run(3 * SECOND)

    def _cross(self, source: Address, destination: Address, data: bytes) -> bool:
        branch = (self.copy.address, self.till.address)
        is_inbound = destination in branch
        if is_inbound == (source in branch):
            return True
        if self.is_down:
            return False
        starts_at = max(self._free_at[is_inbound], self.now)
        if starts_at - self.now > self.buffer_us:
            self.dropped_bytes += len(data)
            return False
        if is_inbound:
            self.carried_bytes += len(data)
        self._free_at[is_inbound] = starts_at + len(data) * SECOND // self.bytes_per_s
        self.at(self._free_at[is_inbound] + 50 * MS, self.deliver, source, destination, data)
        return False

    def import_items(self, commands: int) -> None:
        random = Random(1)
        for number in range(commands):
            items = []
            for line in range(ITEMS_PER_COMMAND):
                name = random.randbytes(NAME_BYTES // 2).hex()
                items += calls.put_item(f"{number}-{line}", name=name).operations
            command = calls.together(items, None).encode()
            self.imported_bytes += len(command)
            call = self.importer.session.submit(command, self.now, self.now + 10 * SECOND)
            assert self.importer.wait(call).error is None

    def use_till(self) -> None:
        till = self.till
        assert till.wait(till.ask(query_builders.list_locations(), linearizable=True)).error is None
        assert till.wait(till.submit(calls.put_item("MUG"))).error is None

    def catch_up(self, needed_bytes: int) -> None:
        """Use the till until the copy has the import, and check the cost."""
        seq = self.office.machine.seq
        deadline = self.now + 5 * SECOND + 2 * needed_bytes * SECOND // self.bytes_per_s
        while self.copy.machine.seq < seq:
            assert self.now < deadline
            self.use_till()
            self.run(200 * MS)
        self.run(3 * SECOND)  # Any duplicates are still on their way.
        assert self.carried_bytes < 1.4 * needed_bytes
        assert self.dropped_bytes < 2 * self.config.limits.link_window_bytes


@pytest.mark.parametrize("buffer_us", [100 * MS, 200 * MS, 5 * SECOND])
def test_live_entries_cross_a_slow_line_once(buffer_us: int) -> None:
    chain = Chain(buffer_us=buffer_us)
    chain.use_till()
    chain.import_items(12)
    chain.catch_up(chain.imported_bytes)


@pytest.mark.parametrize("outage_us", [3 * SECOND, 40 * SECOND])
def test_entries_cross_a_slow_line_once_after_an_outage(outage_us: int) -> None:
    chain = Chain()
    chain.use_till()
    chain.is_down = True
    chain.import_items(12)
    chain.run(outage_us)
    chain.is_down = False
    chain.catch_up(chain.imported_bytes)


@pytest.mark.parametrize("outage_us", [500 * MS, 2 * SECOND, 5 * SECOND, 15 * SECOND])
def test_entries_cross_a_slow_line_once_if_an_outage_interrupts_them(outage_us: int) -> None:
    chain = Chain()
    chain.use_till()
    chain.import_items(12)
    chain.run(2 * SECOND)
    chain.is_down = True
    chain.run(outage_us)
    chain.is_down = False
    chain.catch_up(chain.imported_bytes)


def test_snapshot_crosses_a_slow_line_once() -> None:
    chain = Chain(log_keep_entries=1, log_keep_bytes=1)
    chain.use_till()
    chain.is_down = True
    chain.import_items(6)
    chain.run(60 * SECOND)
    chain.is_down = False
    fetch = chain.copy.engine.maintenance.fetch
    assert chain.run(10 * SECOND, lambda: fetch.has_begun)
    chain.catch_up(fetch._head.size_bytes)


def test_new_reader_leaves_a_lagging_copy_for_the_distant_leader() -> None:
    chain = Chain()
    chain.import_items(12)
    chain.till = Till(chain)
    chain.use_till()
    assert chain.copy.id in chain.till.homes
    assert chain.copy.machine.seq < 12
