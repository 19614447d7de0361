"""An ending in which newcomers must choose between the simulated cluster and another of its name.

The other cluster and the newcomers run the real code, but outside the checkers, which know only one
history.
"""

from collections.abc import Callable
from typing import Any

from distinv.api import calls, query_builders
from distinv.config import SECOND
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    ClusterId,
    EntryKind,
    Voter,
    VoterSet,
    encode_voters,
    make_entry,
)
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.world import Process, World
from distinv.testing.simulator.scenario import Overdue
from distinv.testing.virtual_hosts import CLUSTER, Client, Server
from distinv.testing.virtual_network import BROADCAST, Host, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.passing_over import PassingOver

_OTHER_ID = ClusterId(7)


class _Bridge(VirtualNetwork):
    """A virtual network whose hosts use the time and the network of a world."""

    def __init__(self, world: World) -> None:
        key = world.key if world.plan.sealed else None
        super().__init__(world.seed, config=world.config, key=key, now=world.now)
        self._world = world
        self.only_broadcasts: set[Address] = set()

    def at(self, time: int, call: Callable[..., object], *arguments: Any) -> None:
        self._world.at(time, self.call_now, call, *arguments)

    def call_now(self, call: Callable[..., object], *arguments: Any) -> None:
        self.now = self._world.now
        call(*arguments)

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        if destination == BROADCAST or source not in self.only_broadcasts:
            self._world.send(source, destination, data)

    def probe(self, address: Address, on_connection_refused: Callable[[], None]) -> None:
        """Leave it to silence to reveal a dead server."""


class _Guest(Process):
    """The process that receives a host's datagrams."""

    def __init__(self, world: World, bridge: _Bridge, host: Host) -> None:
        super().__init__(world, f"guest-{host.address[0]}", host.address)
        self._bridge = bridge
        self.alive = True

    def turn(self) -> None:
        for data, source in self.take_inbox():
            self._bridge.call_now(self._bridge.deliver, source, self.address, data)


class NamesakeEnding:
    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._bridge = _Bridge(cluster.world)
        self._patience_us = PassingOver(cluster.world.timing).patience_us
        self._own_hosts = [server.host for server in cluster.servers]
        self._own_id = max(each.engine.cluster_id for each in cluster.servers if each.engine)

    def run(self) -> None:
        """Raises SafetyViolation or Overdue."""
        engines = [server.engine for server in self._cluster.servers if server.engine is not None]
        if not any(engine.machine.has_client_data for engine in engines):
            self._stay_with_leftover()
        elif self._world.plan.namesake == "leftover":
            self._pass_over_leftover()
        else:
            self._elect_beside_namesake()

    def _stay_with_leftover(self) -> None:
        self._start_other_cluster(voters=3)
        self._start_newcomers(hidden=self._own_hosts, first_id=_OTHER_ID)
        self._read()
        if self._run(2 * self._patience_us, lambda: self._choices() != {_OTHER_ID}):
            raise SafetyViolation("a newcomer turned to a namesake without data")

    def _pass_over_leftover(self) -> None:
        self._start_other_cluster(voters=3)
        self._start_newcomers(hidden=self._own_hosts, first_id=_OTHER_ID)
        self._read()
        self._wait_for(lambda: self._choices() == {self._own_id}, "newcomers to leave a leftover")

    def _elect_beside_namesake(self) -> None:
        cluster = self._cluster
        other = self._start_other_cluster(voters=1)
        self._start_newcomers(hidden=[other.address[0]], first_id=self._own_id)
        for server in cluster.servers_at("leader"):
            server.crash()
            self._world.after(cluster.random.randrange(SECOND), cluster.start, server)
        self._read()
        is_ordinary = self._run(self._patience_us // 2, lambda: bool(cluster.servers_at("leader")))
        self._run(self._patience_us, lambda: False)
        if is_ordinary and self._choices() != {self._own_id}:
            raise SafetyViolation("an ordinary election sent a newcomer to a namesake")
        self._wait_for(self._is_reported, "every server to report the namesake")

    def _is_reported(self) -> bool:
        engines = [server.engine for server in self._cluster.servers if server.engine is not None]
        return all(each.peers.announcer.server_list.namesakes() for each in engines)

    def _start_other_cluster(self, *, voters: int) -> Server:
        """Start one of a cluster's voters. If it is the only one, give the cluster some data."""
        members = tuple(Voter(self._bridge.new_id(), f"other-{n}") for n in range(voters))
        payload = encode_voters(VoterSet(CLUSTER, _OTHER_ID, members))
        entry = make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, payload)
        server = Server(self._bridge, 190, [entry], node=members[0].node)
        server.start()
        self._add(server, hidden=[process.host for process in self._cluster.processes])
        if voters == 1:
            client = Client(self._bridge, ("10.0.1.190", 6_000), targets=lambda: [server.address])
            self._add(client, hidden=[])
            now = self._bridge.now
            client.session.submit(calls.put_item("MUG").encode(), now, now + 20 * SECOND, None)
            self._wait_for(lambda: server.engine.node.has_client_data, "the namesake to get data")
        return server

    def _start_newcomers(self, *, hidden: list[str], first_id: int) -> None:
        """Start a client and an empty server, and hide some hosts until both have chosen."""
        self._client = Client(self._bridge, ("10.0.1.191", 6_000))
        self._server = Server(self._bridge, 191, expect=3)
        self._server.start()
        # Without a handshake, the server makes its choice, but never becomes a member.
        self._bridge.only_broadcasts.add(self._server.address)
        self._add(self._client, hidden=hidden)
        self._add(self._server, hidden=hidden)
        self._wait_for(lambda: self._choices() == {first_id}, "newcomers to find a cluster")
        self._world.heal_network()

    def _read(self) -> None:
        now = self._bridge.now
        query = query_builders.list_locations().encode()
        self._client.session.query(query, now, now + 20 * SECOND, linearizable=True)
        self._client.wake()

    def _choices(self) -> set[int]:
        bootstrap = self._server.engine.node.bootstrap
        assert bootstrap is not None
        return {self._client.endpoint.cluster_id, bootstrap.cluster_id}

    def _add(self, host: Host, *, hidden: list[str]) -> None:
        self._world.add(_Guest(self._world, self._bridge, host))
        for other in hidden:
            self._world.block(host.address[0], other)
            self._world.block(other, host.address[0])

    def _run(self, span_us: int, until: Callable[[], bool]) -> bool:
        is_reached = self._world.run_until(self._world.now + span_us, until)
        self._bridge.now = self._world.now
        return is_reached

    def _wait_for(self, condition: Callable[[], bool], what: str) -> None:
        if not self._run(self._world.plan.progress_us, condition):
            raise Overdue(f"waited in vain for {what}")
