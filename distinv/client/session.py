"""The client's protocol logic, as a state machine without I/O.

A driver feeds in received datagrams and its users' calls. After every turn, it sends the datagrams
from `flush` and delivers the results from `take_completions`. It calls `on_deadline` at the time
that `deadline` returns. This module reads no clock, socket or global state.

Every call ends exactly once, in one of three ways (see "Clients" in `docs/extend/protocol.md`):

- With a response.
- With `Unavailable`, if it was never sent or every attempt was answered "not appended". The error
  is `PermissionDenied` or `VersionMismatch` if that is why no server could be reached.
- With `OutcomeUnknown`, which carries the key to resolve.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from attrs import asdict, evolve
from msgspec.structs import replace

from distinv.api.values import UNKNOWN_COMMAND, UPGRADE_SERVERS
from distinv.client.admin.cluster_requests import (
    Poll,
    PollRequest,
    Polls,
    SessionClose,
    SessionCloser,
)
from distinv.client.admin.snapshot_channel import SnapshotChannel
from distinv.client.availability import RETRY_AFTER, ConnectionState
from distinv.client.history import HistoryCheck
from distinv.client.open_calls import Completion, OpenCalls
from distinv.client.reads import PendingRead, Reads
from distinv.client.routing.router import Router
from distinv.client.routing.servers import Server, host_and_port
from distinv.client.stream import CommandStream, PendingCommand
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.errors import BadDatagram, DistinvError, HistoryMismatch, Overloaded
from distinv.inventory.protocol.outcomes import had_no_effect
from distinv.transport.api import Address
from distinv.wire.bundles import encode_bundled
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.endpoint import Endpoint, Incoming, LinkReset, Notice, PeerSeen
from distinv.wire.mark import BEGINNING
from distinv.wire.messages import (
    Answer,
    Beacon,
    ClusterDissolved,
    Goodbye,
    HistoryAnswer,
    KeyAnswer,
    Pong,
    QueryFailed,
    Replies,
    Reply,
    RequestNotAppended,
    Requests,
    Servers,
    SessionEnded,
    SessionOpened,
    SnapshotPart,
    StatusReply,
    StatusRequest,
)
from distinv.wire.versions import NEWEST_PROTOCOL, Since

NOTICES_MAX = 16
"""Maximum number of buffered notices. Any further notices are dropped."""


def _earlier(one: int | None, other: int | None) -> int | None:
    return other if one is None or (other is not None and other < one) else one


class ClientSession:
    """State machine of one client of one cluster. Times are microseconds on a monotonic clock."""

    def __init__(
        self,
        *,
        cluster_name: str,
        endpoint: Endpoint,
        timing: Timing,
        limits: Limits,
        random: Random,
        name: str,
        targets: Callable[[], Sequence[Address]],
        nonces: Random | None = None,
        medium: str | None = None,
        falls_back: bool = False,
    ) -> None:
        """Create the state machine.

        `name` is recorded as the actor in the ledger. The function `targets` returns the addresses
        at which to look for servers.

        `nonces` generates the nonce that identifies a new session, and defaults to `random`. Do not
        seed `nonces` outside a simulation, because two clients with the same nonce would share a
        session and its command numbers.

        `medium` is the medium of the driver's transport. If it is "tcp" or `falls_back` is true,
        the driver must also handle addresses of the type `Dialed` (see `dialer`).
        """
        self._endpoint = endpoint
        self.timing = timing
        self._limits = limits
        self._calls_max = limits.pending_commands + limits.pending_reads
        self._calls = OpenCalls()
        self._history = HistoryCheck(endpoint, timing)
        self._has_results = False
        """Whether a caller may hold a receipt or a cursor that no other cluster could honor."""
        self._checking = False
        """Whether calls are waiting for the history check of the current server."""
        self._router = Router(
            cluster_name=cluster_name,
            endpoint=endpoint,
            timing=timing,
            limits=limits,
            random=random,
            targets=targets,
            requests=self,
            medium=medium,
            falls_back=falls_back,
        )
        self.dialer = self._router.dialer
        self._stream = CommandStream(
            calls=self._calls,
            random=random,
            timing=timing,
            limits=limits,
            nonces=nonces or random,
            name=name,
            unavailable=self._unavailable,
        )
        self._reads = Reads(
            calls=self._calls,
            random=random,
            timing=timing,
            limits=limits,
            unavailable=self._unavailable,
        )
        self._polls = Polls(
            calls=self._calls,
            timeout_us=timing.client_silence_us,
            unavailable=self._unavailable,
        )
        self._closer = SessionCloser(
            calls=self._calls,
            retry_us=timing.client_silence_us,
            unavailable=self._unavailable,
        )
        self.snapshots = SnapshotChannel(endpoint, timing, limits, self._router.ping)
        self.completions = self._calls.completions
        """Buffer for `take_completions`."""
        self.notices: list[Notice] = []
        """Buffer for `take_notices`."""
        self._expected_at: int | None = None
        """Time at which the session expects to be called next.

        A much later call means that the process was paused.
        """
        self._handlers: dict[type, Callable[[Server, Any, int], None]] = {
            Reply: self._on_reply,
            Replies: self._on_replies,
            Answer: self._on_answer,
            RequestNotAppended: self._on_not_appended,
            QueryFailed: self._on_query_failed,
            HistoryAnswer: self._on_history_answer,
            SessionOpened: self._on_opened,
            SessionEnded: self._on_ended,
            Servers: self._router.on_servers,
            Pong: self._router.on_pong,
            StatusReply: self._on_status,
            KeyAnswer: self._on_key_answer,
            SnapshotPart: self.snapshots.on_part,
        }

    # --- Calls --------------------------------------------------------------------------------

    def submit(
        self, command: bytes, now: int, deadline: int, key: str | None = None, trace: bytes = b""
    ) -> int:
        """Submit a command, to be applied once and after all earlier commands. Return the call id.

        `key` is the caller's idempotency key, for use in `OutcomeUnknown`. The completion's value
        is an encoded `Outcome`. Raises InvalidRequest or Overloaded.
        """
        self._router.wake(now)
        return self._stream.submit(command, deadline, key, trace)

    def query(
        self,
        query: bytes,
        now: int,
        deadline: int,
        *,
        linearizable: bool = True,
        min_seq: int = 0,
        patience_us: int = 0,
    ) -> int:
        """Submit a read. The value of its completion is the encoded result.

        Reads may complete in any order. If `linearizable` is false, a single server answers from
        its own state once that state has reached `min_seq`. `patience_us` is how long the server
        may wait for new changes before it responds. Raises Overloaded.
        """
        self._router.wake(now)
        return self._reads.submit(query, linearizable, min_seq, deadline, patience_us=patience_us)

    def admin_request(
        self,
        what: str,
        server: int,
        now: int,
        deadline: int,
        *,
        confirmed: bool = False,
        name: str = "",
    ) -> int:
        """Submit an admin request. The completion's value is the server's response.

        The request is resent until it succeeds or its deadline passes. Raises Overloaded.
        """
        self._router.wake(now)
        return self._reads.submit(b"", True, 0, deadline, (what, server, confirmed, name))

    def status(self, now: int, deadline: int, *, digest: bool = True) -> int:
        """Request every server's status, to be returned in the completion's `replies`.

        Without `digest`, the servers reply immediately. Raises Overloaded.
        """
        return self.poll(lambda node, number: StatusRequest(number, digest), now, deadline)

    def poll(
        self, build_request: Callable[[NodeId, int], PollRequest | None], now: int, deadline: int
    ) -> int:
        """Send every server a request, built from the server's id and a request number.

        The results are in the completion's `replies`. Raises Overloaded.
        """
        self._check_room()
        self._router.wake(now)
        self.dialer.on_poll()
        return self._polls.submit(deadline, build_request)

    def end_session(self, session: int, now: int, deadline: int) -> int:
        """Close another client's session through the log. The completion's value is empty.

        Raises Overloaded.
        """
        self._check_room()
        self._router.wake(now)
        return self._closer.submit(session, now, deadline)

    def knows(self, session: int, number: int) -> bool:
        """Return whether this client knows a command's outcome, or is going to learn it.

        If not, the command belongs to another client or has been forgotten, and the cluster must be
        queried.
        """
        return self._stream.knows(session, number)

    def outcome_of(self, session: int, number: int, deadline: int) -> int:
        """Start a call that waits for the outcome of one of this client's commands.

        `knows` must be true for the command. Raises Overloaded.
        """
        self._check_room()
        return self._stream.outcome_of(session, number, deadline)

    def check_history(self) -> None:
        """Raise HistoryMismatch if the only servers that answer have a different history."""
        error = self._unavailable("")
        if isinstance(error, HistoryMismatch):
            raise error

    def _unavailable(self, reason: str) -> DistinvError:
        return self._router.unavailable(self._history.undecided if self._checking else reason)

    def _check_room(self) -> None:
        if len(self._calls) >= self._calls_max:
            raise Overloaded("This client has too many pending calls.", retry_after=RETRY_AFTER)

    def detach(self, call: int) -> DistinvError | None:
        """Drop a cancelled call, without producing a completion.

        For a command or an admin request, return OutcomeUnknown if it may still take effect, and
        Unavailable otherwise.
        """
        match self._calls.get(call):
            case PendingCommand() as command:
                return self._stream.detach(command)
            case PendingRead() as request:
                return self._reads.detach(request)
            case Poll() as poll:
                self._polls.detach(poll)
            case SessionClose() as ending:
                self._closer.detach(ending)
            case _:
                self._calls.abandon(call)
        return None

    def end_all(self, now: int) -> None:
        """Fail all pending calls as if their deadlines had passed."""
        for call in self._calls.all():
            call.expire(now)

    def goodbye(self, now: int) -> list[tuple[Address, bytes]]:
        """Return a closing client's final datagrams, which tell the servers to stop sending."""
        for server in self.servers:
            if self._endpoint.protocol_of(server.node) >= Since.GOODBYE:
                self._endpoint.send_now(server.node, encode(Goodbye()), now)
        self._endpoint.acknowledge_all(now)
        return self._endpoint.flush(now)

    def take_completions(self) -> list[Completion]:
        """Return and clear the completions since the previous call."""
        ended = self.completions[:]
        self.completions.clear()
        return ended

    def take_notices(self) -> list[Notice]:
        """Return and clear the warnings about mismatched keys, versions and clusters."""
        notices, self.notices = self.notices, []
        return notices

    # --- State --------------------------------------------------------------------------------

    @property
    def session(self) -> int:
        """Id of the open session, or 0 before the first command."""
        return self._stream.session

    @property
    def current_server(self) -> NodeId | None:
        """Id of the server that the client currently talks to, or None."""
        return self._router.current

    @property
    def leader(self) -> NodeId | None:
        return self._router.table.leader

    @property
    def connection_state(self) -> ConnectionState:
        return self._router.connection_state

    @property
    def servers(self) -> list[Server]:
        """The known servers, in order of discovery."""
        return self._router.table.all()

    def counters(self) -> dict[str, int]:
        """Return the endpoint's counters and the number of command retries."""
        return asdict(self._endpoint.stats) | {"command_retries": self._stream.retries}

    # --- Lending (see `lending`) --------------------------------------------------------------

    @property
    def is_idle(self) -> bool:
        """Whether nothing is pending except long polls. Any thread may read this as a hint."""
        return not self._stream.held and len(self._calls.open) == self._reads.long_polls

    @property
    def linked_address(self) -> Address | None:
        """The address of the link to the current server, or None."""
        server = self._router.current
        return None if server is None else self._endpoint.address_of(server)

    @property
    def pending_reads(self) -> list[PendingRead]:
        return [*self._reads.open.values()]

    @property
    def progress(self) -> tuple[int, int, int]:
        """See `CommandStream.progress`."""
        return self._stream.progress

    @property
    def resends(self) -> tuple[int, int]:
        """A value that changes when a command is sent again, in this session or a new one."""
        return self._stream.session, self._stream.retries

    def succeed(
        self, old: ClientSession, progress: tuple[int, int, int], long_polls: list[PendingRead]
    ) -> None:
        """Continue the work of a state machine that was interrupted in the middle of a method.

        `progress` and `long_polls` describe `old` when it was last idle. Apart from those, only
        values that are valid at every instruction are taken from it.
        """
        self._has_results, self._endpoint.stats = old._has_results, old._endpoint.stats
        self._history.succeed(old._history)
        self._stream.succeed(old._stream, progress)
        for server in old.servers:
            address = server.address and host_and_port(server.address)
            self._router.table.add_reported(server.node, address, server.name)
        for read in long_polls:
            self._calls.next_id = read.id
            self._reads.submit(
                read.body, read.linearizable, read.min_seq, read.deadline, None, read.patience_us
            )
        self._calls.next_id = old._calls.next_id + 1

    def assume_sent(self, now: int) -> None:
        """Number the waiting commands, and treat their first attempts as sent and unanswered."""
        if tuple(self._stream.requests(now)):
            self._stream.rewind(now)

    # --- Network ------------------------------------------------------------------------------

    def receive(self, data: bytes, address: Address, now: int) -> None:
        """Process one datagram. This never raises, whatever the datagram contains."""
        incoming = self._endpoint.receive_untrusted(data, address, now)
        if self._endpoint.events:
            self._take_events(now)
        for item in incoming:
            self._deliver(item, now)

    def on_connection_refused(self, address: Address, now: int) -> None:
        """Handle "connection refused" from an address, which means that its server is gone."""
        self._router.on_connection_refused(address, now)

    def probes(self) -> list[Address]:
        """Return the silent addresses that the driver should probe for a closed port."""
        return self._router.probes()

    def on_deadline(self, now: int) -> None:
        expected, self._expected_at = self._expected_at, None
        if expected is not None and now - expected > self.timing.client_ping_us:
            self._router.on_paused(now)
            self._stream.on_paused(now)
            self._reads.on_paused(now)
            self._history.on_paused(now)
        self._endpoint.on_deadline(now)
        self._take_events(now)
        self._calls.expire(now)
        self._polls.on_deadline(now, is_connecting=self.dialer.is_busy(now))
        self._retry_unanswered(now)
        self._router.on_deadline(now)

    def deadline(self) -> int:
        """Return the time at which to call `on_deadline`. Call this after `flush`."""
        first = self._router.deadline()
        if (due := self._endpoint.deadline()) is not None and due < first:
            first = due
        if self._calls.open:
            if (due := self._calls.first_deadline()) is not None and due < first:
                first = due
            if self._polls.open and (due := self._polls.deadline()) is not None:
                first = min(first, due)
        if self._stream.held or self._reads.open or self._closer.open:
            due = self._sending_due() if self._router.ready else None
            if due is not None and due < first:
                first = due
        self._expected_at = first
        return first

    def _sending_due(self) -> int | None:
        if self._checking:
            return _earlier(self._history.deadline(), self._reads.deadline(paused=False))
        due = self._reads.deadline() if self._reads.open else None
        if self._stream.held:
            due = _earlier(due, self._stream.deadline())
        return _earlier(due, self._closer.deadline()) if self._closer.open else due

    def flush(self, now: int) -> list[tuple[Address, bytes]]:
        """Return the datagrams to send now."""
        if self._stream.held or self._reads.open or self._closer.open or self._polls.open:
            self._pump(now)
        if self._endpoint.events:
            self._take_events(now)
        self.update_timers(now)
        return self._endpoint.flush(now)

    def update_timers(self, now: int) -> None:
        """Tell the router whether a response is still pending. `flush` includes this step."""
        awaiting_reply = (
            self._stream.in_flight
            or (self._checking and self._history.in_flight and bool(self._calls.open))
            or bool(self._polls.open or self._closer.open)
            or (bool(self._reads.open) and self._reads.in_flight)
        )
        self._router.update(now, awaiting_reply=awaiting_reply, has_calls=bool(self._calls.open))

    # --- The `Requests` interface, used by the router -----------------------------------------

    @property
    def has_calls(self) -> bool:
        return bool(self._calls.open)

    @property
    def bound(self) -> bool:
        return self._stream.session != 0 or self._history.has_data

    def forget_cluster(self) -> None:
        self._history.forget()
        if self._stream.session:
            self._stream.restart_session()

    def link_lost(self, server: NodeId) -> None:
        self._polls.resend(server)

    def rewind(self, now: int, *, pause: bool = False) -> None:
        self._history.restart()
        self._stream.rewind(now, pause=pause)
        self._reads.rewind()
        self._closer.rewind(now)

    def silent(self, now: int) -> None:
        self._history.restart()
        self._stream.silent(now)
        self._reads.rewind()
        self._closer.rewind(now)

    def resume(self) -> None:
        self._history.resume()
        self._stream.resume()
        self._reads.resume()

    # --- Sending ------------------------------------------------------------------------------

    def _retry_unanswered(self, now: int) -> None:
        timeout_at = self._stream.timeout_at()
        if timeout_at is not None and now >= timeout_at:
            self._router.leave(now, silent=True)
        if self._reads.check_timeout(now) or self._history.check_timeout(now):
            self._router.leave(now, silent=False)

    def _pump(self, now: int) -> None:
        """Send the current server every request that is ready."""
        server_id = self._router.current
        if server_id is None or not self._router.ready:
            return
        if self._history.allows(server_id):
            self._checking = False
            self._router.on_own_history()
            cut_off = self._router.cut_off(now)
            sent = self._stream.held > 0 and self._pump_commands(server_id, now, cut_off)
            if self._reads.open:
                sent |= self._pump_queries(server_id, now)
            if self._closer.open:
                sent |= self._pump_session_closes(server_id, now, cut_off)
        else:
            self._checking = True
            sent = self._pump_history_check(server_id, now)
        if self._polls.open:
            sent = True
            self._pump_polls(now)
        if sent and not self._endpoint.connected(server_id):
            self._router.ping(server_id, now)  # The link was idle and has been discarded.

    def _pump_history_check(self, server_id: NodeId, now: int) -> bool:
        history, stream = self._history, self._stream
        begun = history.begin(server_id, now)
        if begun and self._endpoint.connected(server_id):
            self._endpoint.send(server_id, encode(history.query(*stream.progress)), now)
        if history.undecided:
            begun |= self._pump_queries(server_id, now, local_only=True)
        return begun

    def _pump_commands(self, server_id: NodeId, now: int, cut_off: bool) -> bool:
        if not self._stream.session:
            opening = self._stream.next_open(now, pass_on=cut_off)
            if opening is not None:
                self._endpoint.send(server_id, encode(opening), now)
            return opening is not None
        requests = tuple(self._stream.requests(now, pass_on=cut_off))
        if not requests:
            return False
        protocol = self._endpoint.protocol_of(server_id)
        for body in encode_bundled(Requests, requests, protocol, self._limits):
            if not self._endpoint.send(server_id, body, now):
                break
        return True

    def _pump_queries(self, server_id: NodeId, now: int, *, local_only: bool = False) -> bool:
        sent = False
        next_query, send = self._reads.next_query, self._endpoint.send
        while (query := next_query(now, local_only=local_only)) is not None:
            sent = True
            if not send(server_id, encode(query), now):
                break
        return sent

    def _pump_session_closes(self, server_id: NodeId, now: int, cut_off: bool) -> bool:
        """Send the pending requests to close sessions.

        Also switch to the leader if it is reachable, because other servers silently ignore these
        requests.
        """
        requests = self._closer.due_requests(now, pass_on=cut_off)
        if not requests:
            return False
        for ending in requests:
            self._endpoint.send(server_id, encode(ending), now)
        if not cut_off:
            self._router.move_to_leader(now)
        return True

    def _pump_polls(self, now: int) -> None:
        for node, request in self._polls.due_requests(self._reachable(), now):
            if self.dialer.is_active or not self._endpoint.connected(node):
                self._router.ping(node, now)
            self._endpoint.send(node, encode(request), now)

    def _reachable(self) -> list[NodeId]:
        explores = self.dialer.uses_tcp
        return [server.node for server in self.servers if explores or server.address is not None]

    def _take_events(self, now: int) -> None:
        for event in self._endpoint.take_events():
            match event:
                case LinkReset():
                    self._router.on_link_reset(event, now)
                case PeerSeen():
                    self._router.on_peer_seen(event, now)
                case Notice() if not self.dialer.is_stray(event.address):
                    event = evolve(event, address=host_and_port(event.address))
                    self._router.on_notice(event, now)
                    if len(self.notices) < NOTICES_MAX:
                        self.notices.append(event)

    # --- Incoming messages --------------------------------------------------------------------

    def _deliver(self, incoming: Incoming, now: int) -> None:
        try:
            message = decode_untrusted(incoming.body)
        except BadDatagram:
            return
        handler = self._handlers.get(type(message))
        if handler is None:
            if isinstance(message, Beacon):
                self._router.on_beacon(incoming, message, now)
                if self._router.table.get(incoming.peer) is not None:
                    # The client adopts the history of the first relay that it sees. A copy of a
                    # shared log still lists the original cluster's servers, and the client might
                    # otherwise switch to one of them because it is nearer.
                    self._history.saw(incoming.peer, message.mark, checked=False)
            elif isinstance(message, ClusterDissolved) and not self._has_results:
                self._router.on_dissolved(message, now)
            return
        if not incoming.fresh or incoming.foreign:
            return
        server = self._router.table.get(incoming.peer)
        if server is not None:
            handler(server, message, now)
            self._router.on_alive(server, now)

    def _on_reply(self, server: Server, message: Reply, now: int) -> None:
        if message.mark:
            self._history.saw(server.node, message.mark, checked=True)
        self._has_results = self._has_results or not had_no_effect(message.result)
        self._stream.reply(message, now)
        if self._router.leaderless:
            self._router.on_serving(now)

    def _on_replies(self, server: Server, message: Replies, now: int) -> None:
        for reply in message.replies:
            self._on_reply(server, reply, now)

    def _on_answer(self, server: Server, message: Answer, now: int) -> None:
        self._history.saw(server.node, message.mark, checked=False)
        self._has_results = self._has_results or self._history.has_data
        self._reads.answer(message)

    def _on_history_answer(self, server: Server, message: HistoryAnswer, now: int) -> None:
        if not message.held:
            self._router.on_other_history(server, now)
        elif server.node == self._router.current:
            self._history.on_answer(server.node, message)

    def _on_opened(self, server: Server, message: SessionOpened, now: int) -> None:
        # A protocol 2 server sends no history position, but newer servers can still check the
        # session.
        self._history.saw(server.node, message.mark or BEGINNING, checked=True)
        self._stream.opened(message, now)

    def _on_ended(self, server: Server, message: SessionEnded, now: int) -> None:
        self._closer.ended(message)

    def _on_not_appended(self, server: Server, message: RequestNotAppended, now: int) -> None:
        if message.session and not message.number:
            self._closer.rejected(message)
            return
        # From a server with this protocol, the message means that the command is malformed.
        is_older = self._endpoint.protocol_of(server.node) < NEWEST_PROTOCOL
        if message.detail == UNKNOWN_COMMAND and is_older:
            message = replace(message, reason="version_mismatch", detail=UPGRADE_SERVERS)
        self._stream.not_appended(message, now)
        self._router.on_not_appended(
            server, message.reason, message.leader, message.leader_address, now
        )

    def _on_query_failed(self, server: Server, message: QueryFailed, now: int) -> None:
        if not message.number and server.node == self._router.current:
            self._history.on_failed(message.reason, now)
        self._reads.failed(message, now)
        self._router.on_not_appended(
            server, message.reason, message.leader, message.leader_address, now
        )

    def _on_key_answer(self, server: Server, message: KeyAnswer, now: int) -> None:
        self._polls.reply(server.node, message, self._reachable())

    def _on_status(self, server: Server, message: StatusReply, now: int) -> None:
        for info in message.servers:
            self._router.table.add_reported(NodeId(info.node), info.address, info.name)
        self._polls.reply(server.node, message, self._reachable())
