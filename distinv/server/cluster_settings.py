"""Cluster settings: the protocol version and shared limits, recorded in the log.

The settings change at a single log position, marked by a `ClusterSettings`. Once all servers
support the new settings, the leader appends them together with its next commands, ahead of those
commands. A cluster that never receives a command records no settings.

An operation of a newer protocol is accepted only after that protocol's `ClusterSettings` has been
applied.
"""

from __future__ import annotations

from collections.abc import Callable

from distinv._util.hosts import format_address
from distinv._util.throttle import Throttle
from distinv.config import Limits, Timing
from distinv.core.events import NotAppended
from distinv.core.sequencer import Sequencer
from distinv.entry import NO_BALLOT, NodeId
from distinv.server.machine import Machine
from distinv.wire.batch import ClusterSettings, KeyDrop, LogCommand, PluginSwitch, Revocation
from distinv.wire.endpoint import Endpoint, Incoming
from distinv.wire.messages import Beacon
from distinv.wire.shared_limits import differences, encode_limits, limits_to_log
from distinv.wire.versions import Since

_COMMAND_SINCE: dict[type, int] = {
    Revocation: Since.REVOCATIONS,
    KeyDrop: Since.KEY_DROPS,
    PluginSwitch: Since.SWITCHES,
}
"""The protocol version that must be in effect before each type of command may enter the log."""


class SettingsProposer:
    def __init__(self, node: Sequencer, limits: Limits) -> None:
        self._node = node
        self._limits = limits
        self.forget()

    def forget(self) -> None:
        """Forget the last proposal, which may not have reached the log if leadership changed."""
        self._proposed = NO_BALLOT, ClusterSettings(0)
        """The settings that this server last proposed, and the ballot in which it did so."""
        self.settled_in = NO_BALLOT
        """The ballot in which the settings were last confirmed as current. They need no further
        check until the ballot changes.
        """

    def prepend_settings(
        self, commands: list[LogCommand], machine: Machine, *, needed: bool = False
    ) -> list[LogCommand]:
        """Return `commands`, preceded by new cluster settings if the settings must change.

        `needed` means that an operation is waiting for a newer protocol. Only then does the leader
        trust the version that an unreachable member last reported, because the member may have been
        downgraded since.

        The version gate may have closed after a command was accepted. If the resulting protocol
        does not allow the command, it is reported as not appended, and its client retries.
        """
        node, present = self._node, machine.cluster_settings
        first = present.protocol < Since.CLUSTER_SETTINGS
        may_change = first or node.may_change_settings
        required = max([_COMMAND_SINCE.get(type(each), 0) for each in commands], default=0)
        newest = node.cluster_protocol if may_change else 0
        if not (needed or node.protocol_confirmed):
            newest = min(newest, required)
        protocol = max(present.protocol, newest)
        if protocol < required:
            early = [each for each in commands if _COMMAND_SINCE.get(type(each), 0) > protocol]
            node.emit(NotAppended(tuple(early), "no_leader"))
            commands = [each for each in commands if each not in early]
        if not node.serving or protocol < Since.CLUSTER_SETTINGS:
            return commands
        wanted = ClusterSettings(protocol, limits_to_log(self._limits, protocol, present.limits))
        if wanted == present and protocol == node.protocol:  # This server supports nothing newer.
            self.settled_in = node.leader_ballot
        if not (first or node.limits_agree):
            wanted = ClusterSettings(protocol, present.limits)
        if wanted == present or not may_change or (node.leader_ballot, wanted) == self._proposed:
            return commands
        self._proposed = node.leader_ballot, wanted
        return [wanted, *commands]


# --- mismatched limits ------------------------------------------------------------------------
# Servers that are configured with different shared limits are excluded.
#
# Each server announces its limits in its beacons and ignores peers whose limits differ. A majority
# with equal limits keeps working, and a misconfigured server behaves as if it were partitioned. The
# limits of a process never change, so a replayed beacon is still accurate for the process that sent
# it.


class OtherLimits:
    def __init__(
        self, endpoint: Endpoint, limits: Limits, timing: Timing, log: Callable[[str, str], None]
    ) -> None:
        """`log(text, level)` logs a message."""
        self._endpoint = endpoint
        self._own = encode_limits(limits)
        self._max_servers = limits.servers_max
        self._log = log
        self._alarms = Throttle(timing.alarm_us, limits.servers_max)
        self.servers: dict[NodeId, None] = {}
        """Servers whose messages are ignored."""

    def on_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        """Check the limits announced by a server of this cluster or by an uninitialized server."""
        peer = incoming.peer
        present = incoming.fresh or incoming.known
        if not present and self._endpoint.connected(peer):
            return  # The beacon is from an earlier process.
        if beacon.limits == self._own or beacon.newest_protocol < Since.LIMITS_REPORTED:
            self.servers.pop(peer, None)
            return
        if peer not in self.servers and len(self.servers) >= self._max_servers:
            del self.servers[next(iter(self.servers))]
        self.servers[peer] = None
        if self._alarms.allows((peer, beacon.limits), now):
            address = format_address(incoming.address)
            self._log(
                f"ignoring server {beacon.server_name} at {address} because its limits "
                f"differ: {differences(self._own, beacon.limits)}. Configure the same limits on "
                "all servers of the cluster and restart them",
                "error",
            )
