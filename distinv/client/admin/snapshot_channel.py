"""Snapshot messages between a client and any of the servers, for backups."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define

from distinv.client.routing.servers import Server
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import SnapshotPart, SnapshotPull


@define
class SnapshotChannel:
    """Sends requests for chunks, and passes the responses to one listener."""

    endpoint: Endpoint
    timing: Timing
    limits: Limits
    connect: Callable[[NodeId, int], None]
    listener: Callable[[NodeId, SnapshotPart, int], None] | None = None
    """Receives the sender, the chunk and the time. It must not raise."""

    def pull(self, server: NodeId, pull: SnapshotPull, now: int) -> None:
        if not self.endpoint.connected(server):
            self.connect(server, now)
        self.endpoint.send(server, encode(pull), now)

    def on_part(self, server: Server, part: SnapshotPart, now: int) -> None:
        if self.listener is not None:
            self.listener(server.node, part, now)
