"""What a run looked like from outside: every datagram between servers, and how each server was.

The world reports to a `Recording` if it has one. Nothing here draws a random number or adds to the
run's digest, so a recorded run is the same run.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from attrs import define

from distinv.entry import NodeId

if TYPE_CHECKING:  # the world imports this to record itself
    from distinv.testing.simulator.servers import SimServer
    from distinv.testing.simulator.world import World


@define(eq=False)
class Datagram:
    """One copy of what was sent: a broadcast is one for each server."""

    sent_us: int
    source: str
    """The sender's host, as `Process.host`."""
    target: str
    data: bytes
    arrived_us: int | None = None
    """When a process that ran first got it; None: it was lost."""


class State(NamedTuple):
    """How a server is."""

    role: str = "down"
    """down, starting, blank, follower, candidate, leader"""
    term: int = 0
    leader: NodeId = NodeId(0)
    """Whom it follows, 0 for nobody."""
    is_paused: bool = False
    is_cut_off: bool = False
    """It is in touch with fewer than a majority of the servers, not even by way of others."""


class Change(NamedTuple):
    """From then on a server was so."""

    at_us: int
    host: str
    state: State


class Line(NamedTuple):
    """What a server, the network or the story said in the trace."""

    at_us: int
    who: str
    text: str


class Recording:
    world: World

    def __init__(self) -> None:
        self.datagrams: list[Datagram] = []
        self.changes: list[Change] = []
        self.commits: list[tuple[int, str, int]] = []
        """When which host was the first to know that index committed."""
        self.lines: list[Line] = []
        self.names: dict[str, str] = {}
        """The servers by their hosts, in the order of their numbers."""
        self.owners: dict[int, str] = {}
        """The host of every id; one that lost its disk has several."""
        self.ended_us = 0
        self._servers: tuple[Sequence[SimServer], ...] = ()
        self._under_way: dict[tuple[int, str], Datagram] = {}
        """By the identity of the bytes, which the recording keeps alive, and the target."""
        self._states: dict[str, State] = {}
        self._commit = 0

    def begin(self, world: World, *servers: Sequence[SimServer]) -> None:
        """Watch these lists of servers, which may grow."""
        self.world, world.recording = world, self
        self._servers = servers

    def name_of(self, node: int) -> str:
        """Of the server that has or had that id."""
        return self.names.get(self.owners.get(node, ""), "an unknown server")

    # --- what the world reports ---------------------------------------------------------------

    def sent(self, at_us: int, source: str, target: str, data: bytes) -> None:
        datagram = Datagram(at_us, source, target, data)
        self.datagrams.append(datagram)
        self._under_way[id(data), target] = datagram

    def arrived(self, at_us: int, target: str, data: bytes) -> None:
        datagram = self._under_way.pop((id(data), target), None)  # a second copy finds none
        if datagram is not None:
            datagram.arrived_us = at_us

    def told(self, at_us: int, who: str, text: str) -> None:
        self.lines.append(Line(at_us, who, text))

    def look(self) -> None:
        """Something has happened: write down which servers have changed."""
        world = self.world
        self.ended_us = now = world.now
        servers = [server for group in self._servers for server in group]
        cut_off = _cut_off(world, [server.host for server in servers])
        for server in servers:
            state = _state_of(server, is_cut_off=server.host in cut_off)
            if state != self._states.get(server.host):
                self._states[server.host] = state
                self.names[server.host] = server.name
                self.changes.append(Change(now, server.host, state))
            if server.engine is not None:
                self.owners[server.node_id] = server.host
                commit = server.engine.consensus.commit
                if commit > self._commit:
                    self._commit = commit
                    self.commits.append((now, server.host, commit))


def _cut_off(world: World, hosts: Sequence[str]) -> set[str]:
    """The hosts that are; see `State.is_cut_off`."""
    if not world.has_blocks:
        return set()
    found: set[str] = set()
    for host in hosts:
        side = [host]
        for one in side:  # which grows meanwhile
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
    return State(node.standing.value, node.promised.term, leader, is_paused, is_cut_off)
