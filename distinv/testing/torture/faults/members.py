"""Membership faults: servers that leave, lose their disks or restart one by one.

Losing too many disks at once could destroy every copy of the data, which no protocol can survive.
Servers are therefore replaced one at a time, and the next fault waits until the voter set is back
to full size.
"""

import shutil

import anyio

from distinv.client.status import SERVING
from distinv.config import Limits
from distinv.core.bootstrap import odd_voters
from distinv.entry import NodeId
from distinv.errors import DistinvError
from distinv.testing.processes import ServerFailed, ServerProcess, ServerProcesses, ServerStatus
from distinv.testing.server_process import wait_until

_TIMEOUT_S = 60.0
"""Timeout for membership operations, long enough even if leaders are killed continually."""
_RETRY_S = 0.5


class Members:
    """The nemesis's membership operations. Every wait raises ServerFailed on timeout."""

    def __init__(self, servers: ServerProcesses) -> None:
        self._processes = servers
        self._leaving: tuple[ServerProcess, NodeId] | None = None
        """The (server, id) pair of a server that was asked to leave and has not rejoined yet."""
        self._stopping: ServerProcess | None = None
        """The server that was asked to stop and has not been restarted yet."""

    async def leave(self, server: ServerProcess, node: NodeId) -> None:
        """Make a server leave the cluster and exit, then restart it with an empty directory."""
        self._leaving = server, node
        await self._remove(server, node)
        status = await server.wait_ended(_TIMEOUT_S)
        if status != 0:
            raise ServerFailed(
                f"{server.name} left the cluster with exit status {status} instead of 0"
            )
        self._restart_empty(server)
        self._leaving = None

    @property
    def unfinished(self) -> tuple[ServerProcess, ...]:
        """The servers whose departure or restart was interrupted. Call `finish` to complete it."""
        leaving = () if self._leaving is None else (self._leaving[0],)
        return leaving if self._stopping is None else (*leaving, self._stopping)

    async def finish(self) -> None:
        """Complete any interrupted leave or restart, so that the affected server runs again."""
        if self._stopping is not None:
            await self._stopping.stop()
            self._stopping.launch()
            self._stopping = None
        if self._leaving is not None:
            await self.leave(*self._leaving)

    async def lose_disk(self, server: ServerProcess) -> None:
        """Kill a server and restart it with an empty directory."""
        await server.kill()
        self._restart_empty(server)

    def _restart_empty(self, server: ServerProcess) -> None:
        shutil.rmtree(server.data_dir)
        server.launch()

    async def restart(self, server: ServerProcess) -> None:
        """Restart a server gracefully, and wait until it has caught up.

        The server has caught up once it has applied every entry that the leader had applied before
        the restart.
        """
        await server.wait_ready()  # The server does not handle signals until it is ready.
        applied = (await self._leader()).applied
        self._stopping = server
        status = await server.stop()
        if status != 0:
            raise ServerFailed(f"{server.name} stopped with exit status {status} instead of 0")
        server.launch()
        self._stopping = None

        async def caught_up() -> bool:
            statuses = await self._processes.ask()
            return any(each.name == server.name and each.applied >= applied for each in statuses)

        await wait_until(
            caught_up, _TIMEOUT_S, f"{server.name} has not caught up after its restart"
        )

    # --- voters -------------------------------------------------------------------------------

    async def node_of(self, server: ServerProcess) -> NodeId:
        async def poll() -> NodeId | None:
            statuses = await self._processes.ask()
            return next((each.node for each in statuses if each.name == server.name), None)

        return NodeId(await wait_until(poll, _TIMEOUT_S, f"{server.name} has not reported its id"))

    async def can_spare_a_disk(self) -> bool:
        """Return whether there are enough voters to lose a disk without losing data."""
        if self._processes.log is not None:
            return True
        return len((await self._leader()).voters) >= Limits().voters_min

    async def wait_settled(self, gone: NodeId) -> None:
        """Wait until `gone` is no longer a voter and the voter set is back to full size."""
        if self._processes.log is not None:
            return
        full = odd_voters(len(self._processes.servers), Limits().voters_max)

        async def settled() -> bool:
            voters = (await self._leader()).voters
            return gone not in voters and len(voters) == full

        await wait_until(settled, _TIMEOUT_S, f"the cluster still does not have {full} voters")

    async def _leader(self) -> ServerStatus:
        async def poll() -> list[ServerStatus]:
            return [each for each in await self._processes.ask() if each.role in SERVING]

        leaders: list[ServerStatus] = await wait_until(poll, _TIMEOUT_S, "there is no leader")
        return max(leaders, key=lambda status: status.term)

    # --- retries ------------------------------------------------------------------------------

    async def _remove(self, server: ServerProcess, node: NodeId) -> None:
        """Request the server's removal, retrying across leader changes.

        A leader may crash after removing the server but before responding, so the server's exit
        also counts as success.
        """
        last = ""
        with anyio.move_on_after(_TIMEOUT_S):
            while server.running:
                try:
                    await self._processes.watcher.decommission_server(node, confirmed=True)
                    return
                except DistinvError as error:
                    last = str(error)
                await anyio.sleep(_RETRY_S)
            return
        raise ServerFailed(f"could not remove {server.name} from the cluster; last error: {last}")
