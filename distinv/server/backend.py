"""The server components that depend on where the log is kept, chosen once per engine."""

from collections.abc import Callable

from attrs import frozen

from distinv.core.node import Node
from distinv.core.sequencer import Sequencer, Startup
from distinv.election.api import ElectionFactory
from distinv.server.admin.control import Control
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import Settings, plugin_random
from distinv.server.election_context import election_context
from distinv.server.peers.handler import Peers


@frozen
class LogBackend:
    """The server components that depend on the kind of log (built-in or shared).

    The defaults are for the built-in log. They assume that no server has applied more entries than
    the serving leader.
    """

    make_node: Callable[[Startup], Sequencer]
    client_handler: type[ClientHandler] = ClientHandler
    control: type[Control] = Control
    peers: type[Peers] = Peers


def consensus_backend(settings: Settings, election: ElectionFactory, joins: int) -> LogBackend:
    """Return the backend for servers that replicate the log among themselves."""

    def make_node(startup: Startup) -> Node:
        random = plugin_random(startup.random)
        context = election_context(
            startup.self_id, settings.server_name, startup.log, random, startup.timing
        )
        return Node(
            startup,
            expect=settings.expect,
            election_label=settings.election_label,
            election=election(context),
            preempt=settings.preempt,
            joins=joins,
            awaits_init=settings.awaits_init,
        )

    return LogBackend(make_node)
