"""Two clusters with the same name under partitions, packet loss, crashes and occasional commands.

A cluster with a committed command must never be archived, and no command may commit after a
cluster's final entry. Once the faults stop, one cluster remains, or two if clients used both.
"""

import pytest
from support.server.virtual_cluster import log_of
from support.sweeps import sweep

from distinv import config
from distinv.core.events import Submit
from distinv.entry import EntryKind, NodeId
from distinv.server.peers.dissolving import Dissolved
from distinv.storage.memory import MemoryStorage
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import Faults, VirtualNetwork
from distinv.wire.batch import OpenCommand

SECOND_US = 1_000_000
STEP_US = 20_000
STORM_US = 12 * SECOND_US
TIMEOUT_US = 240 * SECOND_US
GROUPS = {77: (1, 2, 3), 88: (4, 5, 6)}


class Record:
    """Tracks which clusters have committed commands and which have dissolved."""

    def __init__(self) -> None:
        self.used: set[int] = set()
        self.ended: set[int] = set()

    def on_applied(self, cluster_id: int, kind: int) -> None:
        if kind == EntryKind.COMMANDS:
            assert cluster_id not in self.ended, "a command was applied after the final entry"
            self.used.add(cluster_id)
        elif kind == EntryKind.DISSOLVED:
            assert cluster_id not in self.used, "a cluster with commands was dissolved"
            self.ended.add(cluster_id)

    def on_set_aside(self, cluster_id: int) -> None:
        assert cluster_id not in self.used, "a cluster with commands was archived"
        assert cluster_id in self.ended, "a cluster was archived without a final entry"


class Resident(Server):
    """A server with a slow disk that restarts uninitialized once its cluster has dissolved."""

    network: FaultyNetwork

    def __init__(self, network: FaultyNetwork, number: int, cluster_id: int) -> None:
        log = log_of(cluster_id, GROUPS[cluster_id][0], has_client_data=False, voters=3)
        super().__init__(network, number, log, node=number, election="silent")
        self.kept: list[Dissolved] = []
        self.start()

    def restart(self) -> None:
        if self.alive:
            self.crash()
        self.start(remembered=self.kept)

    def apply_next(self) -> None:
        entry = self.engine.node.log.body(self.machine.position.index + 1)
        super().apply_next()
        self.network.record.on_applied(self.engine.cluster_id, entry.kind)

    def turn(self) -> None:
        self.sync_us = self.network.random.choice((1, 1, 1, 1, 1, 2, 3)) * STEP_US
        super().turn()
        if (gone := self.engine.reset_reason(self.network.now)) is not None:
            self.network.record.on_set_aside(gone.cluster_id)
            self.kept.append(gone)
            self.crash()
            self.id, self.storage = NodeId(self.id + 100), MemoryStorage()
            self.start(remembered=self.kept, joins=gone.successor)


class FaultyNetwork(VirtualNetwork):
    def __init__(self, seed: int) -> None:
        super().__init__(seed, config=config.test())
        self.faults = Faults(loss_percent=self.random.choice((0, 5, 20)), delay_us=(100, STEP_US))
        self.record = Record()
        self.servers = [
            Resident(self, number, cluster_id)
            for cluster_id, numbers in GROUPS.items()
            for number in numbers
        ]
        self.partition(self.servers[:3], self.servers[3:])
        users = self.random.choice(((), (77,), (88,), (77, 88), (88,), (77,)))
        self.uses = [(self.random.randrange(STORM_US), each) for each in users]

    def inject_faults(self) -> None:
        """Submit the scheduled commands, and inject a random fault about once a second."""
        random = self.random
        for at, cluster_id in list(self.uses):
            if self.now >= at and self._use(cluster_id):
                self.uses.remove((at, cluster_id))
        for server in self.servers:
            if server.alive and server.engine.node.log.dissolved is not None:
                # This is the worst moment, and the command must be rejected.
                self._open_session(server)
        if random.random() > STEP_US / SECOND_US:
            return
        server = random.choice(self.servers)
        match random.choice(("cut", "heal", "heal", "crash", "restart", "restart")):
            case "cut":
                side = [each for each in self.servers if random.randrange(2)]
                self.blocked.clear()
                self.partition(side, [each for each in self.servers if each not in side])
            case "heal":
                self.blocked.clear()
            case "crash" if server.alive:
                server.crash()
            case _:
                server.restart()

    def _use(self, cluster_id: int) -> bool:
        """Open a session in the cluster. Return False if it has no serving leader."""
        for server in self.servers:
            engine = server.engine
            if server.alive and engine.cluster_id == cluster_id and engine.node.serving:
                self._open_session(server)
                return True
        return False

    def _open_session(self, server: Resident) -> None:
        server.engine._step(Submit((OpenCommand(self.now, "till"),)), self.now)
        server.wake()

    def clear(self) -> None:
        """Stop all faults and restart every server, so that only persistent state remains."""
        self.faults, self.uses = Faults(), []
        self.blocked.clear()
        for _ in range(2):
            for server in self.servers:
                server.restart()
            self.run(5 * SECOND_US)

    @property
    def clusters(self) -> set[int]:
        return {server.engine.cluster_id for server in self.servers}

    def has_converged(self) -> bool:
        """Return whether all servers are in one cluster, or in the clusters that clients used."""
        leading = {
            server.engine.cluster_id for server in self.servers if server.engine.node.serving
        }
        wanted = self.record.used or leading
        return self.clusters == leading == wanted and (
            len(wanted) == 1 or len(self.record.used) > 1
        )


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(3, 11), default=1))
def test_same_named_clusters_converge_after_faults(seed: int) -> None:
    network = FaultyNetwork(seed)
    while network.now < STORM_US:
        network.run(STEP_US)
        network.inject_faults()
    network.clear()
    assert network.run(TIMEOUT_US, network.has_converged), (network.clusters, network.record.used)
