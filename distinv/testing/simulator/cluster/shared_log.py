"""Simulation on a shared log (`--set shared_log=True`), with the real relay and log worker.

Faults are injected as usual. There is no leader, so faults aimed at the leader hit a server that
has clients.

Some faults also affect the in-memory log service (see `faults/shared_log.py`). Calls to the
service may fail before or after taking effect, and records may arrive late or twice.
"""

from collections.abc import Callable, Coroutine, Generator
from functools import partial
from random import Random
from types import coroutine
from typing import Any

from distinv.core.events import LogEvent
from distinv.entry import SnapshotHead
from distinv.errors import LogLost, LogUnavailable, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.server.backend import LogBackend
from distinv.server.engine import Engine, Turn
from distinv.server.store.snapshot_sender import SnapshotSource
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.backend import shared_log_backend
from distinv.sharedlog.memory import MemoryLog, MemoryLogService
from distinv.sharedlog.relay import LogSettings
from distinv.sharedlog.worker import LogWorker
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.cluster import Restore, SimCluster
from distinv.testing.simulator.cluster.fault_budget import FaultBudget
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import MS
from distinv.testing.simulator.cluster.world import World
from distinv.testing.virtual_network import EPOCH_US

LOG_HOST = "log"
LOG_NAME = "shop"

_Register = Callable[[Callable[[], None]], None]


@coroutine
def _suspend(register: _Register) -> Generator[_Register]:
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
        self.world.note(LOG_HOST, f"is down for {for_us // MS} ms")
        self.stop()
        self.world.after(for_us, self.start)

    def add(self, payload: bytes) -> None:
        """Append a delayed record, even if its sender has crashed in the meantime."""
        log = self.logs[LOG_NAME]
        log.records.append(LogRecord(log.last_index + 1, self.clock_us(), payload))
        self.notify()


class SimLog(MemoryLog):
    """One server's unreliable connection to the log service."""

    def __init__(self, server: RelayServer) -> None:
        super().__init__(server.service, LOG_NAME)
        self._server = server

    async def _travel(self) -> None:
        server, world, plan = self._server, self._server.world, self._server.world.plan
        delay_us = plan.latency_us + int(server.random.expovariate(1.0) * plan.delay_us)
        await server.sleep(delay_us + max(0, server.clogged_until - world.now))
        if world.is_blocked(server.host, LOG_HOST):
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

    def _backend(self) -> LogBackend:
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
        engine = self.engine
        assert engine is not None
        assert isinstance(engine.machine, StateMachine)
        self._background.running_jobs += 1
        try:
            copy = self._snapshots.maker(engine.machine, verify=True)()
            if self.world.plan.check_us:
                await self.sleep(self.world.plan.check_us)
        except StoreDamaged as damage:
            engine.repair.on_damage(damage)
            raise
        finally:
            if engine is self.engine:  # A crash has forgotten the jobs of the earlier engine.
                self._background.running_jobs -= 1
        return copy

    async def install(self, head: SnapshotHead) -> None:
        await self.sleep(self.random.randrange(5_000) + self.world.plan.check_us)
        self._background.is_installing = True
        self._background.finish_snapshot_check(head)
        while self._background.is_installing:
            await self.sleep(self.world.timing.tick_us)


class _SharedLogBudget(FaultBudget):
    """The fault budget on a shared log: any disk may be lost, and one healthy server is enough."""

    def may_lose(self, server: SimServer, *, rots: bool = False) -> bool:
        return True

    def might_form_second_cluster(self, server: SimServer) -> bool:
        return False

    def choose_quorum(self) -> list[SimServer]:
        servers = [self._servers[each] for each in self._plan.quorum if each < len(self._servers)]
        return servers if self._plan.heal_all else servers[:1]


class LogCluster(SimCluster):
    """A cluster of relays, and their log service."""

    server_class = RelayServer
    budget_class = _SharedLogBudget

    def _prepare(self) -> None:
        self.service = SimService(self.world)
        for server in self.relays():
            server.service = self.service

    def relays(self, target: str | None = None) -> list[RelayServer]:
        servers = self.servers if target is None else self.servers_at(target)
        return [server for server in servers if isinstance(server, RelayServer)]

    def servers_at(self, target: str) -> list[SimServer]:
        homes = [
            client.session.current_server for client in self.clients if client.session is not None
        ]
        return sorted(super().servers_at(target), key=lambda each: each.node_id not in homes)[:1]

    def start_client(self, client: SimClient) -> None:
        # Healing would start all clients, but they must stay down after `lose_records`.
        if not self.world.healed:
            super().start_client(client)

    def _leave_broken(self, server: SimServer, fault: str) -> None:
        if fault in ("cut", "deaf"):
            self.world.block(server.host, LOG_HOST)
        super()._leave_broken(server, fault)

    def behind(self) -> list[SimServer]:
        """Return the servers that should have recovered but are still down or lagging.

        Lag is measured by seq and not by log index. Empty records are appended all the time, so
        even a healthy server is often behind the latest index.
        """
        seq = self.world.history.model.seq
        return [each for each in self.quorum if not each.engine or each.engine.machine.seq < seq]

    def can_back_up(self) -> bool:
        return True

    def back_up(self, random: Random) -> tuple[int, Restore]:
        """Back up the log service. Return the last entry's index and a function that restores the
        backup.

        An entry's index is its record number plus one.
        """
        backup = self.service.logs[LOG_NAME].copy()

        def restore() -> None:
            self.service.fail_over(0)
            self.service.logs[LOG_NAME] = backup
            for server in self.quorum:
                server.lose_disk()
                self.start(server)

        return backup.last_index + 1, restore
