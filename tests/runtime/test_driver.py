"""The driver in isolation, with a stub engine that records its calls."""

import threading
from collections.abc import Callable, Iterable, Sequence
from threading import Event
from types import SimpleNamespace
from typing import Any

import anyio
import pytest
from attrs import define, evolve, field
from support.configs import with_timing
from support.polling import DEADLINE_S

from distinv import Config
from distinv._util.long_work.signs_of_life import report_work
from distinv.config import Limits
from distinv.core.events import LogMessage, Write
from distinv.entry import NO_BALLOT, ORIGIN, SnapshotHead, VoterSet
from distinv.errors import StorageError
from distinv.plugins.observer import ObserverContext
from distinv.runtime.driver import Driver, monotonic_us
from distinv.runtime.observers import ObserverGroup
from distinv.runtime.snapshots import MemorySnapshots
from distinv.server.background_jobs import BackgroundJob
from distinv.server.engine import Turn
from distinv.server.peers.dissolving import Dissolved
from distinv.storage.api import PromiseRecord, Record
from distinv.testing.cluster import quick
from distinv.transport.api import Address, Datagram

pytestmark = pytest.mark.anyio

PEER = ("127.0.0.1", 4747)
FAR_US = 3_600_000_000
GONE = Dissolved(77, 88)
HEAD = SnapshotHead(ORIGIN, 0, 0, NO_BALLOT, VoterSet("shop", 77, ()), 1, bytes(16))


@define
class Role:
    transferring: bool = False


@define
class StubNode:
    leader: int | None = None
    leader_ballot: tuple[int, int] = (0, 0)
    serving: bool = False
    withdrawn: bool = False
    outdated: bool = False
    role: Role = field(factory=Role)
    commit: int = 0
    applied: int = 0

    def read_clock(self, wall_us: int, now: int, slept_us: int) -> None:
        assert wall_us > now > slept_us >= 0


@define
class StubMachine:
    seq: int = 0
    flushes: int = 0
    flush_due: bool = False
    abandon: Callable[[], None] = lambda: None

    def flush(self) -> None:
        self.flushes += 1


class StubEngine:
    """An engine that echoes every datagram and applies `to_apply` entries."""

    def __init__(self) -> None:
        self.node = StubNode()
        self.machine = StubMachine()
        self.applier = self.context = self.control = self
        self.multicaster = SimpleNamespace(uses_group=False)
        self.leaving = SimpleNamespace(done=False)
        self.peers = SimpleNamespace(duplicates=SimpleNamespace(displaced=None))
        self.notes: list[Any] = []
        self.gone: Dissolved | None = None
        self.due = monotonic_us() + FAR_US
        self.installing_snapshot = False
        self.membership_view = ()
        self.watched_leader = None
        self.has_output = True
        self.to_apply = 0
        self.is_idle_follower = False
        self.repair = SimpleNamespace(damage="")
        self.next_turn: dict[str, Any] = {}
        self._out: list[tuple[Address, bytes]] = []

    def receive(self, data: bytes, address: Address, now: int) -> None:
        self.notes.append(("received", data))
        self._out.append((address, data))

    def reset_reason(self, now: int) -> Dissolved | None:
        return self.gone

    def wants(self, head: SnapshotHead) -> bool:
        return True

    def installed(self, machine: StubMachine, head: SnapshotHead, now: int) -> None:
        self.machine = machine
        self.notes.append(("installed",))

    def status(self) -> str:
        return f"as of {len(self.notes)} notes"

    def persisted(self, ticket: int, now: int) -> None:
        self.notes.append(("persisted", ticket))

    def refused(self, peer: int, now: int) -> None:
        self.notes.append(("refused", peer))

    def on_stopping(self, now: int) -> None:
        pass

    def deadline(self) -> int:
        return self.due

    def on_deadline(self, now: int) -> None:
        if self.due <= now:
            self.notes.append(("due",))
            self.due = monotonic_us() + FAR_US

    @property
    def waiting(self) -> bool:
        return self.to_apply > 0

    def defers(self, now: int) -> bool:
        return self.is_idle_follower

    def flush(self, now: int) -> None:
        self.machine.flush()

    def apply_more(self, now: int, most: int) -> int:
        self.to_apply -= 1
        self.notes.append(("applied",))
        return 1

    def end_turn(self, now: int) -> Turn:
        self.notes.append(("turn",))
        content: dict[str, Any] = {"write": None, "probes": [], "lines": [], "jobs": []}
        content["snapshot"] = None
        content, self.next_turn = content | self.next_turn, {}
        out, self._out = self._out, []
        return Turn(datagrams=out, **content)


class StubTransport:
    def __init__(self) -> None:
        self.sent: list[tuple[Address, bytes]] = []
        self.refusing: list[Address] = []
        self.probes = 0
        self._send, self._receive = anyio.create_memory_object_stream[list[Datagram]](100)

    address = PEER
    payload_bytes = 1_200

    def arrive(self, *bodies: bytes) -> None:
        self._send.send_nowait([(body, PEER) for body in bodies])

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.sent += datagrams

    async def receive(self) -> list[Datagram]:
        return await self._receive.receive()

    async def probe(self, address: Address) -> bool:
        self.probes += 1
        await anyio.lowlevel.checkpoint()
        return address in self.refusing

    async def aclose(self) -> None:
        self._send.close()
        self._receive.close()


class StubDiscovery:
    def targets(self) -> Sequence[Address]:
        return ()

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        deliver((b"beacon", PEER))
        raise OSError("the interface is gone")

    async def aclose(self) -> None: ...


class StubStorage:
    def __init__(self) -> None:
        self.committed: list[Record] = []

    def commit(self, records: Sequence[Record]) -> None:
        self.committed += records


class Bench:
    """A running driver and its context. `until` waits for a call recorded by the engine."""

    def __init__(self, config: Config | None = None, *, in_memory: bool = False) -> None:
        self.engine = StubEngine()
        self.transport = StubTransport()
        self.storage = StubStorage()
        self.heard: list[object] = []
        self.discovery = StubDiscovery()
        self.log = None
        observers = ObserverGroup([("bench", self._observer)], "shop", "node")
        observers.attentive = False  # The stub engine cannot be measured.
        self.plan = SimpleNamespace(config=config or quick(), observer_group=observers)
        self.resources = SimpleNamespace(
            storage=self.storage,
            snapshots=MemorySnapshots(Limits()),
            inline=in_memory,
            mark_applied=lambda: None,
        )
        self.driver = Driver(self)  # type: ignore[arg-type]
        self.renewed: list[Dissolved] = []
        self.may_renew = anyio.Event()

    async def remember_cluster(self, run: object) -> None:
        pass

    async def renew(self, dissolved: Dissolved) -> None:
        self.renewed.append(dissolved)
        await self.may_renew.wait()
        self.engine, self.storage = StubEngine(), StubStorage()
        self.resources.storage = self.storage

    async def dissolve(self) -> StubEngine:
        """Dissolve the engine's cluster, and return the engine once its replacement has begun."""
        old = self.engine
        await self.until("turn")
        old.gone = GONE
        self.driver.wake()
        with anyio.fail_after(DEADLINE_S):
            while not self.renewed:
                await anyio.sleep(0)
        old.notes.clear()
        return old

    def _observer(self, context: ObserverContext) -> Bench:
        return self

    def on_events(self, events: Sequence[object]) -> None:
        self.heard += events

    async def __aenter__(self) -> Bench:
        self._group = anyio.create_task_group()
        await self._group.__aenter__()
        self._group.start_soon(self.driver.run)
        return self

    async def __aexit__(self, *what: Any) -> None:
        self.driver.stop()
        with anyio.fail_after(DEADLINE_S):
            await self.driver.ended.wait()
        await self._group.__aexit__(None, None, None)
        await self.transport.aclose()

    async def until(self, *note: Any) -> None:
        with anyio.fail_after(DEADLINE_S):
            while note not in self.engine.notes:
                await anyio.sleep(0)


async def test_datagram_batch_is_processed_in_one_turn() -> None:
    async with Bench() as bench:
        await bench.until("received", b"beacon")
        bench.engine.notes.clear()
        bench.transport.arrive(b"a", b"b", b"c")
        await bench.until("turn")
        received = [("received", body) for body in (b"a", b"b", b"c")]
        assert bench.engine.notes == [*received, ("turn",)]
        assert bench.transport.sent[-3:] == [(PEER, b"a"), (PEER, b"b"), (PEER, b"c")]


async def test_datagram_flood_is_spread_over_several_turns() -> None:
    config = quick()
    config = evolve(config, limits=evolve(config.limits, turn_datagrams=2, inbox_datagrams=5))
    async with Bench(config) as bench:
        await bench.until("received", b"beacon")
        bench.engine.notes.clear()
        bench.transport.arrive(*(b"%d" % number for number in range(7)))
        await bench.until("received", b"4")
        await bench.until("turn")
        assert [note for note in bench.engine.notes if note[0] == "received"] == [
            ("received", b"%d" % number) for number in range(5)
        ]
        assert bench.engine.notes[:4] == [
            ("received", b"0"),
            ("received", b"1"),
            ("turn",),
            ("received", b"2"),
        ]
        assert bench.driver.overflowed == 2


async def test_completed_write_is_reported_as_persisted() -> None:
    async with Bench() as bench:
        record = PromiseRecord((1, 7))  # type: ignore[arg-type]
        bench.engine.next_turn = {"write": Write(4, (record,))}
        bench.driver.wake()
        await bench.until("persisted", 4)
        assert bench.storage.committed == [record]


@pytest.mark.parametrize("has_output", [True, False])
async def test_pending_output_is_sent_before_entries_are_applied(has_output: bool) -> None:
    async with Bench() as bench:
        await bench.until("received", b"beacon")
        await bench.until("turn")
        bench.engine.has_output, bench.engine.to_apply = has_output, 1
        bench.engine.notes.clear()
        bench.driver.wake()
        await bench.until("applied")
        await bench.until("turn")
        first = ["turn", "applied"] if has_output else ["applied", "turn"]
        assert [note for (note,) in bench.engine.notes[:2]] == first


async def test_slow_disk_does_not_block_the_loop() -> None:
    """The loop waits briefly for the commit, then continues and handles the result later."""
    async with Bench() as bench:
        gate, commit = threading.Event(), bench.storage.commit

        def commit_later(records: Sequence[Record]) -> None:
            gate.wait(DEADLINE_S)
            commit(records)

        bench.storage.commit = commit_later  # type: ignore[method-assign]
        for ticket in (4, 5):
            bench.engine.next_turn = {"write": Write(ticket, (PromiseRecord((1, 7)),))}  # type: ignore[arg-type]
            bench.transport.arrive(b"before %d" % ticket)
            await bench.until("received", b"before %d" % ticket)
        bench.transport.arrive(b"meanwhile")
        await bench.until("received", b"meanwhile")
        assert not [note for note in bench.engine.notes if note[0] == "persisted"]
        gate.set()
        await bench.until("persisted", 5)


async def test_driver_notices_a_finished_commit_even_if_it_has_nothing_to_write() -> None:
    """The completion of an earlier write must not go unnoticed until the next datagram arrives."""
    async with Bench() as bench:
        await bench.until("received", b"beacon")
        end_turn = bench.engine.end_turn

        def end_while_the_disk_ends(now: int) -> Turn:
            bench.engine.end_turn = end_turn  # type: ignore[method-assign]
            bench.driver._committed.put(7)
            return end_turn(now)

        bench.engine.end_turn = end_while_the_disk_ends  # type: ignore[method-assign]
        bench.driver.wake()
        await bench.until("persisted", 7)


async def test_closed_port_is_reported_after_the_datagrams_of_its_turn() -> None:
    """The leader's last datagram would otherwise cancel the report."""
    async with Bench() as bench:
        bench.driver._leader_watch.reports.append(7)
        bench.driver._enqueue([(b"last heartbeat", PEER)])
        bench.driver.wake()
        await bench.until("refused", 7)
        notes = bench.engine.notes
        assert notes.index(("received", b"last heartbeat")) < notes.index(("refused", 7))


async def test_refused_probe_is_reported_and_probes_are_deduplicated() -> None:
    async with Bench() as bench:
        bench.transport.refusing.append(PEER)
        bench.engine.next_turn = {"probes": [(7, PEER), (7, PEER), (8, ("127.0.0.1", 1))]}
        bench.driver.wake()
        await bench.until("refused", 7)
        assert ("refused", 8) not in bench.engine.notes
        assert bench.transport.probes == 2


async def test_deadline_fires_without_further_input() -> None:
    async with Bench() as bench:
        await bench.until("turn")
        bench.engine.due = monotonic_us() + 1_000
        bench.transport.arrive(b"an earlier deadline is heeded")
        await bench.until("due")


async def test_replies_are_sent_before_entries_are_applied() -> None:
    async with Bench() as bench:
        await bench.until("received", b"beacon")
        bench.engine.notes.clear()
        bench.engine.to_apply = 2
        bench.transport.arrive(b"a")
        await bench.until("applied")
        assert bench.engine.notes == [
            ("received", b"a"),
            ("turn",),
            ("applied",),
            ("applied",),
            ("turn",),
        ]


@pytest.mark.parametrize("reason", ["client waits", "server stops"])
async def test_follower_defers_apply_until_a_client_waits_or_it_stops(reason: str) -> None:
    async with Bench() as bench:
        engine = bench.engine
        engine.is_idle_follower, engine.to_apply = True, 1
        bench.transport.arrive(b"entry")
        await bench.until("received", b"entry")
        assert bench.transport.sent[-1] == (PEER, b"entry"), "a deferring follower must still reply"
        assert engine.to_apply == 1
        if reason == "client waits":
            engine.is_idle_follower = False
            bench.transport.arrive(b"query")
            await bench.until("applied")
    assert engine.to_apply == 0


async def test_store_is_flushed_in_batches_and_when_idle() -> None:
    config = quick()
    config = evolve(
        config,
        limits=evolve(config.limits, store_flush_entries=10),
        timing=evolve(config.timing, store_flush_us=1_000),
    )
    async with Bench(config) as bench:
        bench.engine.to_apply = 25
        bench.driver.wake()
        with anyio.fail_after(DEADLINE_S):
            while bench.engine.machine.flushes < 3:
                await anyio.sleep(0)
        assert bench.engine.notes.count(("applied",)) == 25
        before = bench.engine.notes.count(("turn",))
        assert before > 1


async def test_steady_stream_of_entries_does_not_postpone_the_flush(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now = [1]
    monkeypatch.setattr("distinv.runtime.driver.monotonic_us", lambda: now[0])
    async with Bench(with_timing(quick(), store_flush_us=1_000)) as bench:
        for body in (b"first", b"second", b"third"):
            now[0] += 600
            bench.engine.to_apply += 1
            bench.transport.arrive(body)
            await bench.until("received", body)
        assert bench.engine.machine.flushes == 1


async def test_timers_run_between_a_slow_entry_and_its_flush(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with Bench(quick()) as bench:
        engine, start = bench.engine, monotonic_us()
        monkeypatch.setattr(
            "distinv.runtime.driver.monotonic_us",
            lambda: start + 100_000 * engine.notes.count(("applied",)),
        )
        monkeypatch.setattr(engine, "flush", lambda now: engine.notes.append(("flushed",)))
        engine.to_apply, engine.machine.flush_due, engine.due = 2, True, start + 1
        bench.driver.wake()
        await bench.until("flushed")
        steps = [note[0] for note in engine.notes if note[0] not in ("turn", "received")]
        assert steps == ["applied", "due", "applied", "flushed"]


async def test_driver_runs_background_job_and_delivers_its_result() -> None:
    async with Bench() as bench:
        results: list[Any] = []

        def finish(result: Any, now: int) -> None:
            results.append(result)
            bench.engine.notes.append(("finished",))

        job = BackgroundJob(lambda: 42, finish, lambda: None)
        bench.engine.next_turn = {"jobs": [job]}
        bench.driver.wake()
        await bench.until("finished")
        assert results == [42]


async def test_snapshot_is_not_installed_until_scheduled_jobs_have_run() -> None:
    """Otherwise the scheduled checkpoint would find a closed store and stop the server."""
    done: list[str] = []

    class Snapshots:
        def verify(self, head: SnapshotHead) -> None: ...

        def install(self, head: SnapshotHead) -> StubMachine:
            return StubMachine()

    async with Bench(in_memory=True) as bench:
        engine = bench.engine
        engine.machine.abandon = lambda: done.append("closed")
        bench.driver._snapshots = Snapshots()  # type: ignore[assignment]
        await bench.until("turn")
        checkpoint = BackgroundJob(
            lambda: done.append("checkpoint"), lambda result, now: None, lambda: None, fatal=True
        )
        engine.next_turn = {"snapshot": HEAD, "jobs": [checkpoint]}
        bench.driver.wake()
        await bench.until("installed")
    assert done == ["checkpoint", "closed"]


async def test_dissolved_engine_is_replaced_by_an_uninitialized_one() -> None:
    async with Bench() as bench:
        old = await bench.dissolve()
        assert bench.driver.renewing
        assert str(bench.driver.status()).startswith("as of ")
        bench.transport.arrive(b"meanwhile")
        bench.may_renew.set()
        await bench.until("received", b"meanwhile")
        assert not bench.driver.renewing
        assert bench.driver.engine is bench.engine  # type: ignore[comparison-overlap]
        record = PromiseRecord((1, 7))  # type: ignore[arg-type]
        bench.engine.next_turn = {"write": Write(1, (record,))}
        bench.driver.wake()
        await bench.until("persisted", 1)
        assert bench.storage.committed == [record]
        assert bench.renewed == [GONE]
        assert old.notes == []
    told = [event.text for event in bench.heard if isinstance(event, LogMessage)]
    assert any(text.startswith(f"cluster {77:016x} is dissolved") for text in told)


async def test_engine_replacement_waits_for_running_jobs() -> None:
    async with Bench() as bench:
        may_end, seen = Event(), list[Any]()
        bench.engine.next_turn = {
            "jobs": [
                BackgroundJob(may_end.wait, lambda result, now: seen.append(result), lambda: None)
            ]
        }
        bench.engine.gone = GONE
        bench.driver.wake()
        with anyio.fail_after(DEADLINE_S):
            while not bench.driver.renewing:
                await anyio.sleep(0)
            await anyio.wait_all_tasks_blocked()
            assert bench.renewed == []
            may_end.set()
            bench.may_renew.set()
            while not bench.renewed:
                await anyio.sleep(0)
        assert seen == [True]


async def test_stop_waits_for_engine_replacement() -> None:
    async with Bench() as bench:
        old = await bench.dissolve()
        bench.driver.stop()
        await anyio.wait_all_tasks_blocked()
        assert not bench.driver.ended.is_set()
        bench.may_renew.set()
    assert bench.driver.ended.is_set()
    assert bench.driver.failure is None
    assert bench.driver.engine is not old  # type: ignore[comparison-overlap]


async def test_failure_to_archive_stops_the_server() -> None:
    async with Bench() as bench:

        async def refuse(dissolved: Dissolved) -> None:
            bench.renewed.append(dissolved)
            raise StorageError("the disk is full")

        bench.renew = refuse  # type: ignore[assignment]
        await bench.dissolve()
        with anyio.fail_after(DEADLINE_S), pytest.raises(StorageError, match="the disk is full"):
            await bench.driver.wait_until(lambda: False)


async def test_log_messages_of_the_final_turn_are_delivered() -> None:
    async with Bench() as bench:
        await bench.until("turn")
        bench.engine.next_turn = {"lines": [LogMessage("info", "good-bye")]}
    assert LogMessage("info", "good-bye") in bench.heard
    warnings = [event.text for event in bench.heard if isinstance(event, LogMessage)]
    assert any("can no longer receive announcements" in text for text in warnings)


async def test_driver_reports_the_first_failure_and_stops() -> None:
    """A turn by a second task would hide the real cause with "the store is closed"."""
    async with Bench() as bench:
        await bench.until("turn")
        failures = [StorageError("the disk is full"), StorageError("the store is closed")]

        def fail(now: int) -> Turn:
            raise failures.pop(0)

        bench.engine.end_turn = fail  # type: ignore[method-assign]
        bench.transport.arrive(b"a")  # This wakes the reader.
        bench.driver.wake()  # This wakes the timer task, before either task has run.
        with anyio.fail_after(DEADLINE_S), pytest.raises(StorageError, match="the disk is full"):
            await bench.driver.wait_until(lambda: False)
    assert len(failures) == 1


async def test_unexpected_exception_ends_the_loop_and_is_stored() -> None:
    async with Bench() as bench:
        await bench.until("turn")

        def fail(now: int) -> Turn:
            raise ZeroDivisionError

        bench.engine.end_turn = fail  # type: ignore[method-assign]
        bench.driver.wake()
        with anyio.fail_after(DEADLINE_S), pytest.raises(ZeroDivisionError):
            await bench.driver.wait_until(lambda: False)
    assert isinstance(bench.driver.failure, ZeroDivisionError)


async def steps_of_a_turn(monkeypatch, *, leads=True, blocks=True, apply_us=0) -> list[str]:
    """Run a turn with a new write and a committed entry, which causes a reply and another write."""
    steps = []
    async with Bench(in_memory=True) as bench:
        engine = bench.engine
        await bench.until("received", b"beacon")
        now = monotonic_us()

        def apply_more(started_at, most):
            nonlocal now
            now += apply_us
            report_work()
            steps.append("applied")
            engine.to_apply = 0
            engine.receive(b"reply", PEER, now)
            engine.next_turn = {"write": Write(5, ("second write",))}
            return 1

        monkeypatch.setattr("distinv.runtime.driver.monotonic_us", lambda: now)
        monkeypatch.setattr("distinv.runtime.long_turns.signs_of_life", lambda *_: [])
        monkeypatch.setattr("distinv.runtime.driver.StorageInline.is_blocking", blocks)
        bench.storage.commit = steps.extend
        bench.transport.send = lambda datagrams: steps.append(datagrams[0][1].decode())
        engine.apply_more = apply_more
        engine.node.serving = leads
        engine.to_apply = 1
        engine.next_turn = {"write": Write(4, ("write",))}
        engine.receive(b"append", PEER, now)
        bench.driver.wake()
        await bench.until("persisted", 5)
    return steps


async def test_leader_replies_before_it_waits_for_the_disk(monkeypatch) -> None:
    steps = await steps_of_a_turn(monkeypatch)
    assert steps == ["append", "applied", "reply", "write", "second write"]


@pytest.mark.parametrize(
    "case",
    [{"apply_us": 10_000}, {"leads": False}, {"blocks": False}],
    ids=["large command", "follower", "storage thread"],
)
async def test_write_does_not_wait_for_the_entry(monkeypatch, case) -> None:
    steps = await steps_of_a_turn(monkeypatch, **case)
    assert steps == ["append", "write", "applied", "reply", "second write"]
