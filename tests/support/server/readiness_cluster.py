"""A virtual cluster that checks its readiness: if all servers are ready, any one may stop."""

from collections.abc import Callable

from distinv.api import calls
from distinv.core.quorum import is_quorum
from distinv.runtime.instrumentation import tick_of
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing.virtual_hosts import Server
from support.server.virtual_cluster import MS, CheckedServer, VirtualCluster


class ReadinessCluster(VirtualCluster):
    """A cluster whose `wait` checks the invariant after every event."""

    def __init__(self, servers: int, *, late: int = 0, seed: int = 1) -> None:
        super().__init__(servers, late=late, seed=seed)
        self._metrics = ServerMetrics()

    @property
    def followers(self) -> list[Server]:
        """The followers that vote."""
        return [server for server in super().followers if votes(server)]

    def why_not_ready(self, server: Server) -> str:
        self._metrics.on_events([tick_of(server.engine, 0, {})])
        return self._metrics.why_not_ready()

    def unready(self) -> list[Server]:
        return [server for server in self.running if self.why_not_ready(server)]

    def are_all_ready(self) -> bool:
        return not any(map(self.why_not_ready, self.running))

    def check(self) -> None:
        running = self.running
        if len(running) < 3:
            return
        for stopped in running:
            survivors = [server for server in running if server is not stopped]
            ids = [server.id for server in survivors]
            for survivor in survivors:
                # Readiness is checked last, because it costs much more to compute.
                if not is_quorum(survivor.engine.node.sets, ids):
                    assert not self.are_all_ready(), (stopped.name, survivor.name)
                    return

    def wait(self, holds: Callable[[], object], *, ready: list[Server] | None = None) -> None:
        """Run until `holds()`. The servers in `ready` must stay ready."""

        def step() -> object:
            self.check()
            for server in ready or ():
                assert self.why_not_ready(server) == "", server.name
            return holds()

        self.until(step)

    def wait_all_ready(self, *, ready: list[Server] | None = None) -> None:
        self.wait(self.are_all_ready, ready=ready)

    def watch(self, duration_us: int, *, ready: list[Server] | None = None) -> None:
        end = self.now + duration_us
        self.wait(lambda: self.now >= end, ready=ready)

    def open(self, voters: int) -> None:
        """Wait until the cluster has this many voters, and all servers are ready."""
        self.settle()
        self.put_mugs()
        self.wait(lambda: sum(map(votes, self.running)) == voters and self.are_all_ready())
        self.watch(4 * self.timing.heartbeat_us)

    def replace(self, old: Server, *, number: int | None = None) -> Server:
        """Crash a server, and start an empty one at once, by default under the same name."""
        old.crash()
        new = CheckedServer(self, number or int(old.name[1:]), expect=3)
        self.servers[self.servers.index(old)] = new
        new.start()
        return new

    def remove(self, server: Server) -> None:
        self.leader.engine.change_vote(server.id, self.now, votes=False)
        self.leader.wake()

    def sell(self) -> None:
        assert self.ends(self.till.submit(calls.adjust("mug", 1))).error is None

    def slow_down(self, server: Server) -> None:
        """Delay everything that the leader sends to `server`, without causing an election."""
        route = (self.leader.address, server.address)

        def intercept(source, destination, data) -> bool:
            if (source, destination) != route:
                return True
            self.after(100 * MS, self.deliver, source, destination, data)
            return False

        self.intercept = intercept


def votes(server: Server) -> bool:
    return server.engine.node.is_voter(server.id)
