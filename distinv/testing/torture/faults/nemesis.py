"""The nemesis, which kills leaders and injects the other planned faults at the same time.

A task that stops a server *holds* that server until the server is running again. Other tasks leave
the server alone during that time. The campaign fails if a server exits while no task holds it.
"""

import os
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

import anyio
import anyio.to_thread
from attrs import evolve

from distinv.entry import NodeId
from distinv.errors import OutcomeUnknown, Unavailable
from distinv.testing.processes import ServerFailed, ServerProcess, ServerProcesses
from distinv.testing.server_process import wait_until
from distinv.testing.torture.clients.recorder import Recorder
from distinv.testing.torture.faults.disk import SmallDisk
from distinv.testing.torture.faults.members import Members
from distinv.testing.torture.faults.network import NetworkFaults
from distinv.testing.torture.faults.plan import Fault, Kind

_POLL_S = 0.02
_DISK_S = 10.0
"""Maximum time to wait for a server to stop after its disk has been filled."""
_STOPPING_S = 2.0
"""Extra time to wait after freeing the disk, in case the server is already shutting down."""
_READY_S = 60.0
_FATAL_ERROR_STATUS = 3
"""Exit status of `distinv serve` when the server stops because of an error."""
_FULL = ("No space left on device", "disk is full")
"""The journal's and the store's error messages for a full disk."""
_SNAPSHOT = "continuing from a snapshot"
"""Text that a server logs after installing a snapshot."""
_LOG_CHARS = 1_000
"""The search for a server's last error covers this many characters at the end of its log file."""


class Nemesis:
    """Injects faults until it is cancelled. `heal` then undoes any remaining faults."""

    def __init__(
        self,
        servers: ServerProcesses,
        network: NetworkFaults,
        recorder: Recorder,
        disk: SmallDisk | None,
        log: Callable[[str], None],
        strategies: tuple[str, str],
    ) -> None:
        """Set up the fault handlers.

        `disk` is the disk to fill in disk-full faults, or None. It belongs to the last server in
        `servers`. `strategies` are the election and the multicast that the servers start with.
        """
        self._processes = servers
        self._network = network
        self._recorder = recorder
        self._disk = disk
        self._log = log
        self._strategies = strategies
        self._members = Members(servers)
        self._held: set[str] = set()
        self._calm = False
        """Whether leader kills are paused so that a voter change can finish."""
        self.counts: Counter[str] = Counter()
        """Number of injected faults by kind, plus totals such as "server_kills"."""
        self._handlers: dict[Kind, Callable[[Fault], Awaitable[None]]] = {
            Kind.KILL: self._kill_any,
            Kind.PAUSE: self._pause,
            Kind.PARTITION: self._partition,
            Kind.ISOLATION: self._isolate,
            Kind.ONE_WAY: self._cut_one_way,
            Kind.CLIENTS: self._cut_clients,
            Kind.LOSS: self._lose,
            Kind.DISK_FULL: self._fill_disk,
            Kind.RESTART: self._restart_all,
            Kind.ROLLING: self._restart_in_turn,
            Kind.LEAVE: self._leave,
            Kind.DISK_LOST: self._lose_disk,
            Kind.SWITCH: self._switch,
        }

    @property
    def _servers(self) -> tuple[ServerProcess, ...]:
        return self._processes.servers

    # --- fault schedules and crash detection ------------------------------------------------------

    async def kill_leaders(self, faults: Iterable[Fault]) -> None:
        """Kill one leader after another, each while it is acknowledging commands."""
        for fault in faults:
            await _sleep_us(fault.wait_us)
            while self._calm:
                await anyio.sleep(_POLL_S)
            await self._recorder.wait_for_command(_READY_S)
            if leader := await self._leader():
                await self._kill(leader, "the leader", fault)

    async def inject(self, faults: Iterable[Fault]) -> None:
        """Inject the faults one at a time."""
        for fault in faults:
            await _sleep_us(fault.wait_us)
            await self._handlers[fault.kind](fault)

    async def guard(self) -> None:
        """Raise ServerFailed as soon as a server exits unexpectedly."""
        while True:
            for server in self._servers:
                if server.name not in self._held:
                    server.check()
            await anyio.sleep(_POLL_S)

    async def heal(self) -> None:
        """Undo all faults and wait until every server is ready. May raise ServerFailed."""
        await self._heal_network()
        if self._disk is not None:
            self._disk.free()
        unfinished = self._members.unfinished
        self._run_again(server for server in self._servers if server not in unfinished)
        await self._members.finish()  # This needs a leader, so the other servers start first.
        self._run_again(unfinished)
        await self._processes.wait_ready(_READY_S)

    def _run_again(self, servers: Iterable[ServerProcess]) -> None:
        for server in servers:
            server.resume()
            if not self._stopped_by_disk(server):
                server.check()
            if not server.running:
                server.launch()

    def count_snapshots(self) -> None:
        """Count the snapshot installations in the servers' logs."""
        self.counts["snapshots"] = sum(server.log.count(_SNAPSHOT) for server in self._servers)

    # --- processes --------------------------------------------------------------------------------

    async def _kill_any(self, fault: Fault) -> None:
        if server := await self._victim(fault):
            await self._kill(server, "a random server", fault)

    async def _kill(self, server: ServerProcess, whom: str, fault: Fault) -> None:
        with self._hold(server):
            self._log(f"kill {server.name}, {whom}")
            self.counts["server_kills"] += 1
            await server.kill()
            self.counts[fault.kind] += 1
            await _sleep_us(fault.lasts_us)
            server.launch()

    async def _pause(self, fault: Fault) -> None:
        server = await self._victim(fault)
        if server is None:
            return
        self._log(f"pause {server.name} for {fault.lasts_us // 1_000} ms")
        self.counts[Kind.PAUSE] += 1
        self.counts["leader_pauses"] += fault.at_leader
        server.pause()
        try:
            await _sleep_us(fault.lasts_us)
        finally:
            server.resume()

    async def _restart_all(self, fault: Fault) -> None:
        await self._wait_released(*self._servers)
        with self._hold(*self._servers):
            self._log("kill all servers at once")
            self.counts[Kind.RESTART] += 1
            self.counts["server_kills"] += len(self._servers)
            for server in self._servers:
                if server.pid is not None:
                    os.kill(server.pid, 9)  # Signal all servers before waiting for any.
            for server in self._servers:
                await server.kill()
            for server in self._servers:
                server.launch()
        await self._wait_ready(*self._servers)

    # --- membership -------------------------------------------------------------------------------

    async def _restart_in_turn(self, fault: Fault) -> None:
        self._log("rolling restart of all servers")
        self.counts[Kind.ROLLING] += 1
        for number in fault.order:
            server = self._servers[number]
            await self._wait_released(server)
            with self._hold(server):
                await self._members.restart(server)

    async def _leave(self, fault: Fault) -> None:
        server = await self._expendable(fault)
        if server is None:
            return
        with self._hold(server):
            node = await self._members.node_of(server)
            self._log(f"make {server.name} leave and rejoin with an empty disk")
            self.counts[Kind.LEAVE] += 1
            await self._members.leave(server, node)
        await self._settle(node)

    async def _lose_disk(self, fault: Fault) -> None:
        server = await self._expendable(fault)
        if server is None or not await self._members.can_spare_a_disk():
            return
        with self._hold(server):
            node = await self._members.node_of(server)
            self._log(f"kill {server.name} and wipe its disk")
            self.counts["server_kills"] += 1
            self.counts[Kind.DISK_LOST] += 1
            await self._members.lose_disk(server)
        await self._settle(node)

    async def _expendable(self, fault: Fault) -> ServerProcess | None:
        """Choose the fault's victim, avoiding the server that has the small disk."""
        spared = self._servers[-1] if self._disk is not None else None
        server = await self._victim(fault)
        if server is None or server is not spared:
            return server
        rest = [number for number in fault.order if self._servers[number] is not spared]
        return await self._victim(evolve(fault, at_leader=False, order=tuple(rest)))

    async def _settle(self, gone: NodeId) -> None:
        self._calm = True
        try:
            await self._members.wait_settled(gone)
        finally:
            self._calm = False

    async def _wait_ready(self, *servers: ServerProcess) -> None:
        """Wait until each server knows the leader. Skip servers that another fault has stopped.

        Leaders are being killed meanwhile, so the servers may never be ready at the same moment.
        Raises ServerFailed on timeout.
        """
        late = list(servers)
        with anyio.move_on_after(_READY_S):
            while True:
                late = [server for server in late if not server.is_ready]
                if all(server.name in self._held for server in late):
                    return
                await anyio.sleep(_POLL_S)
        names = " ".join(server.name for server in late)
        raise ServerFailed(f"servers not ready after {_READY_S:.0f} s: {names}")

    async def _fill_disk(self, fault: Fault) -> None:
        server = self._servers[-1]
        if self._disk is None:
            return
        await self._wait_released(server)
        with self._hold(server):
            self._log(f"fill the disk of {server.name}")
            await anyio.to_thread.run_sync(self._disk.fill)
            self.counts[Kind.DISK_FULL] += 1
            try:
                await self._wait_stopped(server, _DISK_S)
            finally:
                self._disk.free()
            await self._wait_stopped(server, _STOPPING_S)
            self._check_full_disk(server)
            if not server.running:
                server.launch()
        await self._wait_ready(server)

    async def _wait_stopped(self, server: ServerProcess, timeout: float) -> None:
        with anyio.move_on_after(timeout):
            while server.running:
                await anyio.sleep(_POLL_S)

    def _check_full_disk(self, server: ServerProcess) -> None:
        """Check that the server either survived or stopped with the expected error and status."""
        if server.running:
            self.counts["disk_full_survivals"] += 1  # The server needed no new space.
        elif self._stopped_by_disk(server):
            self.counts["disk_full_stops"] += 1
        else:
            server.check()

    def _stopped_by_disk(self, server: ServerProcess) -> bool:
        """Return whether the server exited with the status and error expected for a full disk."""
        return (
            self._disk is not None
            and server is self._servers[-1]
            and server.exit_status == _FATAL_ERROR_STATUS
            and any(words in server.log[-_LOG_CHARS:] for words in _FULL)
        )

    # --- strategies -------------------------------------------------------------------------------

    async def _switch(self, fault: Fault) -> None:
        """Switch for a while only, so that most faults hit the strategies under test."""
        election, multicast = self._strategies
        await self._switch_to(
            "bully" if election == "ring" else "ring", "fanout" if multicast == "group" else "group"
        )
        await _sleep_us(fault.lasts_us)
        await self._switch_to(election, multicast)

    async def _switch_to(self, election: str, multicast: str) -> None:
        async def switched() -> bool:
            with suppress(OutcomeUnknown, Unavailable):
                await self._processes.watcher.switch(election=election, multicast=multicast)
                return True
            return False

        self._log(f"switch to {election} and {multicast}")
        await wait_until(switched, _READY_S, f"no switch to {election} and {multicast}")
        self.counts[Kind.SWITCH] += 1

    # --- the network ------------------------------------------------------------------------------

    async def _partition(self, fault: Fault) -> None:
        side = list(fault.order[: fault.side])
        if fault.at_leader:
            leader = await self._victim(fault)
            number = self._number(leader)
            side = [number, *(other for other in fault.order if other != number)][: fault.side]
        names = " ".join(self._servers[number].name for number in side)
        await self._break(
            fault, f"partition {names} from the others", self._network.partition, side
        )

    async def _isolate(self, fault: Fault) -> None:
        server = await self._victim(fault)
        if server is not None:
            number = self._number(server)
            await self._break(fault, f"isolate {server.name}", self._network.isolate, number)

    async def _cut_one_way(self, fault: Fault) -> None:
        server = await self._victim(fault)
        if server is None:
            return
        number = self._number(server)
        other = fault.order[0] if fault.order[0] != number else fault.order[-1]
        text = f"one-way partition of {server.name} ({fault.way})"
        await self._break(fault, text, self._network.cut_one_way, number, fault.way, other)

    async def _cut_clients(self, fault: Fault) -> None:
        side = list(fault.order[: fault.side])
        names = " ".join(self._servers[number].name for number in side)
        await self._break(
            fault, f"partition the clients from {names}", self._network.cut_clients, side
        )

    async def _lose(self, fault: Fault) -> None:
        text = f"drop and delay {fault.loss:.0%} of all datagrams"
        await self._break(fault, text, self._network.lose, fault.loss)

    async def _break(
        self, fault: Fault, text: str, action: Callable[..., None], *arguments: object
    ) -> None:
        self._log(f"{text} for {fault.lasts_us // 1_000} ms")
        self.counts[fault.kind] += 1
        try:
            await anyio.to_thread.run_sync(action, *arguments)
            await _sleep_us(fault.lasts_us)
        finally:
            await self._heal_network()

    async def _heal_network(self) -> None:
        with anyio.CancelScope(shield=True):
            await anyio.to_thread.run_sync(self._network.heal)

    # --- victim selection -------------------------------------------------------------------------

    async def _victim(self, fault: Fault) -> ServerProcess | None:
        """Return the server to inject the fault into, or None if no server is available.

        If `fault.at_leader` is set, return the leader. Otherwise return the first available server
        in `fault.order`.
        """
        if fault.at_leader:
            return await self._leader()
        for number in fault.order:
            server = self._servers[number]
            if server.running and server.name not in self._held:
                return server
        return None

    async def _leader(self) -> ServerProcess | None:
        """Return the leader, or None if another task is taking it down or restarting it.

        Raise ServerFailed if there is no leader.
        """
        leader = await self._processes.leader()
        return None if leader.name in self._held else leader

    def _number(self, server: ServerProcess | None) -> int:
        return 0 if server is None else self._servers.index(server)

    async def _wait_released(self, *servers: ServerProcess) -> None:
        """Wait until no task holds any of these servers. A held server is restarted soon."""
        while any(server.name in self._held for server in servers):
            await anyio.sleep(_POLL_S)

    @contextmanager
    def _hold(self, *servers: ServerProcess) -> Iterator[None]:
        names = {server.name for server in servers}
        self._held |= names
        try:
            yield
        finally:
            self._held -= names


async def _sleep_us(duration_us: int) -> None:
    await anyio.sleep(duration_us / 1_000_000)
