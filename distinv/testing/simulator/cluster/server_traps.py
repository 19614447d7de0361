"""Crashes that a server's own writes trigger, so that they hit the most dangerous moments."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from distinv.storage.api import Record

if TYPE_CHECKING:  # The server imports this module.
    from distinv.testing.simulator.cluster.servers import SimServer


class CrashPoint(NamedTuple):
    """The crash that a write triggers. See the fault `Trap`."""

    how: str
    """The moment of the crash: "mid-turn", "mid-sync" or "after-sync"."""
    down_us: int


type WriteTrap = "Callable[[SimServer, Sequence[Record]], CrashPoint | None]"


class _CrashAfterSync(NamedTuple):
    write_id: int
    down_us: int


class TrapSpringer:
    """Springs the cluster's traps on one server, and restarts the server afterwards."""

    def __init__(self, server: SimServer, traps: list[WriteTrap]) -> None:
        self._server = server
        self._world = server.world
        self.traps = traps
        """The cluster's pending traps, which all servers share."""
        self._pending: _CrashAfterSync | None = None

    def reset(self) -> None:
        """Forget a crash that was planned before the server restarted."""
        self._pending = None

    def spring(self, records: Sequence[Record]) -> CrashPoint | None:
        """Use up the first trap that a write of these records triggers, if any."""
        if self._world.healed:
            return None
        for trap in self.traps:
            if crash := trap(self._server, records):
                self.traps.remove(trap)
                return crash
        return None

    def crash_now(self, down_us: int) -> None:
        self._crash(self._server.incarnation, down_us)

    def crash_after_sync(self, write_id: int, down_us: int) -> None:
        self._pending = _CrashAfterSync(write_id, down_us)

    def on_synced(self, write_id: int) -> None:
        """Schedule the crash that waits for this sync, so that the server can still act on it."""
        pending = self._pending
        if pending is None or write_id < pending.write_id:
            return
        delay_us = self._server.random.randrange(100, 2_000)
        self._world.after(delay_us, self._crash, self._server.incarnation, pending.down_us)
        self._pending = None

    def _crash(self, incarnation: int, down_us: int) -> None:
        """Crash the server with the loss of all unsynced writes, and restart it after `down_us`.

        Do nothing if the server has restarted since the trap sprang, or if the faults have ended.
        """
        if incarnation == self._server.incarnation and not self._world.healed:
            self._server.crash(0)
            self._world.after(down_us, self._restart)

    def _restart(self) -> None:
        # Once the faults have ended, the liveness phase decides which servers run.
        if not self._server.alive and not self._world.healed:
            self._server.start()
