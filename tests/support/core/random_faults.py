"""A randomized scenario that injects every kind of fault from one seed, then checks that the
cluster recovers.
"""

from random import Random

from distinv.config import Limits
from distinv.core import events
from distinv.election.api import ElectionFactory
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.testing.simulator.hostile import HOSTILE
from support.core.core_harness import MS, CoreCluster, Server, command

ELECTIONS: tuple[ElectionFactory, ...] = (Bully, Ring, *HOSTILE.values())
RECOVERY_MS = 20_000


class RandomFaults:
    def __init__(
        self,
        seed: int,
        *,
        bootstrapped: bool = True,
        count: int | None = None,
        expect: int | None = None,
    ) -> None:
        self.random = random = Random(f"storm {seed}")
        self.may_split = expect == 0
        tight = Limits(append_window_entries=3, pull_bytes=60, batch_commands=2)
        self.cluster = cluster = CoreCluster(
            count or random.choice((1, 3, 3, 3, 5)),
            learners=random.choice((0, 0, 1)) if bootstrapped else 0,
            limits=random.choice((None, tight)),
            seed=seed,
            bootstrapped=bootstrapped,
            expect=expect,
            election=random.choice(ELECTIONS),
            latency_us=random.choice((50, 300, 3_000)),
            sync_us=random.choice((50, 500, 5_000)),
        )
        loss = random.choice((0.0, 0.05, 0.3))
        stragglers = random.choice((0.0, 0.01, 0.05))
        spread = random.choice((10, 500, 5_000))

        def jitter() -> int:
            if random.random() < stragglers:
                return random.randrange(2_000 * MS)
            return random.randrange(spread)

        cluster.jitter = jitter
        cluster.loss = lambda: random.random() < loss
        batch_us = random.choice((0, 100, 3_000))
        self.number = 0
        self.read = 0
        for server in cluster.servers.values():
            server.batch_us = batch_us
            server.skew_us = random.choice((0, 0, 20_000 * MS))
        self._actions = [
            *[self._submit] * random.choice((5, 30)),
            *[self._ask] * 8,
            *[self._crash] * random.choice((0, 1, 3)),
            *[self._cut] * random.choice((0, 2)),
            *[self._stall] * random.choice((0, 1)),
            *[self._lag] * random.choice((0, 1)),
            *[self._transfer] * random.choice((0, 1)),
            *[self._break_link] * random.choice((0, 1, 2)),
        ]

    def run(self, ms: int = 4_000) -> None:
        cluster, random = self.cluster, self.random
        end = cluster.now + ms * MS
        while cluster.now < end:
            cluster.run(random.randrange(1, random.choice((3, 30, 120))))
            random.choice(self._actions)()
        self._recover()

    # --- faults -------------------------------------------------------------------------------

    def _random_server(self) -> int:
        return self.random.choice(list(self.cluster.servers))

    def _submit(self) -> None:
        for server in self.cluster.servers.values():
            if server.alive:
                self.number += 1
                server.submit(self.number)

    def _ask(self) -> None:
        server = self.cluster[self._random_server()]
        if server.alive:
            self.read += 1
            server.read(self.read)

    def _crash(self) -> None:
        cluster, leader = self.cluster, self.cluster.leader
        server = leader if leader and self.random.random() < 0.5 else cluster[self._random_server()]
        if server.alive:
            server.crash(self.random.randrange(server.pending_writes + 1))
            cluster.after(self.random.randrange(1_500) * MS, self._start, server.id)

    def _start(self, id: int) -> None:
        if not self.cluster[id].alive:
            self.cluster[id].start()

    def _cut(self) -> None:
        random, cluster = self.random, self.cluster
        ways = [
            (one, other)
            for one in cluster.servers
            for other in cluster.servers
            if one != other and random.random() < 0.3
        ]
        cluster.cut(*ways)
        cluster.after(random.randrange(1_500) * MS, lambda: cluster.cuts.difference_update(ways))

    def _stall(self) -> None:
        server = self.cluster[self._random_server()]
        server.stalled = True
        self.cluster.after(self.random.randrange(2_500) * MS, self._end_stall, server.id)

    def _end_stall(self, id: int) -> None:
        server = self.cluster[id]
        server.stalled = False
        if server.alive and server.pending_writes:
            server._start_sync()

    def _lag(self) -> None:
        server = self.cluster[self._random_server()]
        server.late_us = self.random.choice((0, 60, 200, 1_000)) * MS

    def _transfer(self) -> None:
        leader = self.cluster.leader
        if leader is not None:
            leader.turn(events.TransferLeadership(None))

    def _break_link(self) -> None:
        one, other = self._random_server(), self._random_server()
        if one != other and self.cluster[one].alive:
            self.cluster.break_link(one, other)

    # --- recovery -----------------------------------------------------------------------------

    def _recover(self) -> None:
        cluster = self.cluster
        cluster.heal()
        cluster.loss = lambda: False
        cluster.jitter = lambda: 0
        for server in cluster.servers.values():
            server.late_us = 0
            self._end_stall(server.id)
            self._start(server.id)
        if self.may_split:
            cluster.run(5_000)
            return
        leader = cluster.settle(RECOVERY_MS)
        self.number += 1
        leader.turn(events.Submit((command(self.number),)))
        cluster.settle(RECOVERY_MS)
        assert cluster.numbers()[-1] == self.number
        numbers = cluster.numbers()
        assert len(numbers) == len(set(numbers)), "a submission is in the log twice"
        for server in cluster.servers.values():
            assert self._read_in_the_end(server), "a read was not served after recovery"

    def _read_in_the_end(self, server: Server) -> bool:
        """Retry a read until it succeeds. It may fail during a leadership transfer, but not
        forever.
        """
        for _ in range(10):
            self.read += 1
            server.read(self.read)
            if self.cluster.run(1_000, lambda: self.read in server.ready):
                return True
            assert self.read in server.failed, "a read was neither served nor rejected"
        return False
