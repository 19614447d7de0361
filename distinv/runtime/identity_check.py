"""Check at startup that no other running server has the same id.

Unrelated datagrams are dropped during the check; their senders will resend them. Transport and
discovery errors are ignored here, because the driver reports them later.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress

import anyio

from distinv._util.clock import monotonic_us
from distinv.config import SECOND
from distinv.discovery.api import Discovery
from distinv.server.peers.identity_check import IdentityCheck
from distinv.transport.api import Datagram, Transport


async def run_identity_check(
    check: IdentityCheck, transport: Transport, discovery: Discovery
) -> None:
    """Run the identity check. Raises IdentityInUse if this server must not start."""
    runner = _CheckRunner(check, transport, discovery)
    async with anyio.create_task_group() as group:
        group.start_soon(runner.read_transport)
        group.start_soon(runner.read_discovery)
        await runner.call()
        group.cancel_scope.cancel()
    if check.conflict is not None:
        raise check.conflict


class _CheckRunner:
    def __init__(self, check: IdentityCheck, transport: Transport, discovery: Discovery) -> None:
        self._check = check
        self._transport = transport
        self._discovery = discovery
        self._inbox: deque[Datagram] = deque()
        self._received = anyio.Event()

    async def read_transport(self) -> None:
        with suppress(Exception):
            while True:
                for datagram in await self._transport.receive():
                    self._deliver(datagram)

    async def read_discovery(self) -> None:
        with suppress(Exception):
            await self._discovery.listen(self._deliver)

    def _deliver(self, datagram: Datagram) -> None:
        self._inbox.append(datagram)
        self._received.set()

    async def call(self) -> None:
        """Send probes and process replies until the check is over."""
        check = self._check
        while True:
            now = monotonic_us()
            while self._inbox:
                data, address = self._inbox.popleft()
                check.receive(data, address, now)
            check.on_deadline(now)
            self._transport.send(check.flush(now))
            if check.over(now):
                return
            self._received = anyio.Event()
            with anyio.move_on_after(max(0, check.deadline() - now) / SECOND):
                await self._received.wait()
