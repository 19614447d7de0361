"""The client as a machine without I/O: datagrams, calls and the time in, datagrams and ends out.

A driver hands in what was received and the calls of its users, and after every turn sends what
`flush` returns and hands out what `take_completions` returns; it calls `on_deadline` when the
time that `deadline` names has come. Nothing here reads a clock, a socket or a global.

How a call ends, exactly once (`docs/protocol`: clients):

- with an answer;
- with `Unavailable`, when no copy of it was sent or every copy was answered "not taken"
  (also `PermissionDenied` and `VersionMismatch`, when that is why no server could be reached);
- with `OutcomeUnknown`, which carries the key to ask again with.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from attrs import asdict

from distinv.client.availability import RETRY_AFTER, Standing
from distinv.client.cluster_requests import Ending, Endings, Survey, SurveyRequest, Surveys
from distinv.client.history import HistoryCheck
from distinv.client.open_calls import Completion, OpenCalls
from distinv.client.questions import Question, Questions
from distinv.client.router import Router
from distinv.client.servers import Server
from distinv.client.stream import CommandStream, PendingCommand
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.errors import BadDatagram, DistinvError, HistoryMismatch, Overloaded
from distinv.transport.api import Address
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
    NotTaken,
    Pong,
    QueryFailed,
    Reply,
    Servers,
    SessionEnded,
    SessionOpened,
    StatusReply,
    StatusRequest,
)

NOTICES_MAX = 16
"""Between two `take_notices`; they repeat themselves."""
GOODBYE_SINCE = 3
"""The protocol since which servers understand `Goodbye`."""


class ClientSession:
    """One client of one cluster. Times are microseconds of any clock that does not go back."""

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
    ) -> None:
        """`name` is the actor in the ledger; `targets` tells where to look for servers.

        `nonces` draws what names a session to be opened, `random` by default. Two clients that
        draw the same share one session and its numbers, so outside a simulation these must not
        follow from a seed.
        """
        self._endpoint = endpoint
        self._timing = timing
        self._calls_max = limits.pending_commands + limits.pending_reads
        self._calls = OpenCalls()
        self._history = HistoryCheck(endpoint, timing)
        self._checking = False
        """Calls wait for the history check of the current server."""
        self._router = Router(
            cluster_name=cluster_name,
            endpoint=endpoint,
            timing=timing,
            limits=limits,
            random=random,
            targets=targets,
            requests=self,
        )
        self._stream = CommandStream(
            calls=self._calls,
            random=random,
            timing=timing,
            limits=limits,
            nonces=nonces or random,
            name=name,
            unavailable=self._unavailable,
        )
        self._questions = Questions(
            calls=self._calls,
            random=random,
            timing=timing,
            limits=limits,
            unavailable=self._unavailable,
        )
        self._surveys = Surveys(
            calls=self._calls,
            patience_us=timing.client_silence_us,
            unavailable=self._unavailable,
        )
        self._endings = Endings(
            calls=self._calls,
            retry_us=timing.client_silence_us,
            unavailable=self._unavailable,
        )
        self.completions = self._calls.completions
        """What `take_completions` returns."""
        self.notices: list[Notice] = []
        """What `take_notices` returns."""
        self._expected_at: int | None = None
        """The last `deadline`: coming much later means that this process stood still."""
        self._handlers: dict[type, Callable[[Server, Any, int], None]] = {
            Reply: self._on_reply,
            Answer: self._on_answer,
            NotTaken: self._on_not_taken,
            QueryFailed: self._on_query_failed,
            HistoryAnswer: self._on_history_answer,
            SessionOpened: self._on_opened,
            SessionEnded: self._on_ended,
            Servers: self._router.on_servers,
            Pong: self._router.on_pong,
            StatusReply: self._on_status,
            KeyAnswer: self._on_key_answer,
        }

    # --- calls --------------------------------------------------------------------------------

    def submit(
        self, command: bytes, now: int, deadline: int, key: str | None = None, trace: bytes = b""
    ) -> int:
        """Take in a command, to be applied once and after those submitted before it.

        `key` is the caller's own idempotency key, named by `OutcomeUnknown`. The completion's
        value is an encoded `distinv.inventory.protocol.outcomes.Outcome`. Raises InvalidRequest and
        Overloaded.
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
        """Take in a read; it has no order. The completion's value is the encoded answer.

        A read that is not linearizable is answered from what one server has, which is at least
        at `min_seq`; with `patience_us` it waits so long for news. Raises Overloaded.
        """
        self._router.wake(now)
        return self._questions.submit(
            query, linearizable, min_seq, deadline, patience_us=patience_us
        )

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
        """Take in a request about the cluster itself; the completion's value is the answer.

        It is sent again until it is so, or the time is over. Raises Overloaded.
        """
        self._router.wake(now)
        return self._questions.submit(b"", True, 0, deadline, (what, server, confirmed, name))

    def status(self, now: int, deadline: int, *, digest: bool = True) -> int:
        """Ask every server what it is. The completion has the `replies`.

        Without the inventory's `digest` they answer at once. Raises Overloaded.
        """
        return self.survey(lambda node, number: StatusRequest(number, digest), now, deadline)

    def survey(
        self, ask: Callable[[NodeId, int], SurveyRequest | None], now: int, deadline: int
    ) -> int:
        """Ask every server something, by what `ask` makes for it and a number. The completion has
        the `replies`. Raises Overloaded."""
        self._check_room()
        self._router.wake(now)
        return self._surveys.submit(deadline, ask)

    def end_session(self, session: int, now: int, deadline: int) -> int:
        """Close another client's session through the log; the completion's value is empty.

        Raises Overloaded.
        """
        self._check_room()
        self._router.wake(now)
        return self._endings.submit(session, now, deadline)

    def knows(self, session: int, number: int) -> bool:
        """This client remembers what became of a number, or is going to learn it.

        Otherwise it was another's, or is forgotten: ask the cluster.
        """
        return self._stream.knows(session, number)

    def outcome_of(self, session: int, number: int, deadline: int) -> int:
        """A call that ends with the outcome of a number that this client `knows`.

        Raises Overloaded.
        """
        self._check_room()
        return self._stream.outcome_of(session, number, deadline)

    def check_history(self) -> None:
        """Raise HistoryMismatch if only servers with another history answer."""
        error = self._unavailable("")
        if isinstance(error, HistoryMismatch):
            raise error

    def _unavailable(self, reason: str) -> DistinvError:
        return self._router.unavailable(self._history.undecided if self._checking else reason)

    def _check_room(self) -> None:
        if len(self._calls) >= self._calls_max:
            raise Overloaded("This client has too many open calls.", retry_after=RETRY_AFTER)

    def detach(self, call: int) -> DistinvError | None:
        """The caller has gone: there will be no completion.

        Of a command or an admin request: OutcomeUnknown if it may take effect, else Unavailable.
        """
        match self._calls.get(call):
            case PendingCommand() as command:
                return self._stream.detach(command)
            case Question() as question:
                return self._questions.detach(question)
            case Survey() as survey:
                self._surveys.detach(survey)
            case Ending() as ending:
                self._endings.detach(ending)
            case _:
                self._calls.abandon(call)
        return None

    def end_all(self, now: int) -> None:
        """This client stops: end every open call by the rule above."""
        for call in self._calls.everything():
            call.expire(now)

    def goodbye(self, now: int) -> list[tuple[Address, bytes]]:
        """The last datagrams of a client that closes: servers then stop sending to it."""
        for server in self.servers:
            if self._endpoint.protocol_of(server.node) >= GOODBYE_SINCE:
                self._endpoint.send_now(server.node, encode(Goodbye()), now)
        self._endpoint.acknowledge_all(now)
        return self._endpoint.flush(now)

    def take_completions(self) -> list[Completion]:
        """How calls ended since the last time."""
        ended = self.completions[:]
        self.completions.clear()
        return ended

    def take_notices(self) -> list[Notice]:
        """What a person should know: other keys, versions, clusters."""
        notices, self.notices = self.notices, []
        return notices

    # --- what is known ------------------------------------------------------------------------

    @property
    def session(self) -> int:
        """The id of the open session, 0 before the first command."""
        return self._stream.session

    @property
    def home(self) -> NodeId | None:
        """The server talked to."""
        return self._router.home

    @property
    def leader(self) -> NodeId | None:
        return self._router.table.leader

    @property
    def standing(self) -> Standing:
        return self._router.standing

    @property
    def servers(self) -> list[Server]:
        """The servers known, in the order they became known."""
        return self._router.table.everything()

    def counters(self) -> dict[str, int]:
        """Counts since the start."""
        return asdict(self._endpoint.stats) | {"command_retries": self._stream.retries}

    # --- the network --------------------------------------------------------------------------

    def receive(self, data: bytes, address: Address, now: int) -> None:
        """Take one datagram. Raises nothing, whatever it holds."""
        incoming = self._endpoint.receive_untrusted(data, address, now)
        if self._endpoint.events:
            self._take_events(now)
        for item in incoming:
            self._deliver(item, now)

    def on_refused(self, address: Address, now: int) -> None:
        """The kernel says that nobody listens at an address: whoever lived there is gone."""
        self._router.on_refused(address, now)

    def probes(self) -> list[Address]:
        """Addresses to ask the kernel about, since nothing was heard from there for a while."""
        return self._router.probes()

    def on_deadline(self, now: int) -> None:
        expected, self._expected_at = self._expected_at, None
        if expected is not None and now - expected > self._timing.client_ping_us:
            self._router.forgive(now)
            self._stream.forgive(now)
            self._questions.forgive(now)
            self._history.forgive(now)
        self._endpoint.on_deadline(now)
        self._take_events(now)
        self._calls.expire(now)
        self._surveys.on_deadline(now)
        self._retry_unanswered(now)
        self._router.on_deadline(now)

    def deadline(self) -> int:
        """When to call `on_deadline`, unless something happens before. Call after `flush`."""
        first = self._router.deadline()
        if (due := self._endpoint.deadline()) is not None and due < first:
            first = due
        if self._calls.open:
            if (due := self._calls.first_deadline()) is not None and due < first:
                first = due
            if self._surveys.open and (due := self._surveys.deadline()) is not None:
                first = min(first, due)
        if self._stream.held or self._questions.open or self._endings.open:
            due = self._sending_due() if self._router.ready else None
            if due is not None and due < first:
                first = due
        self._expected_at = first
        return first

    def _sending_due(self) -> int | None:
        parts: tuple[int | None, ...]
        if self._checking:
            parts = self._history.deadline(), self._questions.deadline(paused=False)
        else:
            parts = (
                self._stream.deadline() if self._stream.held else None,
                self._questions.deadline() if self._questions.open else None,
                self._endings.deadline() if self._endings.open else None,
            )
        return min([due for due in parts if due is not None], default=None)

    def flush(self, now: int) -> list[tuple[Address, bytes]]:
        """The datagrams to send now."""
        if self._stream.held or self._questions.open or self._endings.open or self._surveys.open:
            self._pump(now)
        if self._endpoint.events:
            self._take_events(now)
        owed = (
            self._stream.under_way
            or (self._checking and self._history.under_way and bool(self._calls.open))
            or bool(self._surveys.open or self._endings.open)
            or (bool(self._questions.open) and self._questions.under_way)
        )
        self._router.update(now, owed=owed, wanted=bool(self._calls.open))
        return self._endpoint.flush(now)

    # --- what the router asks and tells -------------------------------------------------------

    @property
    def wanted(self) -> bool:
        return bool(self._calls.open)

    @property
    def bound(self) -> bool:
        return self._stream.session != 0 or self._history.has_data

    def forget_cluster(self) -> None:
        self._history.forget()

    def rewind(self, now: int, *, pause: bool = False) -> None:
        self._history.restart()
        self._stream.rewind(now, pause=pause)
        self._questions.rewind()
        self._endings.rewind(now)

    def silent(self, now: int) -> None:
        self._history.restart()
        self._stream.silent(now)
        self._questions.rewind()
        self._endings.rewind(now)

    def resume(self) -> None:
        self._history.resume()
        self._stream.resume()
        self._questions.resume()

    # --- inside a turn ------------------------------------------------------------------------

    def _retry_unanswered(self, now: int) -> None:
        impatient_at = self._stream.impatient_at()
        if impatient_at is not None and now >= impatient_at:
            self._router.leave(now, silent=True)
        if self._questions.lose_patience(now) or self._history.lose_patience(now):
            self._router.leave(now, silent=False)

    def _pump(self, now: int) -> None:
        """Hand to the link what may be sent to the home now."""
        home = self._router.home
        if home is None or not self._router.ready:
            return
        if self._history.allows(home):
            self._checking = False
            self._router.on_own_history()
            cut_off = self._router.cut_off(now)
            sent = self._stream.held > 0 and self._pump_commands(home, now, cut_off)
            if self._questions.open:
                sent |= self._pump_queries(home, now)
            if self._endings.open:
                sent |= self._pump_endings(home, now, cut_off)
        else:
            self._checking = True
            sent = self._pump_history_check(home, now)
        if self._surveys.open:
            sent = True
            self._pump_surveys(now)
        if sent and not self._endpoint.connected(home):
            self._router.touch(home, now)  # its link was idle, and has been forgotten

    def _pump_history_check(self, home: NodeId, now: int) -> bool:
        history, stream = self._history, self._stream
        begun = history.begin(home, now)
        if begun and self._endpoint.connected(home):
            self._endpoint.send(home, encode(history.query(*stream.progress)), now)
        if history.undecided:
            begun |= self._pump_queries(home, now, local_only=True)
        return begun

    def _pump_commands(self, home: NodeId, now: int, cut_off: bool) -> bool:
        if not self._stream.session:
            opening = self._stream.next_open(now, pass_on=cut_off)
            if opening is not None:
                self._endpoint.send(home, encode(opening), now)
            return opening is not None
        sent = False
        send = self._endpoint.send
        for request in self._stream.requests(now, pass_on=cut_off):
            sent = True
            if not send(home, encode(request), now):
                break
        return sent

    def _pump_queries(self, home: NodeId, now: int, *, local_only: bool = False) -> bool:
        sent = False
        next_query, send = self._questions.next_query, self._endpoint.send
        while (query := next_query(now, local_only=local_only)) is not None:
            sent = True
            if not send(home, encode(query), now):
                break
        return sent

    def _pump_endings(self, home: NodeId, now: int, cut_off: bool) -> bool:
        """Only a leader ends sessions, and another server does not say that it cannot."""
        endings = self._endings.questions(now, pass_on=cut_off)
        if not endings:
            return False
        for ending in endings:
            self._endpoint.send(home, encode(ending), now)
        if not cut_off:
            self._router.move_to_leader(now)
        return True

    def _pump_surveys(self, now: int) -> None:
        for node, question in self._surveys.questions(self._reachable(), now):
            if not self._endpoint.connected(node):
                self._router.touch(node, now)
            self._endpoint.send(node, encode(question), now)

    def _reachable(self) -> list[NodeId]:
        return [server.node for server in self.servers if server.address is not None]

    def _take_events(self, now: int) -> None:
        for event in self._endpoint.take_events():
            match event:
                case LinkReset():
                    self._router.on_link_reset(event, now)
                case PeerSeen():
                    self._router.on_peer_seen(event, now)
                case Notice():
                    self._router.on_notice(event, now)
                    if len(self.notices) < NOTICES_MAX:
                        self.notices.append(event)

    # --- messages -----------------------------------------------------------------------------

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
                    # The first relay that is heard fixes the history: a copy of a log names the
                    # servers of the original, and one of those may be nearer.
                    self._history.saw(incoming.peer, message.mark, checked=False)
            elif isinstance(message, ClusterDissolved):
                self._router.on_dissolved(message, now)
            return
        if not incoming.fresh or incoming.foreign:
            return
        server = self._router.table.get(incoming.peer)
        if server is not None:
            handler(server, message, now)
            self._router.heard(server, now)

    def _on_reply(self, server: Server, message: Reply, now: int) -> None:
        if message.mark:
            self._history.saw(server.node, message.mark, checked=True)
        self._stream.reply(message, now)
        if self._router.leaderless:
            self._router.served(now)

    def _on_answer(self, server: Server, message: Answer, now: int) -> None:
        self._history.saw(server.node, message.mark, checked=False)
        self._questions.answer(message)

    def _on_history_answer(self, server: Server, message: HistoryAnswer, now: int) -> None:
        if not message.held:
            self._router.on_other_history(server, now)
        elif server.node == self._router.home:
            self._history.on_answer(server.node, message)

    def _on_opened(self, server: Server, message: SessionOpened, now: int) -> None:
        # A server of protocol 2 gives no mark, but later servers can still check the session.
        self._history.saw(server.node, message.mark or BEGINNING, checked=True)
        self._stream.opened(message, now)

    def _on_ended(self, server: Server, message: SessionEnded, now: int) -> None:
        self._endings.ended(message)

    def _on_not_taken(self, server: Server, message: NotTaken, now: int) -> None:
        if message.session and not message.number:
            self._endings.refused(message)
            return
        self._stream.not_taken(message, now)
        self._router.on_not_taken(
            server, message.reason, message.leader, message.leader_address, now
        )

    def _on_query_failed(self, server: Server, message: QueryFailed, now: int) -> None:
        if not message.number and server.node == self._router.home:
            self._history.on_failed(message.reason, now)
        self._questions.failed(message, now)
        self._router.on_not_taken(
            server, message.reason, message.leader, message.leader_address, now
        )

    def _on_key_answer(self, server: Server, message: KeyAnswer, now: int) -> None:
        self._surveys.reply(server.node, message, self._reachable())

    def _on_status(self, server: Server, message: StatusReply, now: int) -> None:
        for info in message.servers:
            self._router.table.told(NodeId(info.node), info.address, info.name)
        self._surveys.reply(server.node, message, self._reachable())
