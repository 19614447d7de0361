"""Faults that a campaign injects into the shared log service, in addition to the server faults."""

import shutil
from collections import Counter
from collections.abc import Callable, Sequence
from random import Random

import anyio
from attrs import frozen

from distinv.runtime.maintenance.new_log import recover_to_log
from distinv.runtime.maintenance.recovery import inspect
from distinv.testing.log_services import LogService
from distinv.testing.processes import ServerFailed, ServerProcesses
from distinv.testing.torture.clients.recorder import Recorder
from distinv.testing.torture.faults.plan import LogKind

_TIMEOUT_S = 60.0
_FATAL_ERROR_STATUS = 3
_LOST = "has lost records that it had acknowledged"


@frozen
class LogFaults:
    """Injects the faults of `LogKind`, and adds them to the nemesis's counts."""

    _service: LogService
    _recorder: Recorder
    _counts: Counter[str]
    _log: Callable[[str], None]

    async def run(self, seed: int, kinds: Sequence[LogKind]) -> None:
        """Inject faults until cancelled, waiting for a command to complete before each one."""
        service, random = self._service, Random(f"{seed} log faults")
        actions = {
            LogKind.KILL: service.kill_leader,
            LogKind.PAUSE: service.pause_leader,
            LogKind.QUORUM: service.lose_quorum,
        }
        chosen = [kind for kind in actions if kind in kinds]
        while chosen:
            for kind in random.sample(chosen, len(chosen)):
                await self._recorder.wait_for_command(_TIMEOUT_S)
                await anyio.sleep(random.uniform(1, 8))
                self._log(f"log service fault: {kind}")
                with anyio.CancelScope(shield=True):  # A half-finished failover cannot be healed.
                    await actions[kind]()
                    self._counts[kind] += 1
                    await anyio.sleep(random.uniform(0.5, 6))
                    await service.heal()
                self._log("the log service has recovered from the fault")

    async def roll_back_and_recover(self, servers: ServerProcesses) -> None:
        """Roll the log back, check that every server stops, and recover to a new log."""
        self._log("rolling the log service back to its initial state")
        await servers.wait_converged()
        await self._service.roll_back()
        self._counts[LogKind.ROLLBACK] += 1
        for server in servers.servers:
            status = await server.wait_ended(_TIMEOUT_S)
            if status != _FATAL_ERROR_STATUS or _LOST not in server.log:
                raise ServerFailed(
                    "the server should have stopped because the log lost records, but it exited "
                    f"with status {status}: {server.describe()}"
                )
        longest = max(servers.servers, key=lambda each: inspect(each.data_dir).position.index)
        self._log(f"all servers have stopped; creating a new log from the data of {longest.name}")
        url = f"{self._service.url}#recovered"
        await recover_to_log(longest.data_dir, url)
        for server in servers.servers:
            # One of the directories may be a mount point.
            shutil.rmtree(server.data_dir, ignore_errors=True)
        await servers.start_on_log(url)
