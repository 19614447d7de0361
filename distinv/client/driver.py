"""The client's I/O loop, which drives the session and delivers the results of calls.

Two tasks run turns, and a turn never awaits. One task runs when datagrams arrive, and the other
when calls are submitted or completed, or a timer is due. Calls submitted together share a turn, and
therefore datagrams. In a large burst, the first calls are sent early, so that the servers can start
working.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager

import anyio.lowlevel
from anyio.abc import TaskGroup

from distinv._util.clock import monotonic_us
from distinv._util.concurrency.eventloop import Alarm, Future, future_maker
from distinv._util.concurrency.forks import process_key
from distinv._util.hosts import format_address
from distinv.client.attempts import Attempt
from distinv.client.availability import ConnectionLog
from distinv.client.open_calls import Completion
from distinv.client.routing.connections import Connections
from distinv.client.routing.servers import Dialed
from distinv.client.session import ClientSession
from distinv.client.stopping import name_stop_cause
from distinv.config import SECOND
from distinv.errors import DistinvError, Overloaded, PluginError, TimedOut
from distinv.transport.api import Address, Datagram, Transport
from distinv.transport.lent_socket import LentSocket, borrow_socket
from distinv.wire.events import Notice

LOGGER = logging.getLogger("distinv.client")


NOTICED_MAX = 20
_CALLS_PER_TURN = 32
"""Maximum number of calls that are sent together in one iteration of the I/O loop."""


def log_plugin_error(text: str, error: Exception) -> None:
    """Log a plugin failure that does not stop the client."""
    LOGGER.error("%s: %r", text, error, exc_info=error)


async def yield_to_io() -> None:
    """Let other tasks run before raising `Overloaded`.

    Otherwise, a caller that retries in a tight loop would starve the I/O loop.
    """
    await anyio.lowlevel.checkpoint()


class ClientDriver:
    """Runs one session on one transport, in a single event loop."""

    def __init__(
        self,
        new_session: Callable[[], ClientSession],
        transport: Transport,
        group: TaskGroup,
        cluster_name: str,
        connections: Connections,
    ) -> None:
        self.session = new_session()
        self._new_session = new_session
        self._unsent: list[tuple[Address, bytes]] = []
        self.failure: Exception | None = None
        """The error that ended the loop, or None."""
        self.stop_cause: str | None = None
        """Why the driver has stopped, as a clause for error messages, or None while it runs."""
        self.left: DistinvError | None = None
        """Error describing the outcome of the most recently cancelled command."""
        self.warnings: dict[Notice, None] = {}
        """The most recent warnings, as an ordered set."""
        self._pid = process_key()
        self._transport = transport
        self._connections = connections
        connections.deliver = self._on_connection_batch
        self._group = group
        self._new_future = future_maker()
        self._begun = 0
        """Number of calls submitted since the last turn."""
        self._waiters: dict[int, Future[Completion]] = {}
        self._attempts: dict[int, Attempt] = {}
        self._probing: dict[Address, None] = {}
        self._connection_log = ConnectionLog(cluster_name)
        self._alarm = Alarm()
        self._due = 0
        """Time of the session's next timer."""

    def start(self) -> None:
        """Start the background tasks, which begin by discovering servers."""
        self._group.start_soon(self._listen)
        self._group.start_soon(self._tick)

    def stop(self) -> None:
        """Fail all pending calls. The owner of the task group cancels the tasks."""
        self._deliver_completions()  # These calls have ended for reasons of their own.
        self.stop_cause = self.stop_cause or self._why_stopping()
        self.session.traffic.end_all(monotonic_us())
        for completion in self.session.completions:
            # A poll that was cut short has no error, but would report healthy servers as down.
            completion.error = self.explained(completion.error or TimedOut())
            completion.value = None
        self._deliver_completions()

    def _why_stopping(self) -> str:
        if self.failure is not None:
            return str(self.failure)
        if self._group.cancel_scope.cancel_called:
            return "the client was closed after one of its background tasks failed or was cancelled"
        return "the client was closed"

    def explained(self, error: DistinvError) -> DistinvError:
        """Return the error of an unanswered call, with the cause if the driver has stopped."""
        if self.stop_cause is not None:
            name_stop_cause(error, self.stop_cause)
            error.__cause__ = self.failure
        return error

    def close(self) -> None:
        """Stop, and send `Goodbye` to the servers.

        A forked child process sends nothing, because it must not reuse its parent's encryption
        nonces.
        """
        self.stop()
        if self.failure is None and process_key() == self._pid:
            with self._failing_calls_on_error():
                self._send(self.session.traffic.goodbye(monotonic_us()), may_connect=False)

    async def call(self, submit: Callable[[int], int]) -> Completion:
        """Submit a call, wait for its completion, and raise its error if it failed.

        `submit` receives the current time and calls a method of the session.
        """
        now = monotonic_us()
        try:
            call = submit(now)
        except Overloaded:
            await yield_to_io()
            raise
        try:
            completion = await self.track(call, now)
        except BaseException:  # Cancellation.
            self.detach(call)
            raise
        if completion.error is not None:
            raise completion.error
        return completion

    def track(self, call: int, now: int, attempt: Attempt | None = None) -> Future[Completion]:
        """Schedule the sending of a call that was just submitted, and return its future.

        `attempt` is ended exactly once, even if the call is detached or never awaited.
        """
        if attempt is not None:
            self._attempts[call] = attempt
        future = self._waiters[call] = self._new_future()
        self._begun += 1
        if self.stop_cause is not None:
            self.stop()  # No further turn would end the next step of an interrupted call.
        elif self._begun == 1:
            self._alarm.ring()  # One wakeup covers all calls submitted before the next turn.
        elif self._begun == _CALLS_PER_TURN:
            with self._failing_calls_on_error():
                self._turn(now)
        return future

    def detach(self, call: int) -> None:
        """Drop a call whose wait was cancelled, unless it has already completed."""
        if self._waiters.pop(call, None) is not None:
            error = self.session.detach(call)
            if (attempt := self._attempts.pop(call, None)) is not None:
                error = attempt.owner.end(attempt, error)
            self.left = error or self.left
            self._alarm.ring()

    def wake(self) -> None:
        """Run a turn soon, to send the messages that were queued outside a call."""
        self._alarm.ring()

    def on_discovery(self, datagram: Datagram) -> None:
        """Process a datagram received by the discovery plugin."""
        data, address = datagram
        self.session.traffic.receive(data, address, monotonic_us())
        self._alarm.ring()

    # --- Lending the session (see `lending`) --------------------------------------------------

    def lend_socket(self) -> tuple[Address, LentSocket] | None:
        """Return the address of the current server and the socket to it, if that can be lent."""
        address = self.session.linked_address
        if address is None or self.failure is not None:
            return None
        transport = self._connections if type(address) is Dialed else self._transport
        socket = borrow_socket(transport, address)
        if socket is None:
            return None
        return address, socket

    def resume(self, unsent: Sequence[tuple[Address, bytes]]) -> None:
        """Continue after another thread has used the session and produced the `unsent` output."""
        self._unsent += unsent
        self._due = self.session.traffic.deadline()
        self._alarm.ring()

    def replace_session(self) -> ClientSession:
        """Discard the session and its connections, and return a new session."""
        self._connections.close_all()
        self.session = self._new_session()
        return self.session

    # --- Tasks --------------------------------------------------------------------------------

    @contextmanager
    def _failing_calls_on_error(self) -> Iterator[None]:
        """Turn a transport failure into failed calls, instead of crashing the application."""
        try:
            yield
        except Exception as error:
            self.failure = PluginError(f"the client's transport failed: {error!r}")
            self.failure.__cause__ = error
            LOGGER.error("%s", self.failure)
            self.stop()

    async def _listen(self) -> None:
        receive = self._transport.receive
        with self._failing_calls_on_error():
            while True:
                self._on_batch(await receive())

    def _on_connection_batch(self, batch: list[Datagram]) -> None:
        with self._failing_calls_on_error():
            self._on_batch(batch)

    def _on_batch(self, batch: list[Datagram]) -> None:
        session, now = self.session, monotonic_us()
        for data, address in batch:
            session.traffic.receive(data, address, now)
        if session.completions:
            # The callers wake first, so one turn can also send their next calls.
            session.traffic.update_timers(now)
            self._report()
            self._alarm.ring()
        else:
            self._turn(now)

    async def _tick(self) -> None:
        with self._failing_calls_on_error(), closing(self._alarm):
            while True:
                now = monotonic_us()
                if now >= self._due:
                    self._on_deadline(now)
                self._turn(now)
                if now >= self._connection_log.next_check_at:
                    self._log_connection_state(now)
                await self._alarm.wait()

    def _on_deadline(self, now: int) -> None:
        self.session.traffic.on_deadline(now)
        for address in self.session.router.watch.probes():
            if address not in self._probing:
                self._probing[address] = None
                self._group.start_soon(self._probe, address)

    def _log_connection_state(self, now: int) -> None:
        message = self._connection_log.check(self.session.router.connection_state, now)
        if message is not None:
            LOGGER.log(*message)

    def _turn(self, now: int) -> None:
        """Send pending datagrams, deliver completions, and set the next timer."""
        session, self._begun = self.session, 0
        datagrams = session.traffic.flush(now)
        if self._unsent:
            datagrams, self._unsent = self._unsent + datagrams, []
        if datagrams:
            self._send(datagrams)
        while session.dialer.closed:
            self._connections.close(session.dialer.closed.pop())
        if session.completions or session.traffic.notices:
            self._report()
        self._due = session.traffic.deadline()
        self._alarm.set(max(0, self._due - now) / SECOND)

    def _send(self, datagrams: list[tuple[Address, bytes]], *, may_connect: bool = True) -> None:
        dialer = self.session.dialer
        if not dialer.has_dialed:
            self._transport.send(datagrams)
            return
        direct = []
        by_connection: dict[Dialed, list[bytes]] = {}
        for address, data in datagrams:
            if type(address) is Dialed:
                by_connection.setdefault(address, []).append(data)
            else:
                direct.append((address, data))
        if direct:
            self._transport.send(direct)
        for connection, batch in by_connection.items():
            may_open = may_connect and dialer.is_open(connection)
            self._connections.send(connection, batch, may_open=may_open)

    def _report(self) -> None:
        """Deliver the session's completions, and log its notices."""
        self._deliver_completions()
        if self.session.traffic.notices:
            for notice in self.session.traffic.take_notices():
                self._note(notice)

    def _note(self, notice: Notice) -> None:
        """Log a warning, unless it has already been logged."""
        if notice in self.warnings:
            return
        where = format_address(notice.address)
        LOGGER.warning("%s: %s", where, notice.detail or notice.kind, extra={"notice": notice.kind})
        self.warnings[notice] = None
        if len(self.warnings) > NOTICED_MAX:
            del self.warnings[next(iter(self.warnings))]

    def _deliver_completions(self) -> None:
        for completion in self.session.take_completions():
            attempt = self._attempts.pop(completion.call, None)
            if attempt is not None:
                completion.error = attempt.owner.end(attempt, completion.error)
            waiter = self._waiters.pop(completion.call, None)
            if waiter is not None and not waiter.done():
                waiter.set_result(completion)

    async def _probe(self, address: Address) -> None:
        try:
            with self._failing_calls_on_error():
                if type(address) is Dialed:
                    is_closed = await self._connections.probe(address)
                else:
                    is_closed = await self._transport.probe(address)
                if is_closed:
                    self.session.router.on_connection_refused(address, monotonic_us())
                    self._alarm.ring()
        finally:
            del self._probing[address]
