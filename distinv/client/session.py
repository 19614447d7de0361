"""The client's protocol logic, as a state machine without I/O.

A driver submits its users' calls here, and delivers the results from `take_completions`. Datagrams
and timers go through `traffic`. Neither module reads a clock, a socket or global state.

Every call ends exactly once, in one of three ways (see "Clients" in `docs/extend/protocol.md`):

- With a response.
- With `Unavailable`, if it was never sent or every attempt was answered "not appended". The error
  is `PermissionDenied` or `VersionMismatch` if that is why no server could be reached.
- With `OutcomeUnknown`, which carries the key to resolve.
"""

from collections.abc import Callable

from attrs import asdict

from distinv.client.admin.cluster_requests import (
    Poll,
    PollRequest,
    SessionClose,
)
from distinv.client.availability import RETRY_AFTER
from distinv.client.context import Context
from distinv.client.open_calls import Completion
from distinv.client.reads import PendingRead, too_many_reads
from distinv.client.routing.servers import Server, host_and_port
from distinv.client.stream import PendingCommand, StreamProgress
from distinv.client.traffic import Traffic
from distinv.entry import NodeId
from distinv.errors import DistinvError, HistoryMismatch, Overloaded
from distinv.transport.api import Address
from distinv.wire.messages import (
    StatusRequest,
)


class ClientSession:
    """State machine of one client of one cluster. Times are microseconds on a monotonic clock."""

    def __init__(self, context: Context) -> None:
        self.traffic = traffic = Traffic(context)
        self.router = traffic.router
        self.dialer = traffic.router.dialer
        self.snapshots = traffic.snapshots
        self.timing = context.timing
        self.completions = context.calls.completions
        """Buffer for `take_completions`."""
        self._endpoint = context.endpoint
        self._calls = context.calls
        self._calls_max = context.limits.pending_commands + context.limits.pending_reads
        self._stream = traffic.stream
        self._reads = traffic.reads
        self._reads_max = context.limits.pending_reads
        self._short_reads = traffic.short_reads

    # --- Calls --------------------------------------------------------------------------------

    def submit(
        self, command: bytes, now: int, deadline: int, key: str | None = None, trace: bytes = b""
    ) -> int:
        """Submit a command, to be applied once and after all earlier commands. Return the call id.

        `key` is the caller's idempotency key, for use in `OutcomeUnknown`. The completion's value
        is an encoded `Outcome`. Raises InvalidRequest or Overloaded.
        """
        self.router.wake(now)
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
        may_extend: bool = False,
        is_cheap: bool = False,
    ) -> int:
        """Submit a read. The value of its completion is the encoded result.

        Reads may complete in any order. If `linearizable` is false, a single server answers from
        its own state once that state has reached `min_seq`. `patience_us` is how long the server
        may wait for new changes before it responds. With `may_extend`, the deadline moves while a
        server reports progress or the response is arriving. A query that `is_cheap` to repeat is
        sent as a short read if possible. Raises Overloaded.
        """
        reads = self._reads
        if len(reads.open) + len(self._short_reads.open) >= self._reads_max:
            raise too_many_reads(self._reads_max)
        read = PendingRead(
            linearizable,
            min_seq,
            query,
            deadline,
            reads,
            patience_us=patience_us,
            may_extend=may_extend,
        )
        server = self.router.settled_server
        if is_cheap and server is not None and self._short_reads.send(server, read, now):
            return read.id
        self.router.wake(now)
        return reads.enter(read)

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
        self.router.wake(now)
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
        self.router.wake(now)
        self.dialer.on_poll()
        return self.traffic.polls.submit(deadline, build_request)

    def end_session(self, session: int, now: int, deadline: int) -> int:
        """Close another client's session through the log. The completion's value is empty.

        Raises Overloaded.
        """
        self._check_room()
        self.router.wake(now)
        return self.traffic.closer.submit(session, now, deadline)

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
        return self._stream.unclaimed.wait_for(session, number, deadline)

    def check_history(self) -> None:
        """Raise HistoryMismatch if the only servers that answer have a different history."""
        error = self.traffic.unavailable("")
        if isinstance(error, HistoryMismatch):
            raise error

    def why_reads_wait(self) -> DistinvError:
        """Return the error for an unsent call that has waited in vain for a linearizable read."""
        reasons = (read.reason for read in self.pending_reads if read.linearizable)
        return self.traffic.unavailable(next(filter(None, reasons), ""))

    def _check_room(self) -> None:
        if len(self._calls) >= self._calls_max:
            text = f"This client has too many pending calls. The limit is {self._calls_max}."
            raise Overloaded(text, retry_after=RETRY_AFTER)

    def detach(self, call: int) -> DistinvError | None:
        """Drop a cancelled call, without producing a completion.

        For a command or an admin request, return OutcomeUnknown if it may still take effect, and
        Unavailable otherwise.
        """
        self._short_reads.open.pop(call, None)
        match self._calls.open.get(call):
            case PendingCommand() as command:
                return self._stream.detach(command)
            case PendingRead() as request:
                return self._reads.detach(request)
            case Poll() as poll:
                self.traffic.polls.detach(poll)
            case SessionClose() as ending:
                self.traffic.closer.detach(ending)
            case _:
                self._calls.abandon(call)
        return None

    def take_completions(self) -> list[Completion]:
        """Return and clear the completions since the previous call."""
        ended = self.completions[:]
        self.completions.clear()
        return ended

    # --- State --------------------------------------------------------------------------------

    @property
    def session(self) -> int:
        """Id of the open session, or 0 before the first command."""
        return self._stream.session

    @property
    def current_server(self) -> NodeId | None:
        """Id of the server that the client currently talks to, or None."""
        return self.router.current

    @property
    def servers(self) -> list[Server]:
        """The known servers, in order of discovery."""
        return self.router.table.all()

    def counters(self) -> dict[str, int]:
        """Return the endpoint's counters and the number of command retries."""
        return asdict(self._endpoint.stats) | {"command_retries": self._stream.retries}

    # --- Lending (see `lending`) --------------------------------------------------------------

    @property
    def is_idle(self) -> bool:
        """Whether nothing is pending except long polls. Any thread may read this as a hint."""
        if self._stream.held or self._short_reads.open:
            return False
        return len(self._calls.open) == self._reads.long_polls

    @property
    def linked_address(self) -> Address | None:
        """The address of the link to the current server, or None."""
        server = self.router.current
        return None if server is None else self._endpoint.address_of(server)

    @property
    def pending_reads(self) -> list[PendingRead]:
        return [*self._reads.open.values()]

    @property
    def progress(self) -> StreamProgress:
        """See `CommandStream.progress`."""
        return self._stream.progress

    @property
    def resends(self) -> tuple[int, int]:
        """A value that changes when a command is sent again, in this session or a new one."""
        return self._stream.session, self._stream.retries

    def succeed(
        self, old: ClientSession, progress: StreamProgress, long_polls: list[PendingRead]
    ) -> None:
        """Continue the work of a state machine that was interrupted in the middle of a method.

        `progress` and `long_polls` describe `old` when it was last idle. Apart from those, only
        values that are valid at every instruction are taken from it.
        """
        for name, value in asdict(old._endpoint.stats).items():
            setattr(self._endpoint.stats, name, value)  # The endpoint's parts share this object.
        self.traffic.has_results = old.traffic.has_results
        self.traffic.history.succeed(old.traffic.history)
        self._stream.succeed(old._stream, progress)
        for server in old.servers:
            address = server.address and host_and_port(server.address)
            self.router.table.add_reported(server.node, address, server.name)
        for read in long_polls:
            self._calls.next_id = read.id  # The watch is waiting for a completion with this id.
            self._reads.submit(
                read.body,
                read.linearizable,
                read.min_seq,
                read.deadline,
                None,
                read.patience_us,
                read.may_extend,
            )
        # Skip an id, because `old` may have been interrupted while it assigned one.
        self._calls.next_id = old._calls.next_id + 1

    def assume_sent(self, now: int) -> None:
        """Number the waiting commands, and treat their first attempts as sent and unanswered."""
        discarded = list(self._stream.requests(now))  # Building a request marks it as sent.
        if discarded:
            self._stream.rewind(now)
