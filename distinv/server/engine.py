"""One whole server without I/O: datagrams in; writes, datagrams and log lines out.

A driver (the runtime with sockets, or the simulator) feeds events, then ends the turn:

    engine.receive(data, address, now) ...      as many as wait
    turn = engine.end_turn(now)                 then write, sync, send what it says
    engine.persisted(turn.write.ticket, now)    once that write is durable

Inside, a message goes endpoint -> codec -> `Node.step` or `Front` -> effects -> endpoint.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, cast

import msgspec

from distinv._util.throttle import Throttle
from distinv.config import Config
from distinv.core import events
from distinv.core.follower import Follower
from distinv.core.leader import Leader
from distinv.core.node import Node
from distinv.election.api import ElectionFactory
from distinv.entry import ClusterId, Entry, NodeId, SnapshotHead
from distinv.errors import BadDatagram
from distinv.multicast.api import MulticastContext, MulticastFactory
from distinv.server.agreement import AgreementProposer
from distinv.server.backend import Backend, consensus_backend
from distinv.server.background_jobs import BackgroundJob, BackgroundJobs
from distinv.server.context import Context, Settings, Situation, Startup, plugin_random
from distinv.server.control import CONTROL_MESSAGES
from distinv.server.dissolving import Dissolved, Outdated, Past
from distinv.server.front import CheckCommand, EarlierClients
from distinv.server.leaving import TICKET as LEAVING
from distinv.server.leaving import Leaving
from distinv.server.machine import Machine, StoreDigest
from distinv.server.maintenance import Maintenance
from distinv.server.multicaster import WRAPPING_BYTES, Multicaster
from distinv.server.neighbours import NEIGHBOUR_MESSAGES
from distinv.server.permissions import Permissions
from distinv.server.snapshot_fetch import Pieces
from distinv.server.snapshot_sender import SnapshotSource
from distinv.server.ticks import Ticks
from distinv.server.watchers import Watchers
from distinv.storage.api import BaseRecord, Recovered
from distinv.transport.api import Address
from distinv.wire import messages
from distinv.wire.batch import Revocation
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.endpoint import Endpoint, Incoming, LinkReset
from distinv.wire.keyring import Keyring
from distinv.wire.messages import (
    ORDERED,
    Append,
    AppendAck,
    MulticastBody,
    PullReply,
    Seek,
    SnapshotPart,
    SnapshotPull,
)


class Turn(msgspec.Struct, frozen=True):
    """What the driver has to do after a turn."""

    write: events.Write | None
    datagrams: list[tuple[Address, bytes]]
    probes: list[tuple[NodeId, Address]]
    lines: list[events.Tell]
    jobs: list[BackgroundJob]
    snapshot: SnapshotHead | None
    """All of it was received: look at it, put it in the store's place, call `installed`."""


class Engine:
    def __init__(
        self,
        *,
        self_id: NodeId,
        settings: Settings,
        config: Config,
        recovered: Recovered,
        machine: Machine,
        check_command: CheckCommand,
        read_log: Callable[[int, int, int], list[Entry]],
        endpoint: Endpoint,
        election: ElectionFactory,
        multicast: MulticastFactory,
        targets: Callable[[], Sequence[Address]],
        random: Random,
        now: int,
        make_snapshot: Callable[[Any], Callable[[], SnapshotSource]],
        pieces: Pieces,
        remembered: Sequence[Dissolved] = (),
        joins: int = 0,
        group: Address | None = None,
        keyring: Keyring | None = None,
        backend: Backend | None = None,
    ) -> None:
        """`make_snapshot`, called on the loop, returns what copies the store in a thread;
        `pieces` is where another server's is put together. `remembered`: the clusters this server
        has belonged to that are dissolved; `joins`: the one that it is going to belong to.
        `group`: where one datagram reaches all servers, if the transport has such an address.
        `keyring`: the cluster keys; without it they cannot be changed here. `backend`: by default
        consensus, with `election` and `joins`."""
        backend = backend or consensus_backend(election, joins)
        self.self_id = self_id
        self.settings = settings
        self._timing = config.timing
        self._limits = config.limits
        self.machine = machine
        self._read_log = read_log
        self.endpoint = endpoint
        timing, limits = config.timing, config.limits
        group_bytes = 0 if group is None else endpoint.unordered_bytes - WRAPPING_BYTES
        self.multicaster = Multicaster(
            multicast(
                MulticastContext(self_id, plugin_random(random), timing, limits, group_bytes)
            ),
            endpoint=endpoint,
            group=group,
            timing=timing,
            limits=limits,
            deliver=self._on_multicast,
            begin_links_anew=self._begin_links_anew,
            tell=lambda line: self._lines.append(line),
        )
        self._jobs = BackgroundJobs(limits.pending_reads)
        permissions = Permissions(machine, lambda: self.node.time_us, endpoint.protocol_of)
        self.front = backend.front(machine, check_command, limits, self._jobs, permissions)
        self.node = backend.make_node(
            Startup(self_id, settings, config, recovered, machine, endpoint, random, now)
        )
        self.log_requests: list[events.LogRequest] = []
        """For the shared log: the driver takes them at the end of each turn."""
        current = self.node.membership.current()
        endpoint.cluster_id = ClusterId(current.cluster_id if current is not None else 0)
        self.exchanging = False
        """The driver waits for what still runs on the store, to put a snapshot in its place:
        nothing new is begun."""
        self.commit = machine.position.index
        """Up to here entries may be applied: committed, and durable here."""
        self.apply_waiting = False
        """Committed entries wait to be applied."""
        self._has_readers_until = 0
        context = Context(
            self.node,
            endpoint,
            settings,
            timing,
            limits,
            random,
            self._step,
            self._send,
            self._tell,
        )
        self._maintenance = Maintenance(context, lambda: make_snapshot(self.machine), pieces)
        self._proposer = AgreementProposer(self.node, limits)
        self._earlier_clients = EarlierClients(endpoint.protocol_of)
        self._ticks = Ticks(self.node, timing)
        self._watchers = Watchers(timing, limits)
        self.leaving = Leaving(self.node, timing)
        self.neighbours = backend.neighbours(context, self.front, targets, remembered, now)
        self._presence = self.neighbours.presence
        self.control = backend.control(
            context, self.front, self._presence, keyring, self._update_situation
        )
        self._admin = self.control.admin
        self._situation_current = False
        """The node has had no event since `front.situation` was set."""
        self._had_effects = False
        """The node has had effects since the last turn ended."""
        self._probes: list[tuple[NodeId, Address]] = []
        self._lines: list[events.Tell] = []
        self._malformed = Throttle(timing.notice_us, 1)
        """Of the lines about malformed messages: a datagram holds thousands."""

    # --- events -------------------------------------------------------------------------------

    def receive(self, data: bytes, address: Address, now: int) -> None:
        """A datagram from the network, whatever it may be."""
        self._situation_current = False
        arrived = self.endpoint.receive_untrusted(data, address, now)
        if self.endpoint.events:
            self._process_link_events(now)  # a reset link before the first message of the new one
        for incoming in arrived:
            try:
                message = decode_untrusted(incoming.body)
            except BadDatagram as problem:
                self._tell_malformed(incoming, problem, now)
                continue
            if incoming.claims is not None and type(message) not in _OF_CLIENTS:
                self._refuse_holder(incoming, now)
                continue
            handle = _MESSAGES.get(type(message), Engine._on_core_message)
            handle(self, incoming, message, now)

    def persisted(self, ticket: int, now: int) -> None:
        """The write of an earlier turn is durable, and all before it."""
        self._step(events.Persisted(ticket), now)

    def on_log_event(self, event: events.LogEvent, now: int) -> None:
        """Something has come of the `log_requests`."""
        self._had_effects = True
        self._step(event, now)

    @property
    def consensus(self) -> Node:
        """`node`, for callers that know that this server has no shared log."""
        return cast("Node", self.node)

    @property
    def uses_group(self) -> bool:
        """Whether the multicast sends to a group that has to be joined to hear it."""
        return self.multicaster.uses_group

    @property
    def cluster_id(self) -> int:
        """0 before the cluster is born, or found."""
        return self.endpoint.cluster_id

    def past(self, now: int) -> Past | None:
        """What this server has is of no use any more: set it aside, and begin anew with a blank
        engine. One that remembers it, if the cluster has given way to another."""
        node = self.node
        if node.outdated:
            return Outdated(self.self_id, self.cluster_id)
        if node.log.dissolved is None and self.neighbours.dissolving.told is None:
            return None
        return self.neighbours.dissolving.verdict(self.machine, now)

    @property
    def remembered(self) -> tuple[Dissolved, ...]:
        """The dissolved clusters that it tells stragglers of, oldest first."""
        return self.neighbours.dissolving.remembered

    def status(self, number: int = 0, digest: StoreDigest | None = None) -> messages.StatusReply:
        """This server in the words of `distinv status`; with a digest, at that digest's seq."""
        return self.control.status(number, digest)

    def servers(self) -> tuple[messages.ServerInfo, ...]:
        """Every server of the cluster as far as this one knows, itself included."""
        return self._presence.server_list.servers()

    def queues(self) -> dict[str, int]:
        """How much waits, by what it is."""
        return {
            "commands": self.front.pending,
            "reads": self.front.reads.waiting,
            "watchers": len(self._watchers.waiting),
            "unsynced_entries": max(
                0, self.node.log.last_index - self.node.durability.durable_index
            ),
            "unapplied_entries": self.commit - self.machine.position.index,
        }

    def refused(self, peer: NodeId, now: int) -> None:
        """A probe found that nobody listens at the peer's port."""
        self._step(events.PeerRefused(peer), now)

    def transfer(self, target: NodeId | None, now: int) -> None:
        """Hand leadership over, if this server leads."""
        self._step(events.TransferLeadership(target), now)

    def change_vote(self, server: NodeId, now: int, *, votes: bool) -> None:
        """Give a server a vote or take it away, if this one leads; nobody waits for an answer."""
        self._step(events.VoteChange(0, server, votes), now)

    def on_own_request(self, request: messages.AdminRequest, now: int) -> None:
        """Carry out an admin request, if this server leads; nobody waits for an answer."""
        self._situation_current = False
        self.control.on_message(self.self_id, request, now)

    def deadline(self) -> int:
        """When `on_deadline` is due; there is always something."""
        first = self._presence.announce_at
        if (due := self.node.deadline()) is not None and due < first:
            first = due
        if (due := self.endpoint.deadline()) is not None and due < first:
            first = due
        multicaster, fetch = self.multicaster, self._maintenance.fetch
        leaving, watchers = self.leaving, self._watchers
        if (
            multicaster.strategy is not None
            and (due := multicaster.deadline()) is not None
            and due < first
        ):
            first = due
        if fetch.source is not None and (due := fetch.deadline()) is not None and due < first:
            first = due
        if leaving.look_at is not None and leaving.look_at < first:
            first = leaving.look_at
        if (
            self.node.serving
            and (due_us := self.machine.due_us) is not None
            and (due := self._ticks.deadline(due_us)) is not None
            and due < first
        ):
            first = due
        if watchers.waiting and (due := watchers.deadline()) is not None and due < first:
            first = due
        return first

    def on_deadline(self, now: int) -> None:
        if self.node.is_due(now):
            self._step(events.TimeReached(), now)
        due = self.endpoint.deadline()
        if due is not None and due <= now:
            self.endpoint.on_deadline(now)
            self._process_link_events(now)
        self.multicaster.on_deadline(now)
        self._presence.on_deadline(now)
        self._maintenance.on_deadline(now)
        tick = self._ticks.on_deadline(self.machine.due_us, now)
        if tick is not None:
            self._step(tick, now)
        watchers = self._watchers.take(self.machine, now)
        if watchers and not self.node.stalled:
            # Else it could not know of anything new: who gets no answer asks another server.
            self.front.reads.tell(watchers)
        request = self.leaving.on_deadline(now)
        if isinstance(request, events.VoteChange):
            self._step(request, now)
        elif request is not None:
            self._send(*request, now)

    def end_turn(self, now: int) -> Turn:
        """Form batches, hand over the turn's write, pack datagrams."""
        front, endpoint = self.front, self.endpoint
        if front.submitted:
            commands = front.take_submissions()
            if self._proposer.settled_in != self.node.leader_ballot:
                commands = self._proposer.before(commands, self.machine)
            self._step(events.Submit(commands), now)
        if front.reads.asked:
            for ticket in front.reads.take_tickets():
                self._step(events.Read(ticket), now)
        write = None
        self._situation_current = False
        self.multicaster.failed_in_turn = False
        for effect in self.node.step(_END_TURN, now):
            if isinstance(effect, events.Write):
                write = effect
            else:
                self._do(effect, now)
        if self._presence.server_list.is_changed:
            self._presence.server_list.push(now)
        if front.outbox:
            for client, message in self._presence.histories.marked(front.take_messages()):
                self._send(client, self._earlier_clients.fit(client, message, self.machine), now)
        if self._admin.outbox:
            for client, message in self._admin.take_messages():
                self._send(client, message, now)
        if endpoint.events:
            self._process_link_events(now)
        jobs: list[BackgroundJob] = []
        if not self.exchanging:
            if self._jobs.waiting:
                jobs += self._jobs.take(self._start_job)
            if self._maintenance.has_work or now >= self._maintenance.look_at:
                jobs += self._maintenance.take_jobs(self.machine, now)
        received = self._maintenance.fetch.complete
        self._had_effects = False
        turn = Turn(write, endpoint.flush(now), self._probes, self._lines, jobs, received)
        self._probes, self._lines = [], []
        return turn

    def _start_job(self, kind: bytes) -> Callable[[], Any]:
        return self.machine.long_reader(kind) if kind else self.machine.digest_reader()

    # --- another server's store ---------------------------------------------------------------

    def wants(self, head: SnapshotHead) -> bool:
        """The snapshot that was received is still of use."""
        return head.position.index > self.node.commit

    def installed(self, machine: Machine, head: SnapshotHead, now: int) -> None:
        """The snapshot is this server's store now, and `machine` is open on it."""
        self.machine = machine
        self.commit = head.position.index
        self.apply_waiting = False
        self.control.keys.enforce(machine.dropped_keys)
        base = BaseRecord(
            head.position, head.time_us, head.voters_index, head.voters_ballot, head.voters
        )
        self._step(events.Installed(base, machine.has_client_data), now)
        self.front.on_installed(machine)
        self._watchers.on_applied()
        self._maintenance.has_work = True
        self._maintenance.fetch.installed()

    def not_installed(self) -> None:
        """The snapshot that was received is not used: it came too late."""
        self._maintenance.fetch.stop()

    def refused_snapshot(self, now: int) -> int:
        """The snapshot that was received is no good. Returns how long it asks for no other."""
        return self._maintenance.fetch.refuse(now)

    # --- apply --------------------------------------------------------------------------------

    @property
    def has_output(self) -> bool:
        """`end_turn` would do more than look after the links: somebody waits for what it sends or
        writes."""
        front, role = self.front, self.node.role
        return (
            self._had_effects
            or bool(self.node.durability.records)
            or bool(front.submitted or front.outbox or front.reads.asked)
            or (isinstance(role, Leader) and role.queued)
            or self._maintenance.has_work
            or bool(self._admin.outbox)
        )

    def may_apply_later(self, now: int) -> bool:
        """It follows a leader, serves no client, and is not far behind with applying."""
        node = self.node
        return (
            type(node.role) is Follower
            and node.leader is not None
            and now >= self._has_readers_until
            and not self.front.pending
            and self.commit - self.machine.position.index < self._limits.store_flush_entries
        )

    def apply_more(self, now: int) -> None:
        """Apply the next committed entry. The driver calls this within its budget of time."""
        index = self.machine.position.index + 1
        entry = self.node.log.body(index)
        if entry is None:
            entry = self._read_log(index, index, 1)[0]
        front = self.front
        pending = front.pending > 0
        applied = self.machine.apply(entry, answers=pending)
        if self.machine.dropped_keys is not self.control.keys.dropped:
            self.control.keys.enforce(self.machine.dropped_keys)
        if pending or front.in_log:
            front.on_applied(applied)
        if self._admin.naming:
            self._admin.on_applied()
        self.apply_waiting = index < self.commit
        self._step(events.EntryApplied(index), now)
        if self._watchers.waiting:
            self._watchers.on_applied()
        if self.control.commits.waiting:
            self.control.commits.on_applied()
        if self.machine.checkpoint_due:
            self._maintenance.has_work = True
        if front.reads.linearizable or front.reads.behind:
            front.reads.serve()

    # --- what arrives -------------------------------------------------------------------------

    def _tell_malformed(self, incoming: Incoming, problem: BadDatagram, now: int) -> None:
        if self._malformed.allows("", now):
            self._tell(f"dropped a malformed message from {incoming.address[0]}: {problem}")

    def _refuse_holder(self, incoming: Incoming, now: int) -> None:
        """It speaks as a server does."""
        claims = incoming.claims
        if claims is not None and self._malformed.allows(claims.name, now):
            host, port = incoming.address
            self._tell(
                f"who has the credential of {claims.name} at {host}:{port} speaks as servers do: "
                "that needs the cluster key. Was it stolen? `distinv revoke` ends it"
            )

    def _on_core_message(self, incoming: Incoming, message: Any, now: int) -> None:
        """Between the cores of two servers: nearly every message that is not a client's."""
        if not incoming.fresh or incoming.peer in self.neighbours.other_limits.servers:
            return
        if self.node.birth is None or self._takes_part(incoming, type(message)):
            self._step(events.Received(incoming.peer, message), now)
            if self.multicaster.wants_acks and type(message) is AppendAck:
                self.multicaster.on_ack(incoming.peer, message, now)

    def _on_heartbeat(self, incoming: Incoming, message: messages.Heartbeat, now: int) -> None:
        self._on_core_message(incoming, message, now)
        if incoming.fresh and message.ballot == self.node.leader_ballot:
            self.control.commits.leader_last_index = message.last_index

    def _on_multicast_body(self, incoming: Incoming, message: MulticastBody, now: int) -> None:
        if (
            incoming.known
            and incoming.peer not in self.neighbours.other_limits.servers
            and self._takes_part(incoming, MulticastBody)
        ):
            self.multicaster.receive(incoming, message.body, now)

    def _on_server_message(self, incoming: Incoming, message: Any, now: int) -> None:
        """From another server, for a part of this one that is not the core."""
        if not incoming.fresh or incoming.peer in self.neighbours.other_limits.servers:
            return
        kind = type(message)
        if kind is SnapshotPull:
            self._maintenance.on_pull(incoming.peer, message, self.machine.position.index, now)
        elif kind is SnapshotPart:
            self._maintenance.on_part(incoming.peer, message, now)
        elif kind is messages.Servers:
            self._presence.server_list.on_servers(incoming.peer, message)
        elif kind is messages.NotTaken:
            self._update_situation()
            self.front.on_refused(incoming.peer, message)
        elif kind is messages.QueryFailed:
            self.leaving.on_refused(message.reason, message.detail)
        elif kind is messages.NoopRequest:
            self._step(events.AppendNoop(), now)
        elif message.stop:  # Dismissed
            self.leaving.on_dismissed(incoming.peer)
        else:
            self._on_core_message(incoming, message, now)

    def _on_neighbour_message(self, incoming: Incoming, message: Any, now: int) -> None:
        self.neighbours.on_message(incoming, message, now)

    def _takes_part(self, incoming: Incoming, kind: type) -> bool:
        """A blank server takes part only in the cluster that it accepted or wants to join."""
        birth = self.node.birth
        if birth is None or kind in (messages.BirthOffer, messages.BirthAnswer):
            return True
        return incoming.cluster_id != 0 and incoming.cluster_id == birth.cluster_id

    def _process_link_events(self, now: int) -> None:
        for event in self.endpoint.take_events():
            if isinstance(event, LinkReset):
                self._on_link_lost(event.peer, now)
                self.multicaster.on_peer_lost(event.peer, now)
            else:
                self.neighbours.on_event(event, now)

    def _on_link_lost(self, peer: NodeId, now: int) -> None:
        self._step(events.LinkLost(peer), now)
        self._presence.server_list.on_link_lost(peer)

    def _begin_links_anew(self, now: int) -> None:
        """As after a restart: what was under way between this server and the others is gone, and
        both sides know it."""
        endpoint, node = self.endpoint, self.node
        for peer in getattr(node.role, "peers", node.other_voters()):
            address = endpoint.address_of(peer)
            endpoint.forget(peer)
            if address is not None:
                endpoint.connect(peer, address, now)
            self._on_link_lost(peer, now)

    # --- clients ------------------------------------------------------------------------------

    def _on_client_message(self, incoming: Incoming, message: Any, now: int) -> None:
        if incoming.fresh:
            self.endpoint.mark_client(incoming.peer)
            if self.front.heard(incoming.peer, now, incoming.claims):
                self._presence.server_list.welcome(incoming.peer)
            if type(message) is messages.Request and message.pass_on and incoming.seal:
                message = msgspec.structs.replace(message, key=incoming.seal.key_print)
            _CLIENT_MESSAGES[type(message)](self, incoming.peer, message, now)

    def _on_goodbye(self, incoming: Incoming, message: messages.Goodbye, now: int) -> None:
        if incoming.fresh:
            self.endpoint.suspend(incoming.peer)

    def _on_client_open(self, client: NodeId, message: messages.OpenSession, now: int) -> None:
        self._update_situation()
        self.front.on_open(client, message)

    def _on_client_request(self, client: NodeId, message: messages.Request, now: int) -> None:
        self._update_situation()
        self.front.on_request(client, message, now)

    def _on_client_end(self, client: NodeId, message: messages.EndSession, now: int) -> None:
        self._update_situation()
        self.front.on_end(client, message)

    def _on_client_query(self, client: NodeId, message: messages.Query, now: int) -> None:
        self._has_readers_until = now + self._timing.client_read_us
        claims = self.front.permissions.holders.get(client)
        if claims is not None and self.front.reads.denies_query(client, message):
            return
        if message.patience_us and self._watchers.add(client, message, now, claims):
            return
        self._update_situation()
        self.front.reads.on_query(client, message)

    def _on_history_query(self, client: NodeId, message: messages.HistoryQuery, now: int) -> None:
        self._update_situation()
        self._presence.histories.on_query(client, message, now)

    def _on_control_message(self, client: NodeId, message: Any, now: int) -> None:
        self.control.on_message(client, message, now)

    def _update_situation(self) -> None:
        """Once for all the requests that a datagram brings."""
        if self._situation_current:
            return
        self._situation_current = True
        node = self.node
        leader = node.leader if node.birth is None else None
        role = node.role
        handing_over = bool(getattr(role, "handing_over", False))
        address = None
        if leader is not None and leader != self.self_id:
            address = self.endpoint.address_of(leader)
        self.front.situation = Situation(
            node.serving,
            handing_over,
            leader is not None or node.hears_quorum(),
            leader,
            address,
            node.log.dissolved is not None,
            node.cluster_protocol,
        )

    # --- effects ------------------------------------------------------------------------------

    def _step(self, event: events.Event, now: int) -> None:
        self._situation_current = False
        effects = self.node.step(event, now)
        if effects:
            # That more is committed is for `apply_more`, and nothing to be sent.
            self._had_effects = (
                self._had_effects or len(effects) > 1 or type(effects[0]) is not events.Committed
            )
            for effect in effects:
                _EFFECTS.get(type(effect), Engine._do_log_request)(self, effect, now)

    def _do(self, effect: events.Effect, now: int) -> None:
        _EFFECTS.get(type(effect), Engine._do_log_request)(self, effect, now)

    def _send(self, to: NodeId, message: Any, now: int) -> None:
        endpoint = self.endpoint
        send = endpoint.send if type(message) in ORDERED else endpoint.send_now
        send(to, encode(message), now)

    def _do_send(self, effect: events.Send, now: int) -> None:
        self._send(effect.to, effect.message, now)

    def _do_multicast(self, effect: events.MulticastMessage, now: int) -> None:
        peers, message = effect.peers, effect.message
        assert isinstance(message, Append), "nothing else is multicast"
        if self.multicaster.strategy is not None:
            self.multicaster.send(peers, message, now)
        else:  # over the links
            body = encode(message)
            for peer in peers:
                self.endpoint.send(peer, body, now)

    def _on_multicast(self, source: NodeId, message: Append, now: int) -> None:
        self._step(events.Received(source, message), now)

    def _do_send_entries(self, effect: events.SendEntries, now: int) -> None:
        first = effect.previous.index + 1
        limit = self._limits.pull_bytes
        entries = self.node.log.bodies(first, effect.last, limit)
        if entries is None:
            # What is not in memory any more is durable; what follows it may not be yet.
            last = min(effect.last, self.node.durability.durable_index)
            entries = self._read_log(first, last, limit)
        bodies = tuple(entries)
        message: Append | PullReply
        if effect.pulled:
            message = PullReply(
                effect.ballot, effect.previous, bodies, True, 0, self.node.log.base.index
            )
        else:
            message = Append(effect.ballot, effect.previous, bodies, self.node.commit, 0)
        self._send(effect.to, message, now)

    def _do_fetch(self, effect: events.FetchSnapshot, now: int) -> None:
        self._maintenance.want(effect.source, now)

    def _do_commit(self, effect: events.Committed, now: int) -> None:
        self.commit = max(self.commit, effect.index)
        self.apply_waiting = self.machine.position.index < self.commit

    def _do_read_ready(self, effect: events.ReadReady, now: int) -> None:
        self.front.reads.on_ready(effect.tickets, effect.index)

    def _do_read_failed(self, effect: events.ReadFailed, now: int) -> None:
        self._update_situation()
        self.front.reads.on_failed(effect.tickets, effect.reason)

    def _do_not_appended(self, effect: events.NotAppended, now: int) -> None:
        self._update_situation()
        self.front.on_not_appended(effect.commands, effect.reason)
        names = [each.name for each in effect.commands if isinstance(each, Revocation)]
        if names:
            self._admin.on_not_appended(names, self.front.situation)

    def _do_drop_submissions(self, effect: events.DropSubmissions, now: int) -> None:
        self._update_situation()
        self.front.on_not_appended(self.front.take_submissions(), "no_leader")
        self._proposer.forget()

    def _do_request_answered(self, effect: events.RequestAnswered, now: int) -> None:
        self._update_situation()
        if effect.ticket == LEAVING and not effect.done:
            self.leaving.on_refused(effect.detail, effect.detail)
        self._admin.on_answered(effect, self.front.situation)

    def _do_probe(self, effect: events.Probe, now: int) -> None:
        address = self.endpoint.address_of(effect.peer)
        if address is not None:
            self._probes.append((effect.peer, address))

    def _do_leader_changed(self, effect: events.LeaderChanged, now: int) -> None:
        self._update_situation()
        self.front.on_leadership(effect.serving)
        self._admin.on_leadership(self.front.situation)
        self._presence.server_list.leaderless.on_leader(
            effect.leader, serving=effect.serving, now=now
        )
        self._presence.server_list.changed()
        self._presence.announce_by(now + self._timing.link_ack_us)

    def _do_members_changed(self, effect: events.MembersChanged, now: int) -> None:
        self._presence.server_list.changed()

    def _do_born(self, effect: events.Born, now: int) -> None:
        self.endpoint.cluster_id = ClusterId(effect.cluster_id)
        self._presence.announce_by(now)

    def _do_log_request(self, effect: events.LogRequest, now: int) -> None:
        self.log_requests.append(effect)

    def _do_tell(self, effect: events.Tell, now: int) -> None:
        self._lines.append(effect)

    def _do_write(self, effect: events.Write, now: int) -> None:
        raise AssertionError("a node hands out its write at the end of a turn only")

    def _tell(self, text: str, level: str = "info") -> None:
        self._lines.append(events.Tell(level, text))


_END_TURN = events.EndTurn()


_CLIENT_MESSAGES: dict[type, Any] = {
    messages.OpenSession: Engine._on_client_open,
    messages.Request: Engine._on_client_request,
    messages.EndSession: Engine._on_client_end,
    messages.Query: Engine._on_client_query,
    messages.HistoryQuery: Engine._on_history_query,
    **dict.fromkeys(CONTROL_MESSAGES, Engine._on_control_message),
}

_MESSAGES: dict[type, Any] = {
    **dict.fromkeys(_CLIENT_MESSAGES, Engine._on_client_message),
    messages.Heartbeat: Engine._on_heartbeat,
    messages.Goodbye: Engine._on_goodbye,
    MulticastBody: Engine._on_multicast_body,
    **dict.fromkeys(NEIGHBOUR_MESSAGES, Engine._on_neighbour_message),
    SnapshotPull: Engine._on_server_message,
    SnapshotPart: Engine._on_server_message,
    messages.Servers: Engine._on_server_message,
    messages.NotTaken: Engine._on_server_message,
    messages.QueryFailed: Engine._on_server_message,
    messages.Dismissed: Engine._on_server_message,
    messages.NoopRequest: Engine._on_server_message,
}
"""Every other one is between the cores of two servers."""

_OF_CLIENTS = frozenset({*_CLIENT_MESSAGES, Seek, messages.Goodbye}) - {messages.KeyRequest}
"""All that is taken from who has a credential."""

_EFFECTS: dict[type, Any] = {
    events.Send: Engine._do_send,
    events.MulticastMessage: Engine._do_multicast,
    events.SendEntries: Engine._do_send_entries,
    events.Write: Engine._do_write,
    events.Committed: Engine._do_commit,
    events.FetchSnapshot: Engine._do_fetch,
    events.ReadReady: Engine._do_read_ready,
    events.ReadFailed: Engine._do_read_failed,
    events.NotAppended: Engine._do_not_appended,
    events.RequestAnswered: Engine._do_request_answered,
    events.Probe: Engine._do_probe,
    events.LeaderChanged: Engine._do_leader_changed,
    events.MembersChanged: Engine._do_members_changed,
    events.Born: Engine._do_born,
    events.Tell: Engine._do_tell,
    events.DropSubmissions: Engine._do_drop_submissions,
}
