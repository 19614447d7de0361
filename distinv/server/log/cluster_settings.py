"""Cluster settings: the protocol version and shared limits, recorded in the log.

The settings change at a single log position, marked by a `ClusterSettings`. Once all servers
support the new settings, the leader appends them together with its next commands, ahead of those
commands. A cluster that never receives a command records no settings.

An operation of a newer protocol is accepted only after that protocol's `ClusterSettings` has been
applied.

Invariants of the limits:

1. A recorded limit changes only to a value that a user has named. An omitted option names none.
2. An option changes it only if a majority of the voters has that option (on a shared log, all
   running servers), and if no `LimitChange` has set the limit.
"""

from __future__ import annotations

from collections.abc import Callable

from distinv._util.hosts import format_address
from distinv._util.throttle import Throttle
from distinv.core.events import NotAppended
from distinv.core.sequencer import LimitOptions, Sequencer
from distinv.entry import NO_BALLOT, NodeId
from distinv.server.context import Context
from distinv.server.store.machine import Machine
from distinv.wire.batch import (
    ClusterSettings,
    KeyDrop,
    LimitChange,
    LogCommand,
    PluginSwitch,
    Revocation,
)
from distinv.wire.events import Incoming
from distinv.wire.messages import Beacon
from distinv.wire.shared_limits import (
    Limit,
    changed,
    differences,
    encode_limits,
    given_limits,
    ineffective_limits,
    with_shared_limits,
)
from distinv.wire.versions import Since

_COMMAND_SINCE: dict[type, int] = {
    Revocation: Since.REVOCATIONS,
    KeyDrop: Since.KEY_DROPS,
    PluginSwitch: Since.SWITCHES,
    LimitChange: Since.LIMIT_CHANGES,
}
"""The protocol version that must be in effect before each type of command may enter the log."""


class SettingsProposer:
    def __init__(self, node: Sequencer, supporters: Callable[[Limit], list[NodeId]]) -> None:
        self._node = node
        self._supporters = supporters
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
            # Record limits before the first command, because a later server may not be given them.
            has_limits = first and encode_limits(node.limit_options.wanted)
            newest = min(newest, max(required, Since.CLUSTER_SETTINGS if has_limits else 0))
        protocol = max(present.protocol, newest)
        if protocol < required:
            early = [each for each in commands if _COMMAND_SINCE.get(type(each), 0) > protocol]
            node.emit(NotAppended(tuple(early), "no_leader"))
            commands = [each for each in commands if each not in early]
        if not node.serving or protocol < Since.CLUSTER_SETTINGS:
            return commands
        pending = node.limit_options.pending or ()
        if not pending and present.protocol == node.protocol:  # This server supports nothing newer.
            self.settled_in = node.leader_ballot
        limits = encode_limits(node.limit_options.wanted, protocol) if first else present.limits
        if agreed := [each for each in pending if node.limits_agree(self._supporters(each))]:
            limits = encode_limits(with_shared_limits(node.limits, (*limits, *agreed)), protocol)
        wanted = ClusterSettings(protocol, limits)
        if wanted == present or not may_change or (node.leader_ballot, wanted) == self._proposed:
            return commands
        self._proposed = node.leader_ballot, wanted
        return [wanted, *commands]


def follow_limits(context: Context) -> None:
    """Compare the server's options with the recorded limits, and update `limit_options`."""
    machine = context.machine
    if machine.cluster_settings.protocol < Since.CLUSTER_SETTINGS:
        return
    recorded, chosen = machine.cluster_settings.limits, dict(machine.chosen_limits)
    given = given_limits(context.limits)
    differing = [each for each in given if changed(recorded, [each]) != recorded]
    pending = tuple([each for each in differing if each.number not in chosen])
    wanted = changed(recorded, pending)
    context.node.limit_options = LimitOptions(with_shared_limits(context.limits, wanted), pending)
    if ignored := differences(changed(recorded, given), wanted, there="in the cluster"):
        context.log(f"`distinv limits` overrides this server's option: {ignored}", "warning")
    if problem := ineffective_limits(given):
        context.log(f"an option of this server has no effect on commands: {problem}", "warning")


class OtherLimits:
    """The limits in other servers' beacons. An excluded server behaves as if it were cut off."""

    def __init__(self, context: Context) -> None:
        timing, limits = context.timing, context.limits
        self._endpoint = context.endpoint
        self._node = context.node
        self._max_servers = limits.servers_max
        self._log = context.log
        self._alarms = Throttle(timing.alarm_us, limits.servers_max)
        self.servers: dict[NodeId, None] = {}
        """Servers whose messages are ignored."""
        self._beacons: dict[NodeId, Beacon] = {}

    def supporters(self, limit: Limit) -> list[NodeId]:
        """Return the peers that have this pending limit. Older ones have it unless excluded."""
        excludes = self._node.limit_options.excludes
        return [
            peer
            for peer, beacon in self._beacons.items()
            if limit in (beacon.pending_limits or ())
            or (beacon.newest_protocol < Since.LIMIT_CHANGES and not excludes(beacon))
        ]

    def on_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        """Check the limits announced by a server of this cluster or by an uninitialized server."""
        peer = incoming.peer
        present = incoming.fresh or incoming.known
        if not present and self._endpoint.connected(peer):
            return  # The beacon is from an earlier process.
        if peer not in self._beacons and len(self._beacons) >= self._max_servers:
            oldest = next(iter(self._beacons))
            del self._beacons[oldest]
            self.servers.pop(oldest, None)
        self._beacons[peer] = beacon
        if not self._node.limit_options.excludes(beacon):
            self.servers.pop(peer, None)
            return
        self.servers[peer] = None
        if self._alarms.allows((peer, beacon.limits), now):
            address = format_address(incoming.address)
            own = encode_limits(self._node.limit_options.wanted)
            self._log(
                f"ignoring server {beacon.server_name} at {address} because its limits "
                f"differ: {differences(own, beacon.limits)}. Configure the same limits on "
                "all servers of the cluster and restart them",
                "error",
            )
