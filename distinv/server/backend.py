"""The parts of a server that depend on where its log is kept. An engine chooses them once."""

from __future__ import annotations

from collections.abc import Callable

from attrs import frozen

from distinv.core.node import Node
from distinv.core.sequencer import Sequencer
from distinv.election.api import ElectionContext, ElectionFactory
from distinv.server.context import Startup, plugin_random
from distinv.server.control import Control
from distinv.server.front import Front
from distinv.server.neighbours import Neighbours


@frozen
class Backend:
    """The defaults rely on a leader: while it serves, no other server has applied more."""

    make_node: Callable[[Startup], Sequencer]
    front: type[Front] = Front
    control: type[Control] = Control
    neighbours: type[Neighbours] = Neighbours


def consensus_backend(election: ElectionFactory, joins: int) -> Backend:
    """Return the backend of servers that replicate the log among themselves."""

    def make_node(startup: Startup) -> Node:
        settings, timing, random = startup.settings, startup.config.timing, startup.random
        return Node(
            self_id=startup.self_id,
            server_name=settings.server_name,
            cluster_name=settings.cluster_name,
            expect=settings.expect,
            recovered=startup.recovered,
            applied=startup.machine.position.index,
            election_label=settings.election_label,
            election=election(ElectionContext(startup.self_id, plugin_random(random), timing)),
            timing=timing,
            limits=startup.config.limits,
            random=random,
            now=startup.now,
            preempt=settings.preempt,
            protocol=startup.endpoint.speaks[1],
            has_client_data=startup.machine.has_client_data,
            joins=joins,
        )

    return Backend(make_node)
