"""What all servers agree on, once everybody can: an `Agreement` in the log.

The leader puts it before the first commands that it orders from then on. So it stands at one place
in the log, and a cluster without commands has none. An operation of a later protocol is accepted
only after that protocol's `Agreement` has been applied.
"""

from __future__ import annotations

from collections.abc import Callable

from distinv._util.throttle import Throttle
from distinv.config import Limits, Timing
from distinv.core.sequencer import Sequencer
from distinv.entry import NO_BALLOT, NodeId
from distinv.server.machine import Machine
from distinv.wire.batch import KEY_DROPS_SINCE, Agreement, KeyDrop, LogCommand, Revocation
from distinv.wire.endpoint import Endpoint, Incoming
from distinv.wire.messages import Beacon
from distinv.wire.shared_limits import TOLD_SINCE, differences, told

AGREEMENTS_SINCE = 2
"""The protocol since which a log may hold one."""


class AgreementProposer:
    def __init__(self, node: Sequencer, limits: Limits) -> None:
        self._node = node
        self._limits = told(limits)
        """Of all servers that it reaches: see `other_limits`."""
        self.forget()

    def forget(self) -> None:
        """Serving has begun or ended: what was ordered may not have reached the log."""
        self._asked = NO_BALLOT, Agreement(0)
        """What this server, as the leader of that ballot, has ordered already."""
        self.settled_in = NO_BALLOT
        """As the leader of that ballot it has nothing more to order: no need to call `before`."""

    def before(
        self, commands: list[LogCommand], machine: Machine, *, needed: bool = False
    ) -> list[LogCommand]:
        """The commands, behind what has to be agreed on before they are carried out.

        `needed`: an operation waits for a later protocol. Only such a request may rely on the
        remembered protocol of a silent member, which may have been downgraded since.
        """
        node, present = self._node, machine.agreement
        may_change = present.protocol < AGREEMENTS_SINCE or node.may_change_agreement
        kinds = {type(each) for each in commands}
        newest = node.cluster_protocol if may_change else 0
        if not (needed or KeyDrop in kinds or node.protocol_confirmed):
            newest = min(newest, AGREEMENTS_SINCE if Revocation in kinds else 0)
        protocol = max(present.protocol, newest)
        if protocol < KEY_DROPS_SINCE:
            # A key drop must follow the agreement that allows it. Its client asks again.
            commands = [each for each in commands if not isinstance(each, KeyDrop)]
        wanted = Agreement(protocol, self._limits)
        if not node.serving or protocol < AGREEMENTS_SINCE:
            return commands
        if wanted == present:
            if protocol == node.protocol:  # the newest that it speaks
                self.settled_in = node.leader_ballot
            return commands
        if not may_change or (node.leader_ballot, wanted) == self._asked:
            return commands
        self._asked = node.leader_ballot, wanted
        return [wanted, *commands]


# --- other limits -----------------------------------------------------------------------------
#
# Servers of this cluster that are configured with other shared limits: none takes part with them.
#
# Each says in its beacons what it has, and each leaves out whoever has something else. So a
# majority that agrees goes on, and a server that was configured by mistake has no say, as if it
# were cut off. What a process has never changes: a recorded beacon tells nothing wrong of the
# process that sent it.


class OtherLimits:
    def __init__(
        self, endpoint: Endpoint, limits: Limits, timing: Timing, tell: Callable[[str, str], None]
    ) -> None:
        """`tell(text, level)` takes a line for people."""
        self._endpoint = endpoint
        self._own = told(limits)
        self._most = limits.servers_max
        self._tell = tell
        self._alarms = Throttle(timing.alarm_us, limits.servers_max)
        self.servers: dict[NodeId, None] = {}
        """Whose messages do not count."""

    def on_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        """A server of this cluster, or one without a cluster, says what it has."""
        peer = incoming.peer
        present = incoming.fresh or incoming.known
        if not present and self._endpoint.connected(peer):
            return  # of an earlier process
        if beacon.limits == self._own or beacon.newest_protocol < TOLD_SINCE:
            self.servers.pop(peer, None)
            return
        if peer not in self.servers and len(self.servers) >= self._most:
            del self.servers[next(iter(self.servers))]
        self.servers[peer] = None
        if self._alarms.allows((peer, beacon.limits), now):
            host, port = incoming.address
            self._tell(
                f"takes no part with server {beacon.server_name} at {host}:{port}, which is "
                f"configured otherwise: {differences(self._own, beacon.limits)}. Give all servers "
                "of the cluster the same limits, and start them again",
                "error",
            )
