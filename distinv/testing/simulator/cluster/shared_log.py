"""Simulation on a shared log (`--set shared_log=True`), with the real relay and log worker.

Faults are injected as usual. There is no leader, so faults aimed at the leader hit a server that
has clients.

Some faults also affect the in-memory log service (see `LogSimulation._inject`). Calls to the
service may fail before or after taking effect, and records may arrive late or twice.

Some runs end with data loss:

- In every fourth run, the service loses records. All servers must notice the loss and stop.
- In some other runs, the service is restored from a backup and all servers lose their disks. Only
  the clients can then notice that records are missing.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from functools import partial
from random import Random
from types import coroutine
from typing import Any

from distinv.core.events import LogEvent
from distinv.entry import SnapshotHead
from distinv.errors import LogLost, LogUnavailable
from distinv.inventory.apply.machine import StateMachine
from distinv.server.backend import Backend
from distinv.server.engine import Engine, Turn
from distinv.server.store.snapshot_sender import SnapshotSource
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.backend import shared_log_backend
from distinv.sharedlog.events import SignOff
from distinv.sharedlog.memory import MemoryLog, MemoryLogService
from distinv.sharedlog.relay import LogSettings
from distinv.sharedlog.worker import LogWorker
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.fault_budget import FaultBudget
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.world import FOREVER_US, World
from distinv.testing.simulator.faults import kinds as faults
from distinv.testing.simulator.faults.generator import MS
from distinv.testing.simulator.faults.restore import Restore
from distinv.testing.simulator.simulation import PROGRESS_US, Simulation
from distinv.testing.virtual_network import EPOCH_US

_HOST = "log"
_NAME = "shop"

_Register = Callable[[Callable[[], None]], None]


@coroutine
def _suspend(register: _Register) -> Generator[_Register, None, None]:
    """Suspend the current task, and pass `register` a function that resumes it."""
    yield register


class SimService(MemoryLogService):
    def __init__(self, world: World) -> None:
        super().__init__(lambda: EPOCH_US + world.now + self.skew_us)
        self.world = world
        self.skew_us = 0
        self.has_forgotten = False
        self._waiting: list[Callable[[], None]] = []

    def notify(self) -> None:
        while self._waiting:
            self.world.after(0, self._waiting.pop())

    async def wait(self) -> None:
        await _suspend(self._waiting.append)

    def fail_over(self, for_us: int) -> None:
        self.world.note(_HOST, f"is down for {for_us // MS} ms")
        self.stop()
        self.world.after(for_us, self.start)

    def add(self, payload: bytes) -> None:
        """Append a delayed record, even if its sender has crashed in the meantime."""
        log = self.logs[_NAME]
        log.records.append(LogRecord(log.last_index + 1, self.clock_us(), payload))
        self.notify()


class SimLog(MemoryLog):
    """One server's unreliable connection to the log service."""

    def __init__(self, server: RelayServer) -> None:
        super().__init__(server.service, _NAME)
        self._server = server

    async def _travel(self) -> None:
        server, world, plan = self._server, self._server.world, self._server.world.plan
        delay_us = plan.latency_us + int(server.random.expovariate(1.0) * plan.delay_us)
        await server.sleep(delay_us + max(0, server.clogged_until - world.now))
        if world.is_blocked(server.host, _HOST):
            await server.sleep(server.random.choice((1, 100, 1_500)) * MS)
            raise LogUnavailable("no response")
        if not world.healed and server.random.random() < plan.loss / 20:
            raise LogUnavailable("the connection was reset")

    async def append(self, payload: bytes) -> int:
        server, world = self._server, self._server.world
        if not world.healed and server.random.random() < 2 * world.plan.duplicate:
            late_us = server.random.randrange(server.random.choice((2, 50, 1_500)) * MS)
            world.after(late_us, server.service.add, payload)
        return await super().append(payload)


class RelayServer(SimServer):
    """A simulated relay, which also acts as the `WorkerHost` of its log worker."""

    service: SimService
    clogged_until = 0

    def _backend(self) -> Backend:
        return shared_log_backend(LogSettings("the log", lambda: [self.address]))

    def _check(self, engine: Engine, now: int) -> None:
        engine.node.check()

    def _carry_out(self, engine: Engine, turn: Turn) -> None:
        while engine.log_requests:
            worker = LogWorker(SimLog(self), engine.node, self._snapshots, self)
            self._step(engine, worker.run(engine.log_requests.pop(0)))
        super()._carry_out(engine, turn)

    def _step(self, engine: Engine, task: Coroutine[Any, None, None]) -> None:
        if engine is not self.engine:
            return
        if self.world.now < self.paused_until:
            self.world.after(20 * MS, self._step, engine, task)
            return
        try:
            task.send(None)(partial(self._step, engine, task))
        except StopIteration:
            pass
        except LogLost as problem:
            self._on_lost(problem)

    def _take_turn(self, engine: Engine, now: int) -> None:
        try:
            super()._take_turn(engine, now)
        except LogLost as problem:
            self._on_lost(problem)

    def _on_lost(self, problem: LogLost) -> None:
        if not self.service.has_forgotten:
            raise SafetyViolation(
                f"{self.name} reported that records were lost, but none were: {problem}"
            )
        self.world.note(self.name, f"stops: {problem}")
        self.crash(0)

    def on_log_event(self, event: LogEvent) -> None:
        if self.engine is not None:
            self.engine.on_log_event(event, self.now)
            self.wake(self.world.now + self.random.randrange(self.world.plan.reaction_us + 1))

    async def sleep(self, duration_us: int) -> None:
        await _suspend(partial(self.world.after, duration_us))

    async def copy_store(self) -> SnapshotSource:
        assert self.engine is not None
        assert isinstance(self.engine.machine, StateMachine)
        return self._snapshots.maker(self.engine.machine, verify=self._spoiled is not None)()

    async def install(self, head: SnapshotHead) -> None:
        await self.sleep(self.random.randrange(5_000))
        self._install(self._incarnation, head)


class _SharedLogBudget(FaultBudget):
    """The fault budget on a shared log: any disk may be lost, and one healthy server is enough."""

    def may_lose(self, server: SimServer, *, rots: bool = False) -> bool:
        return True

    def might_form_second_cluster(self, server: SimServer) -> bool:
        return False

    def choose_quorum(self) -> list[SimServer]:
        servers = [self._servers[each] for each in self._plan.quorum if each < len(self._servers)]
        for server in servers:
            if server.disk.rotten:
                server.lose_disk()
        return servers if self._plan.heal_all else servers[:1]


class LogSimulation(Simulation):
    server_class = RelayServer
    budget_class = _SharedLogBudget

    def _prepare(self) -> None:
        self.service = SimService(self.world)
        for server in self._relays():
            server.service = self.service

    def _relays(self, target: str | None = None) -> list[RelayServer]:
        servers = self.servers if target is None else self.servers_at(target)
        return [server for server in servers if isinstance(server, RelayServer)]

    def servers_at(self, target: str) -> list[SimServer]:
        homes = [
            client.session.current_server for client in self.clients if client.session is not None
        ]
        return sorted(super().servers_at(target), key=lambda each: each.node_id not in homes)[:1]

    def start_client(self, client: SimClient) -> None:
        # Healing would start all clients, but they must stay down after `_forget`.
        if not self.world.healed:
            super().start_client(client)

    def _inject(self, number: int, fault: faults.Fault, until: int) -> None:
        super()._inject(number, fault, until)
        if number not in self._struck:
            return
        world = self.world
        match fault:
            case faults.HandOver():
                self.service.fail_over(self._random.randrange(50 * MS))
            case faults.Eclipse():
                self.service.fail_over(2 * fault.dark_us)
            case faults.Jump(target=faults.LEADER):
                self.service.skew_us += fault.by_us
            case faults.Cut():
                for server in [each for name in fault.side for each in self._relays(name)]:
                    world.block(server.host, _HOST, world.now + fault.for_us)
            case faults.Bridge():
                for server in self._relays():
                    if server.name != fault.hub:
                        world.block(server.host, _HOST, world.now + fault.for_us)
            case faults.Clog():
                for server in self._relays(fault.source):
                    server.clogged_until = world.now + 3 * fault.for_us
            case faults.ChangeVote():
                for server in self._relays(fault.target):
                    world.note(server.name, "is asked to stop")
                    server.on_log_event(SignOff())
                    world.after(20 * MS, self._restart, server)

    def _restart(self, server: SimServer) -> None:
        if server.alive:
            server.crash()
            self.start(server)

    def _leave_broken(self, server: SimServer, fault: str) -> None:
        if fault in ("cut", "deaf"):
            self.world.block(server.host, _HOST, FOREVER_US)
        super()._leave_broken(server, fault)

    def _behind(self) -> list[SimServer]:
        """Return the servers that should have recovered but are still down or lagging.

        Lag is measured by seq and not by log index. Empty records are appended all the time, so
        even a healthy server is often behind the latest index.
        """
        seq = self.world.history.model.seq
        return [each for each in self._quorum if not each.engine or each.engine.machine.seq < seq]

    def _run_liveness_phase(self) -> str:
        failure = super()._run_liveness_phase()
        if failure or self.world.seed % 4:
            return failure
        return self._forget(Random(f"forgetting {self.world.seed}"))

    def can_back_up(self) -> bool:
        return True

    def back_up(self, random: Random) -> tuple[int, Restore]:
        """Back up the log service. Return the last entry's index and a function that restores the
        backup.

        An entry's index is its record number plus one.
        """
        backup = self.service.logs[_NAME].copy()

        def restore() -> None:
            self.service.fail_over(0)
            self.service.logs[_NAME] = backup
            for server in self._quorum:
                server.lose_disk()
                self.start(server)

        return backup.last_index + 1, restore

    def _write_once_more(self, witness: RelayServer, timeout_us: int) -> bool:
        """Write one more command, so that the upcoming rollback of the log discards a command.

        Otherwise the rollback might discard only an empty record, a loss that servers do not always
        notice.
        """
        world, client = self.world, self.clients[0]
        client.final_done = False
        client.wind_up()
        done = world.run_until(
            world.now + timeout_us,
            lambda: client.final_done and witness.leads and witness not in self._behind(),
        )
        client.crash()
        return done and not client.problems

    def _forget(self, random: Random) -> str:
        """Make the shared log lose its latest records, and check that all servers stop.

        One server is down the whole time and never sees those records. It must learn of the loss
        from its peers.
        """
        world, service, witness = self.world, self.service, self._relays(self._quorum[0].name)[0]
        for client in self.clients:
            client.crash()
        for server in self.servers:
            if server not in self._quorum:
                server.broken = "no longer needed"
            if server.broken or server in self._quorum[1:2]:
                server.crash()
        earlier, timeout_us = service.logs[_NAME].copy(), self.plan.timeout_factor * PROGRESS_US
        self._restart(witness)
        if not self._write_once_more(witness, timeout_us):
            return f"liveness: {witness.name} did not apply any new command after it restarted"
        world.note(_HOST, f"is rolled back to record {earlier.last_index}; later records are lost")
        service.fail_over(random.randrange(200 * MS))
        service.logs[_NAME], service.has_forgotten, world.history.has_forked = earlier, True, True
        if random.random() < 0.5:
            self._restart(witness)
        witness.pause(world.now + random.randrange(500 * MS))
        for server in self._quorum:
            self.start(server)

        def running() -> list[str]:
            return [server.name for server in self._quorum if server.alive]

        if not world.run_until(world.now + timeout_us, lambda: not running()):
            return f"safety: the shared log lost records, but the servers {running()} did not stop"
        return ""
