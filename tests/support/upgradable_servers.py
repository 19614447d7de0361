"""Three real servers of an earlier release, which a test upgrades one at a time."""

from __future__ import annotations

from pathlib import Path

import distinv
from distinv.testing.processes import ServerProcesses

TODAY = Path(distinv.__file__).parents[1]
TIMEOUT_S = 120


class UpgradableServers(ServerProcesses):
    def __init__(self, release, log=None):
        super().__init__(3, program=("-P", "-m", "distinv"), log=log)
        self._release = release

    async def _launch(self):
        for server in self.servers:
            server._env = server._env | {"PYTHONPATH": str(self._release)}
        await super()._launch()

    async def wait_ready(self, timeout=TIMEOUT_S):
        await super().wait_ready(timeout)

    async def start_upgraded(self, server):
        """Start a stopped server with today's code, and wait until it has caught up."""
        server._env = server._env | {"PYTHONPATH": str(TODAY)}
        await server.start(TIMEOUT_S)
        await self.wait_converged(TIMEOUT_S)
