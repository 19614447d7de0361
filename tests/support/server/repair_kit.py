"""A small shop in virtual time, and ways to damage its stores."""

from attrs import evolve

from distinv.api import calls, query_builders
from distinv.client.status_assembly import store_problems
from distinv.config import SECOND
from distinv.errors import StoreDamaged
from distinv.inventory.protocol import query_results
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.testing.virtual_hosts import Server
from support.server.virtual_cluster import VirtualCluster, first_entry, level_of, status


class RepairCluster(VirtualCluster):
    """A cluster with five mugs. The commands with seqs 3 to 8 leave that level unchanged."""

    def __init__(self, count=3, *, voters=3, late=0, keep=1_000):
        super().__init__(0)
        self.config = evolve(self.config, limits=evolve(self.config.limits, log_keep_entries=keep))
        log = [first_entry(9, {n: n for n in range(1, voters + 1)})]
        self.servers = [
            Server(self, n, log if n <= voters else (), node=n, expect=9)
            for n in range(1, count + 1)
        ]
        for server in self.servers[: count - late]:
            server.start(endpoint=self.endpoint(server.id))
        self.settle()
        self.run(2 * SECOND)  # The first command then enables the newest protocol.
        self.put_mugs()
        for _ in range(3):
            self.do(calls.receive({"mug": 1}))
            self.do(calls.ship({"mug": 1}))
        self.run((11 if keep < 1_000 else 4) * SECOND)

    def do(self, call):
        """Run a command, and return its error code or None."""
        ended = self.ends(self.till.submit(call))
        if isinstance(ended.error, StoreDamaged):
            return ended.error.code
        assert ended.error is None
        return getattr(decode_outcome(ended.value), "code", None)

    def mugs(self, **options):
        return level_of(self.ends(self.till.ask(query_builders.level("mug"), **options)))[0]

    def ledger_error(self):
        result = query_results.decode_query_result(
            self.ends(self.till.ask(query_builders.ledger())).value
        )
        return getattr(result, "code", None)

    def until_repaired(self, *servers):
        self.until(lambda: all(repairs(each) and not withdrawn(each) for each in servers))
        self.run(3 * SECOND)
        running = self.running
        assert store_problems([*map(status, running)]) == ()
        assert len({each.machine.state_digest() for each in running}) == 1
        assert [each for each in running if each.machine.problems()] == []
        assert {each for each in running if repairs(each)} == set(servers)


def repairs(server):
    return server.engine.maintenance.repairs


def withdrawn(server):
    return server.engine.node.withdrawn


def tamper(server, statement):
    machine = server.machine
    machine.flush()
    assert machine._database.execute(statement).rowcount


def damage_level(server):
    tamper(server, "UPDATE levels SET on_hand = 69 WHERE sku = 'mug'")
    server.machine._load()  # Empty the caches.


def damage_history(server, seq=4):
    tamper(server, f"UPDATE ledger SET actor = 'x' WHERE seq = {seq}")


def scrub_now(server):
    server.engine.repair._scrub_at = 0


def diverge(shop, *servers):
    """Make each server compute another level, which it then stores with a valid checksum."""
    for error, server in enumerate(servers, 1):
        server.machine._tables.level("mug", "main").on_hand += error
    shop.do(calls.receive({"mug": 1}))


def fail_checks(server, count):
    """Make the next checks of a received snapshot fail, as read errors on the server's disk do."""
    verify, failures = server.snapshots.verify, iter(range(count))

    def verify_or_fail(head):
        if next(failures, None) is not None:
            raise StoreDamaged("the snapshot is damaged: database disk image is malformed")
        verify(head)

    server.snapshots.verify = verify_or_fail
