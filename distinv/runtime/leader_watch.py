"""Finds out that the leader's process has ended, without waiting for a timeout.

A voting follower holds a lifeline to its leader, if the transport offers one. As a fallback, the
core asks for a probe of a silent leader's port. See "Failure detection" in docs/extend/protocol.md.

A report only ends a follower's wait, so a wrong one can cost an election, but never safety.
"""

from collections import deque
from collections.abc import Callable

import anyio

from distinv.config import SECOND, Config
from distinv.entry import NodeId
from distinv.transport.api import Address, Transport, WatchingTransport

_CONNECTING_S = 1.0
"""Time for which a follower may lack a lifeline to a new leader, before it reports that."""


class LeaderWatch:
    def __init__(
        self,
        transport: Transport,
        config: Config,
        *,
        start_task: Callable[..., None],
        on_report: Callable[[], None],
    ) -> None:
        self.reports: deque[NodeId] = deque()
        """The peers whose ports were found closed since the last turn."""
        self._transport = transport
        self._timing = config.timing
        self._limits = config.limits
        self._start_task = start_task
        self._on_report = on_report
        self._probing: dict[NodeId, None] = {}
        self._leader: tuple[NodeId, Address] | None = None
        self._following_since = 0.0
        self._scope = anyio.CancelScope()
        """The scope of the tasks that watch `_leader`."""
        self._unfit_for_probes: NodeId | None = None
        """The leader, if probes find its port closed although it runs."""

    @property
    def lacks_lifeline(self) -> bool:
        """Whether a built-in transport has tried in vain to hold a lifeline to the leader."""
        if self._leader is None or anyio.current_time() < self._following_since + _CONNECTING_S:
            return False
        return getattr(self._transport, "has_lifeline", None) is False

    def follow(self, leader: tuple[NodeId, Address] | None) -> None:
        """Watch this leader, and no other server."""
        if leader == self._leader:
            return
        self._scope.cancel()
        self._leader = leader
        self._following_since = anyio.current_time()
        self._unfit_for_probes = None
        if leader is not None:
            self._scope = anyio.CancelScope()
            self._start_task(self._watch, self._scope, *leader)

    def start_probes(self, probes: list[tuple[NodeId, Address]]) -> None:
        """Probe each peer that is not being probed already, up to a limit."""
        for peer, address in probes:
            if peer == self._unfit_for_probes:
                continue
            if peer not in self._probing and len(self._probing) < self._limits.servers_max:
                self._probing[peer] = None
                self._start_task(self._probe, peer, address)

    async def _probe(self, peer: NodeId, address: Address) -> None:
        try:
            if await self._transport.probe(address):
                self._report(peer)
        finally:
            del self._probing[peer]

    async def _watch(self, scope: anyio.CancelScope, leader: NodeId, address: Address) -> None:
        with scope:
            # A new leader first has to serve the clients that have waited for it.
            await anyio.sleep(self._timing.heartbeat_us / SECOND)
            self._start_task(self._test_probe, scope, leader, address)
            if isinstance(self._transport, WatchingTransport):
                while True:
                    await self._transport.wait_for_end(address)
                    self._report(leader)
                    # If the report was right, this task is cancelled meanwhile.
                    await anyio.sleep(self._timing.suspect_floor_us / SECOND)

    async def _test_probe(self, scope: anyio.CancelScope, leader: NodeId, address: Address) -> None:
        """Stop probing a running leader whose port seems closed, as it does behind NAT."""
        if await self._transport.probe(address):
            # If the leader has really ended, the core gives up on it meanwhile.
            await anyio.sleep(self._timing.suspect_floor_us / SECOND)
            if not scope.cancel_called:
                self._unfit_for_probes = leader

    def _report(self, peer: NodeId) -> None:
        self.reports.append(peer)
        self._on_report()
