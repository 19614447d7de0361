"""Execute the node's effects by sending messages or calling other components."""

from collections.abc import Callable
from typing import Any, cast

from attrs import define, field

from distinv.core import events
from distinv.core.leader import Leader
from distinv.core.node import Node
from distinv.entry import ClusterId, NodeId
from distinv.errors import CorruptLog
from distinv.server.admin.leaving import LEAVE_REQUEST_ID, Leaving
from distinv.server.admin.requests import AdminRequests
from distinv.server.admin.switch_requests import SwitchRequests
from distinv.server.applier import Applier
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import Context
from distinv.server.election_trace import ElectionTrace
from distinv.server.log.cluster_settings import SettingsProposer
from distinv.server.log.multicaster import Multicaster
from distinv.server.peers.announcer import Announcer
from distinv.server.store.maintenance import Maintenance
from distinv.transport.api import Address
from distinv.wire.batch import PluginSwitch, Revocation
from distinv.wire.messages import Append, PullReply


@define(eq=False)
class Effects:
    context: Context
    client_handler: ClientHandler
    admin: AdminRequests
    switches: SwitchRequests
    announcer: Announcer
    multicaster: Multicaster
    maintenance: Maintenance
    proposer: SettingsProposer
    leaving: Leaving
    applier: Applier
    probes: list[tuple[NodeId, Address]] = field(factory=list)
    log_requests: list[events.LogRequest] = field(factory=list)

    def handlers(self) -> dict[type, Callable[[Any, int], None]]:
        """Return the handler for each effect type except `Write`, which `end_turn` handles."""
        context, reads = self.context, self.client_handler.reads
        handlers: dict[type, Callable[[Any, int], None]] = {
            events.Send: lambda effect, now: context.send(effect.to, effect.message, now),
            events.MulticastMessage: self._multicast,
            events.SendEntries: self._send_entries,
            events.Committed: self.applier.on_committed,
            events.FetchSnapshot: lambda effect, now: self.maintenance.want(effect.source, now),
            events.ReadReady: lambda effect, now: reads.on_ready(effect.request_ids, effect.index),
            events.ReadFailed: self._read_failed,
            events.NotAppended: self._not_appended,
            events.DropSubmissions: self._drop_submissions,
            events.AdminResult: self._request_answered,
            events.Probe: self._probe,
            events.LeaderChanged: self._leader_changed,
            events.MembersChanged: self._members_changed,
            events.Bootstrapped: self._bootstrapped,
            events.LogMessage: lambda effect, now: context.lines.append(effect),
            **dict.fromkeys(
                events.LogRequest.__subclasses__(),
                lambda effect, now: self.log_requests.append(effect),
            ),
        }
        clock_ns = context.settings.trace_clock_ns
        if clock_ns is not None and context.node.uses_plugins:
            node = cast("Node", context.node)
            is_limited = context.settings.is_trace_limited
            trace = ElectionTrace(node, context.lines, handlers, clock_ns, is_limited=is_limited)
            return trace.handlers()
        return handlers

    def _multicast(self, effect: events.MulticastMessage, now: int) -> None:
        peers, message = effect.peers, effect.message
        assert isinstance(message, Append), "only Append messages are multicast"
        self.multicaster.send(peers, message, now)

    def _send_entries(self, effect: events.SendEntries, now: int) -> None:
        node, limit = self.context.node, self.context.limits.pull_bytes
        first = effect.previous.index + 1
        entries = node.log.bodies(first, effect.last, limit)
        if entries is None:
            # Entries evicted from memory are durable, but later entries may not be yet.
            last = min(effect.last, node.durability.durable_index)
            try:
                entries = self.context.read_log(first, last, limit)
            except CorruptLog as damage:
                # The peer asks again, and gets a snapshot once these entries are compacted.
                self.maintenance.on_unreadable_entries(str(damage), last)
                return
        bodies = tuple(entries)
        message: Append | PullReply
        if effect.pulled:
            message = PullReply(
                effect.ballot, effect.previous, bodies, True, 0, node.log.base.index
            )
        else:
            message = Append(effect.ballot, effect.previous, bodies, node.commit, 0)
        self.context.send(effect.to, message, now)

    def _read_failed(self, effect: events.ReadFailed, now: int) -> None:
        self.client_handler.reads.on_failed(effect.request_ids, effect.reason)

    def _not_appended(self, effect: events.NotAppended, now: int) -> None:
        self.context.update_leadership_view()
        self.client_handler.on_not_appended(effect.commands, effect.reason)
        if names := [each.name for each in effect.commands if isinstance(each, Revocation)]:
            self.admin.on_not_appended(names)
        if any(isinstance(each, PluginSwitch) for each in effect.commands):
            self.switches.abandon()

    def _drop_submissions(self, effect: events.DropSubmissions, now: int) -> None:
        self.context.update_leadership_view()
        self.client_handler.on_not_appended(self.client_handler.take_submissions(), "no_leader")
        self.proposer.forget()

    def _request_answered(self, effect: events.AdminResult, now: int) -> None:
        self.context.update_leadership_view()
        if effect.request_id == LEAVE_REQUEST_ID and not effect.done:
            self.leaving.on_rejected(effect.detail, effect.detail)
        self.admin.on_answered(effect)

    def _probe(self, effect: events.Probe, now: int) -> None:
        if (address := self.context.endpoint.address_of(effect.peer)) is not None:
            self.probes.append((effect.peer, address))

    def _members_changed(self, effect: events.MembersChanged, now: int) -> None:
        self.announcer.server_list.changed()
        self._report_peers_down(now)

    def _report_peers_down(self, now: int) -> None:
        role = self.context.node.role
        self.multicaster.on_peers_down(role.unreachable if isinstance(role, Leader) else (), now)

    def _leader_changed(self, effect: events.LeaderChanged, now: int) -> None:
        self._report_peers_down(now)
        self.context.update_leadership_view()
        self.client_handler.on_leadership(effect.serving)
        self.announcer.histories.on_leadership(effect, now)
        self.admin.on_leadership()
        self.switches.abandon()
        server_list = self.announcer.server_list
        server_list.leaderless.on_leader(effect.leader, serving=effect.serving, now=now)
        server_list.changed()
        # Beacons cost every server time, so they wait until an election is likely to be over.
        timing = self.context.timing
        delay_us = timing.link_ack_us if effect.serving else timing.heartbeat_us
        self.announcer.announce_by(now + delay_us)

    def _bootstrapped(self, effect: events.Bootstrapped, now: int) -> None:
        self.context.endpoint.cluster_id = ClusterId(effect.cluster_id)
        self.announcer.announce_by(now)
        if effect.is_founder:
            # Nothing shows whether a log service is the intended one.
            level = "info" if self.context.node.log_status() is None else "warning"
            self.context.log(_describe_founding(self.context), level)


def _describe_founding(context: Context) -> str:
    settings = context.settings
    shared_log = context.node.log_status()
    place = settings.data_dir or "memory"
    created = f"created a new, empty inventory {settings.cluster_name!r} in {place}"
    if shared_log is None:
        return created
    return (
        f"{created}, on {shared_log.label}. If you expected an existing inventory, stop this "
        "server, and start it with the URL of that inventory's log (--log) and an empty data "
        "directory"
    )
