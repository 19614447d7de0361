"""Records a run's datagrams and server states, so that a diagram can be drawn later.

Recording does not change the run: it uses no random numbers and does not affect the run's digest.
"""

from collections.abc import Sequence
from typing import NamedTuple

from attrs import define

from distinv.entry import NodeId
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.world import World


@define(eq=False)
class Datagram:
    """A datagram to one recipient. A broadcast is recorded once per server."""

    sent_us: int
    source: str
    """The sender's host, as `Process.host`."""
    target: str
    data: bytes
    arrived_us: int | None = None
    """Time at which the datagram first reached a running process, or None if it was lost."""


class State(NamedTuple):
    """The externally visible state of a server."""

    role: str = "down"
    """One of "down", "starting", "blank", "follower", "candidate" or "leader"."""
    term: int = 0
    leader: NodeId = NodeId(0)
    """Id of the leader that the server follows, or 0."""
    is_paused: bool = False
    is_cut_off: bool = False
    """Whether the server cannot reach a majority, even indirectly."""


class Change(NamedTuple):
    """A server's transition to a new state."""

    at_us: int
    host: str
    state: State


class TraceLine(NamedTuple):
    """One line of the run's trace."""

    at_us: int
    who: str
    text: str


class Window(NamedTuple):
    """A time range of the run, in microseconds of virtual time."""

    since_us: int
    until_us: int

    def holds(self, at_us: int) -> bool:
        return self.since_us <= at_us <= self.until_us

    def __str__(self) -> str:
        return f"{self.since_us / 1e6:.3f} to {self.until_us / 1e6:.3f} s"


class Recording:
    world: World

    def __init__(self) -> None:
        self.datagrams: list[Datagram] = []
        self.changes: list[Change] = []
        self.commits: list[tuple[int, str, int]] = []
        """The (time, host, index) at which each commit index was first seen."""
        self.lines: list[TraceLine] = []
        self.names: dict[str, str] = {}
        """Server names by host, in the order of the server numbers."""
        self.owners: dict[int, str] = {}
        """Maps each server id to its host. A host gets a new id whenever it loses its disk."""
        self.elections: dict[str, object] = {}
        """An instance of each election plugin that has run, by name, to describe its messages."""
        self.ended_us = 0
        self._in_flight: dict[tuple[int, str], Datagram] = {}
        """The datagrams in flight, keyed by `id(data)` and target.

        Python cannot reuse these ids, because the recording keeps each `data` object alive.
        """
        self._states: dict[str, State] = {}
        self._commit = 0

    def begin(self, cluster: SimCluster) -> None:
        """Start recording the cluster's servers, including copies that are made later."""
        self._cluster, self.world = cluster, cluster.world
        self.world.recording = self

    def suspicions(self) -> set[tuple[str, int]]:
        """Return the name and the time of each server that began to suspect its leader."""
        return {(line.who, line.at_us) for line in self.lines if line.text.startswith("suspecting")}

    # --- callbacks from the world -------------------------------------------------------------

    def sent(self, at_us: int, source: str, target: str, data: bytes) -> None:
        datagram = Datagram(at_us, source, target, data)
        self.datagrams.append(datagram)
        self._in_flight[id(data), target] = datagram

    def arrived(self, at_us: int, target: str, data: bytes) -> None:
        datagram = self._in_flight.pop((id(data), target), None)  # None for a duplicate
        if datagram is not None:
            datagram.arrived_us = at_us

    def add_line(self, at_us: int, who: str, text: str) -> None:
        self.lines.append(TraceLine(at_us, who, text))

    def observe(self) -> None:
        """Record any changes of server state. The world calls this after every event."""
        world = self.world
        self.ended_us = now = world.now
        servers = [*self._cluster.servers, *self._cluster.copies]
        cut_off = _cut_off(world, [server.host for server in servers])
        for server in servers:
            state = _state_of(server, is_cut_off=server.host in cut_off)
            if state != self._states.get(server.host):
                self._states[server.host] = state
                self.names[server.host] = server.name
                self.changes.append(Change(now, server.host, state))
            if server.engine is not None:
                self.owners[server.node_id] = server.host
                adapter = server.engine.consensus.election_adapter
                self.elections[adapter.label] = adapter.election
                commit = server.engine.consensus.commit
                if commit > self._commit:
                    self._commit = commit
                    self.commits.append((now, server.host, commit))


def _cut_off(world: World, hosts: Sequence[str]) -> set[str]:
    """Return the hosts that cannot reach a majority, even indirectly."""
    if not world.has_blocks:
        return set()
    found: set[str] = set()
    for host in hosts:
        side = [host]
        for one in side:  # The list grows during the loop.
            side += [
                other
                for other in hosts
                if other not in side
                and not world.is_blocked(one, other)
                and not world.is_blocked(other, one)
            ]
        if 2 * len(side) <= len(hosts):
            found.add(host)
    return found


def _state_of(server: SimServer, *, is_cut_off: bool) -> State:
    if not server.alive:
        return State()
    is_paused = server.paused_until > server.world.now
    if server.engine is None:
        return State("starting", is_paused=is_paused, is_cut_off=is_cut_off)
    node = server.engine.consensus
    leader = node.leader or NodeId(0)
    return State(node.state.value, node.promised.term, leader, is_paused, is_cut_off)
