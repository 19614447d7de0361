"""The only loop of a server: it drives the engine in turns (docs/architecture.md).

A turn takes in what waits (durable writes, probes, datagrams up to a bound, what is due), ends
the engine's turn, hands the write to the storage thread and the datagrams to the transport, and
then applies what is committed, within its budget, and answers as it goes. So writes are committed
and datagrams packed in groups. Whichever task has a reason takes the turn: a reader of the
transport when datagrams came, the reader of the storage's committed, or the timekeeper. Nothing is
awaited within a turn, so everything that touches the engine happens between two awaits.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any, TypeVar

import anyio
import anyio.to_thread
from anyio.abc import TaskGroup

from distinv._util.clock import monotonic_us, slept_us
from distinv._util.eventloop import Alarm
from distinv.config import SECOND, Config
from distinv.core.events import InvariantBroken, LeaderChanged, LogEvent
from distinv.core.leader import Leader
from distinv.discovery.api import Discovery
from distinv.entry import NodeId, SnapshotHead
from distinv.errors import DistinvError, StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.schema import MEMORY
from distinv.runtime.measuring import Measurements, counters_of, disk_space, tick_of
from distinv.runtime.observers import LOGGER, Audience, Started, Stopped
from distinv.runtime.resources import Resources
from distinv.runtime.snapshots import Snapshots, replace_store
from distinv.runtime.storage_thread import CommitSignal, Committer, StorageInline, StorageThread
from distinv.server.background_jobs import BackgroundJob
from distinv.server.dissolving import Dissolved, Past
from distinv.server.engine import Engine, Turn
from distinv.server.snapshot_sender import SnapshotSource
from distinv.sharedlog.api import SharedLog
from distinv.sharedlog.events import SignOff
from distinv.sharedlog.worker import LogWorker
from distinv.storage.api import Storage
from distinv.transport.api import Address, Datagram, GroupListener, Transport
from distinv.wire.messages import StatusReply

T = TypeVar("T")

Renew = Callable[[Past], Awaitable[Resources]]

_ANSWER_US = 1_000
"""After so much time of applying, what was applied is answered: clients go on meanwhile."""
_CLOCK_US = 10_000
"""How often a busy server looks whether its wall clock was set."""
_TICK_S = 1.0
"""How often observers get a `Tick`, and the free disk space is measured."""
_FOREVER_US = 3_600 * SECOND
"""Nothing is due: whoever has set this wakes the loop."""


def calendar_us() -> int:
    """Microseconds since 1970, by a clock that somebody may set anew."""
    return time.time_ns() // 1_000


class Driver:
    """Runs one engine until it is stopped or fails. Belongs to one event loop."""

    def __init__(
        self,
        *,
        engine: Engine,
        transport: Transport,
        discovery: Discovery,
        storage: Storage,
        audience: Audience,
        config: Config,
        snapshots: Snapshots,
        renew: Renew,
        in_memory: bool = False,
        group: GroupListener | None = None,
        measurements: Measurements | None = None,
        log: SharedLog | None = None,
        on_applied: Callable[[], None] = lambda: None,
    ) -> None:
        """`renew` sets aside what the engine has and makes a blank one, when its cluster has
        dissolved. `in_memory`: the storage waits for nothing, so nothing is done in threads.
        `group`: what is heard besides, if the multicast uses one. `measurements`: only when
        there are observers. `log`: for an engine with a relay. `on_applied` is called after entries
        were applied, before any reply about them is sent."""
        self.engine = engine
        self._transport = transport
        self._discovery = discovery
        self._group = group
        self._audience = audience
        self._timing = config.timing
        self._limits = config.limits
        self._inbox: deque[Datagram] = deque()
        self.overflowed = 0
        """Datagrams that met a full inbox, since the start."""
        self._refused: deque[NodeId] = deque()
        self._probing: dict[NodeId, None] = {}
        self._committed = CommitSignal()
        self._in_memory = in_memory
        self._measurements = measurements
        self._storage = self._committer(storage)
        self._snapshots = snapshots
        self._renew = renew
        self._on_applied = on_applied
        self._log_worker = None if log is None else LogWorker(log, engine.node, snapshots, self)
        self._tasks: TaskGroup | None = None
        self._status_before: StatusReply | None = None
        """The cluster has dissolved, and there is no other engine yet: no turns are taken."""
        self._installing = False
        """A snapshot that was received is being looked at."""
        self._jobs = 0
        """How many run, or are about to: while they do, the store's file must stay what it is."""
        self._unflushed = 0
        """Entries applied in the store's present transaction."""
        self._flush_at: int | None = None
        self._deadline = 0
        """When a turn is to be taken though nothing happens."""
        self._clock_read_at = -_CLOCK_US
        self._alarm = Alarm()
        self._changed = anyio.Event()
        self._situation: tuple[Any, ...] = ()
        self._leadership: LeaderChanged | None = None
        self._stopping = False
        self.ended = anyio.Event()
        """The loop has ended: nothing is heard or said any more."""
        self.failure: Exception | None = None
        """Why it ended, unless it was stopped."""

    # --- life -----------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run until `stop`, or a failure, which is kept in `failure`.

        Cancelling does not end it: a leader in office has something to hand over first.
        """
        with anyio.CancelScope(shield=True):
            try:
                async with anyio.create_task_group() as group:
                    self._tasks = group
                    if self._measurements is not None:
                        self._tell_started()
                        self._start(self._tick)
                    machine = self.engine.machine
                    if isinstance(machine, StateMachine) and machine.path != MEMORY:
                        self._start(self._measure_disk, machine.path)
                    self._start(self._read, self._transport)
                    if self._group is not None:
                        self._start(self._read, self._group)
                    self._start(self._read_discovery)
                    self._start(self._read_storage)
                    await self._keeping_failure(self._keep_time)
                    group.cancel_scope.cancel()
            except Exception as error:
                self._fail(error)
            finally:
                await self._close()

    def stop(self) -> None:
        """End the loop after the turn at hand."""
        self._stopping = True
        self.wake()

    def _start(self, task: Callable[..., Awaitable[None]], *args: object) -> None:
        assert self._tasks is not None, "tasks are started only while `run` runs"
        self._tasks.start_soon(self._keeping_failure, task, *args)

    async def _keeping_failure(self, task: Callable[..., Awaitable[None]], *args: object) -> None:
        try:
            await task(*args)
        except Exception as error:
            self._fail(error)
            raise

    def _fail(self, error: Exception) -> None:
        """The first failure says why: what fails behind it does so because of it."""
        if self.failure is not None:
            return
        if isinstance(error, InvariantBroken):
            broken = StorageError(
                f"the server has stopped because its own rules were broken ({error}). This is a "
                "bug: please report it with the log. Nothing acknowledged is lost; start again"
            )
            broken.__cause__ = error
            error = broken
        self.failure = error
        if isinstance(error, DistinvError):
            self._audience.say(str(error), "error")
        else:
            LOGGER.error("the server has stopped: unhandled exception", exc_info=error)

    def _committer(self, storage: Storage) -> Committer:
        kind = StorageInline if self._in_memory else StorageThread
        measured = self._measurements
        return kind(storage if measured is None else measured.timed(storage), self._committed.put)

    async def _close(self) -> None:
        await self._run_blocking(self._storage.close)
        for outcome in self._committed.outcomes:
            if isinstance(outcome, StorageError):
                self._fail(outcome)
        self._committed.close()
        self._audience.tell([Stopped(self.failure)])
        self.ended.set()
        self._changed.set()

    # --- what others may do between turns -------------------------------------------------------

    def wake(self) -> None:
        """There is something to do."""
        self._alarm.ring()

    def transfer(self, target: NodeId | None) -> None:
        """Begin to hand leadership over."""
        self.engine.transfer(target, monotonic_us())
        self.wake()

    async def sign_off(self) -> None:
        """Leave the server list of a shared log, and answer the commands under way."""
        worker, node, timing = self._log_worker, self.engine.node, self._timing
        if worker is None or self.failure is not None or not node.hears_quorum():
            return
        self.engine.on_log_event(SignOff(), monotonic_us())
        self.wake()
        with anyio.move_on_after(timing.log_patience_us / SECOND):
            while not (worker.signed_off or self.ended.is_set()):
                await self.sleep(timing.link_ack_us)
            last = node.commit
            while node.applied < last and not self.ended.is_set():
                await self.sleep(timing.link_ack_us)

    def leave(self, *, give_up: bool = False) -> None:
        """Begin to give the vote up, or stay after all."""
        if give_up:
            self.engine.leaving.give_up()
        else:
            self.engine.leaving.begin(monotonic_us())
        self.wake()

    @property
    def renewing(self) -> bool:
        """Its cluster has dissolved; it is about to begin anew."""
        return self._status_before is not None

    def status(self) -> StatusReply:
        """In the words of `distinv status`."""
        return self._status_before or self.engine.status()

    def counters(self) -> dict[str, int]:
        return counters_of(self.engine) | {"dropped: inbox full": self.overflowed}

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait until `condition` holds; it is looked at when leadership changes here.

        Raises the failure when the server fails meanwhile.
        """
        while not condition():
            if self.failure is not None:
                raise self.failure
            if self.ended.is_set():
                raise StorageError("the server has been stopped")
            await self._changed.wait()

    # --- readers --------------------------------------------------------------------------------

    async def _read(self, source: Transport | GroupListener) -> None:
        receive = source.receive
        while True:
            self._take_in(await receive())
            self._take_turn()

    def _take_in(self, datagrams: list[Datagram]) -> None:
        room = self._limits.inbox_datagrams - len(self._inbox)
        if len(datagrams) > room:
            self.overflowed += len(datagrams) - room
            datagrams = datagrams[:room]
        self._inbox.extend(datagrams)

    async def _read_discovery(self) -> None:
        """Without announcements servers may still know each other: that is no reason to stop."""

        def deliver(datagram: Datagram) -> None:
            self._take_in([datagram])
            self._alarm.ring()

        try:
            await self._discovery.listen(deliver)
        except Exception as error:
            self._audience.say(f"can no longer receive announcements: {error!r}", "warning")

    async def _read_storage(self) -> None:
        with self._committed.reader() as committed:
            while True:
                await committed.next()
                if self._committed.outcomes:  # unless a turn in between has seen it
                    self._take_turn()

    async def _probe(self, peer: NodeId, address: Address) -> None:
        try:
            if await self._transport.probe(address):
                self._refused.append(peer)
                self._alarm.ring()
        finally:
            del self._probing[peer]

    async def _run_job(self, job: BackgroundJob) -> None:
        try:
            result = await self._run_blocking(job.run, abandon=True)
        except StorageError as error:
            if job.fatal:
                raise
            job.fail()
            self._audience.say(f"a query failed: {error}", "warning")
        else:
            job.finish(result, monotonic_us())
            self._alarm.ring()
        finally:
            self._jobs -= 1

    async def install(self, head: SnapshotHead) -> None:
        """Look at the snapshot that was received, beside the loop, and exchange the stores.

        The exchange itself takes milliseconds, and nothing else happens meanwhile.
        """
        engine, snapshots = self.engine, self._snapshots
        try:
            await self._run_blocking(lambda: snapshots.look(head))
        except StorageError as error:
            snapshots.discard()
            rest_s = engine.refused_snapshot(monotonic_us()) // SECOND
            self._audience.say(
                f"cannot use the snapshot that was received: {error} Asks again in {rest_s} s",
                "warning",
            )
        else:
            engine.exchanging = True
            while self._jobs:
                await self.sleep(self._timing.tick_us)
            engine.exchanging = False
            from_log = self._log_worker is not None
            if replace_store(engine, snapshots, head, monotonic_us(), from_log=from_log):
                self._unflushed, self._flush_at = 0, None
        self._installing = False
        self._alarm.ring()

    async def _begin_anew(self, past: Past) -> None:
        """The engine is done: another one, which is blank, takes its place."""
        self._audience.say(_why_anew(past), "warning")
        with anyio.CancelScope(shield=True):
            while self._jobs:
                await self.sleep(self._timing.tick_us)
            await self._run_blocking(self._storage.close)
            self._process_commits(monotonic_us())
            resources = await self._renew(past)
            assert resources.engine is not None, "made for this"
            self.engine, self._snapshots = resources.engine, resources.snapshots
            self._storage = self._committer(resources.storage)
        self._unflushed, self._flush_at = 0, None
        self._deadline, self._clock_read_at = 0, -_CLOCK_US
        self._status_before = None
        self._tell_started()
        self._alarm.ring()

    async def _run_blocking(self, work: Callable[[], T], *, abandon: bool = False) -> T:
        """What takes too long for the loop runs in a thread, unless all is in memory."""
        if self._in_memory:
            return work()
        return await anyio.to_thread.run_sync(work, abandon_on_cancel=abandon)

    # --- for the worker of a shared log ---------------------------------------------------------

    def on_log_event(self, event: LogEvent) -> None:
        if self.failure is None and not self._stopping:
            try:
                self.engine.on_log_event(event, monotonic_us())
                if self._tasks is not None:
                    self._take_turn()
            except Exception as error:
                self._fail(error)  # at once: the log may await something before it passes this on
                raise

    async def sleep(self, duration_us: int) -> None:
        await anyio.sleep(duration_us / SECOND)

    async def copy_store(self) -> SnapshotSource:
        machine = self.engine.machine
        assert isinstance(machine, StateMachine)
        self._jobs += 1
        try:
            return await self._run_blocking(self._snapshots.maker(machine), abandon=True)
        finally:
            self._jobs -= 1

    # --- turns ----------------------------------------------------------------------------------

    async def _keep_time(self) -> None:
        """Take a turn when something is due, when somebody calls, and while work is left."""
        with closing(self._alarm):
            self._alarm.ring()
            while not self._stopping:
                await self._alarm.wait()
                self._take_turn()
            self._take_turn()  # what is still to be said

    def _take_turn(self) -> None:
        """One turn, by whichever task has a reason; none of them awaits anything in it.

        What was heard is answered and written before anything is applied: the disk and the
        other servers work meanwhile. After a failure there is none: the store may be closed.
        """
        if self._status_before is not None or self.failure is not None:
            return
        engine, applier, now = self.engine, self.engine.applier, monotonic_us()
        self._process_input(now)
        defers = not self._stopping and applier.defers(now)
        ended = defers or not applier.waiting or engine.has_output
        if ended:
            self._answer_and_write(now)
        if engine.neighbours.duplicates.displaced is not None:
            raise engine.neighbours.duplicates.displaced
        if applier.waiting and not defers:
            until = now + self._timing.tick_us
            while applier.waiting and now < until:
                self._apply(monotonic_us())
                now = monotonic_us()
                if engine.has_output or not ended:
                    ended = True
                    self._carry_out(engine.end_turn(now))
        if self._flush_at is not None and self._flush_at <= now:
            self._flush()
        if engine.leaving.done and not self._stopping:
            self._audience.say("has left the cluster: its data directory is not needed any more")
            self.stop()
        past = None if self._installing or self._stopping else engine.past(now)
        if past is not None:
            self._status_before, self._deadline = engine.status(), now + _FOREVER_US
            self._start(self._begin_anew, past)
            return
        self._deadline = engine.deadline()
        if self._flush_at is not None and self._flush_at < self._deadline:
            self._deadline = self._flush_at
        if self._inbox or self._refused or (applier.waiting and not defers):
            self._alarm.ring()
        else:
            self._alarm.set(max(0, self._deadline - monotonic_us()) / SECOND)

    def _process_input(self, now: int) -> None:
        engine = self.engine
        if now >= self._clock_read_at + _CLOCK_US:
            self._clock_read_at = now
            engine.node.read_clock(calendar_us(), now, slept_us())
        self._process_commits(now)
        while self._refused:
            engine.refused(self._refused.popleft(), now)
        inbox, receive, until = self._inbox, engine.receive, now + self._timing.tick_us
        for _ in range(min(len(inbox), self._limits.turn_datagrams)):
            data, address = inbox.popleft()
            receive(data, address, now)
            if monotonic_us() >= until:
                break  # a large datagram holds hundreds of commands
        if self._deadline <= now:
            engine.on_deadline(now)

    def _process_commits(self, now: int) -> None:
        outcomes = self._committed.outcomes
        while outcomes:
            ticket = outcomes.popleft()
            if isinstance(ticket, StorageError):
                raise ticket
            self.engine.persisted(ticket, now)

    def _answer_and_write(self, now: int) -> None:
        """End the engine's turn; when the disk is done after a moment, end it once more."""
        engine, committed = self.engine, self._committed
        turn = engine.end_turn(now)
        if turn.write is None:
            self._carry_out(turn)
            done = bool(committed.outcomes)
        else:
            committed.expect()
            self._carry_out(turn)
            done = committed.wait()  # perhaps for an earlier write
        if done:
            now = monotonic_us()
            self._process_commits(now)
            if engine.has_output:
                self._carry_out(engine.end_turn(now))

    def _apply(self, now: int) -> None:
        """Apply what is committed, until it is time to answer."""
        applier, most = self.engine.applier, self._limits.store_flush_entries
        at, until = now, now + _ANSWER_US
        while applier.waiting and at < until:
            applier.apply_next(now)
            self._unflushed += 1
            if self._unflushed >= most or applier.machine.flush_due:
                self._flush()
            at = monotonic_us()
        self._on_applied()
        if self._unflushed and self._flush_at is None:
            self._flush_at = now + self._timing.store_flush_us

    def _flush(self) -> None:
        self._unflushed, self._flush_at = 0, None
        self.engine.machine.flush()

    def _carry_out(self, turn: Turn) -> None:
        if turn.write is not None:
            self._storage.submit(turn.write.ticket, turn.write.records)
        if turn.datagrams:
            self._transport.send(turn.datagrams)
        for peer, address in turn.probes:
            if peer not in self._probing and len(self._probing) < self._limits.servers_max:
                self._probing[peer] = None
                self._start(self._probe, peer, address)
        if turn.snapshot is not None and not self._installing:
            self._installing = True
            self._start(self.install, turn.snapshot)
        if turn.jobs:
            self._jobs += len(turn.jobs)  # not by their tasks, which begin some time
            for job in turn.jobs:
                self._start(self._run_job, job)
        while self._log_worker is not None and self.engine.log_requests:
            self._start(self._log_worker.run, self.engine.log_requests.pop(0))
        node = self.engine.node
        hands_over = type(node.role) is Leader and node.role.hand_over.target is not None
        situation = (node.role, hands_over, node.leader, node.leader_ballot, node.serving)
        if turn.lines or self._measurements is not None or situation != self._situation:
            self._tell(turn, situation)

    # --- observers ------------------------------------------------------------------------------

    def _tell_started(self) -> None:
        if self._measurements is not None:
            self._measurements.attach(self.engine)
            self._audience.tell([Started(self.engine.self_id, self._transport.address)])

    async def _tick(self) -> None:
        while True:
            await anyio.sleep(_TICK_S)
            if not self.renewing:
                self.engine.control.commits.monitor(monotonic_us())
                self.wake()
                self._audience.tell([tick_of(self.engine, len(self._inbox), self.counters())])

    async def _measure_disk(self, path: str) -> None:
        while True:
            disk = await self._run_blocking(lambda: disk_space(path), abandon=True)
            self.engine.control.disk = disk
            await anyio.sleep(_TICK_S)

    def _tell(self, turn: Turn, situation: tuple[Any, ...]) -> None:
        """Spread the news: lines, who leads, and to those who listen how far the log has come."""
        node = self.engine.node
        events: list[object] = list(turn.lines)
        if situation != self._situation:
            self._situation = situation
            self._changed.set()
            self._changed = anyio.Event()
            leadership = LeaderChanged(node.leader, node.leader_ballot, node.serving)
            if leadership != self._leadership:
                self._leadership = leadership
                events.append(leadership)
            if self._measurements is not None:
                events.append(tick_of(self.engine, len(self._inbox), self.counters()))
        if self._measurements is not None:
            events += self._measurements.take(self.engine)
        if events:
            self._audience.tell(events)


def _why_anew(past: Past) -> str:
    if isinstance(past, Dissolved):
        return (
            f"cluster {past.cluster_id:016x} is dissolved: this server sets aside what it has of "
            "it, and begins anew"
        )
    return (
        f"sets aside the earlier state that it was put back to (outdated-{past.node:016x} in its "
        "data directory), and joins its cluster again as a new server"
    )
