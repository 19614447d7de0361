"""Messages about peers: beacons, discovery requests, other clusters and duplicate server ids.

These messages need no link, so any process that has the key can send them.
"""

from collections.abc import Sequence
from typing import Any

from distinv.core import events
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import Context
from distinv.server.log.cluster_settings import OtherLimits
from distinv.server.peers.announcer import Announcer
from distinv.server.peers.dissolving import Dissolved, Dissolving
from distinv.server.peers.duplicate_identity import DuplicateIdentity
from distinv.server.peers.lost_journal import Rejoining
from distinv.wire.codec import encode
from distinv.wire.events import DuplicateSeen, Incoming, Notice, PeerSeen
from distinv.wire.messages import (
    Beacon,
    ClusterDissolved,
    ClusterProbe,
    ClusterProbeReply,
    Discover,
    IdentityConflict,
    IdentityProbe,
)

PEER_MESSAGES = (
    Beacon,
    Discover,
    IdentityProbe,
    IdentityConflict,
    ClusterProbe,
    ClusterProbeReply,
    ClusterDissolved,
)


class Peers:
    def __init__(
        self,
        context: Context,
        client_handler: ClientHandler,
        remembered: Sequence[Dissolved],
        now: int,
    ) -> None:
        """`remembered` lists the dissolved clusters that this server belonged to."""
        timing, limits = context.timing, context.limits
        self._endpoint = context.endpoint
        self._step = context.step
        self.dissolving = Dissolving(context, remembered)
        self.announcer = Announcer(context, client_handler, self.dissolving, self._beacon_mark, now)
        self.other_limits = OtherLimits(context)
        self.duplicates = DuplicateIdentity(
            node=context.node.self_id,
            boot=context.endpoint.boot,
            since=now,
            random=context.random,
            timing=timing,
            limits=limits,
            log=context.log,
        )
        self.rejoining: Rejoining | None = None
        """Set while this server stands in for one whose journal is lost."""

    def on_message(self, incoming: Incoming, message: Any, now: int) -> None:
        """Handle one of the `PEER_MESSAGES`."""
        match message:
            case Beacon() if self.rejoining is not None:
                self.rejoining.on_beacon(incoming.peer, message, now)
            case ClusterDissolved() if self.rejoining is not None:
                pass  # The server would go on to bootstrap a cluster without a disk.
            case Beacon():
                if self.announcer.on_beacon(incoming, message, now):
                    self._on_peer_beacon(incoming, message, now)
            case Discover():
                self.announcer.reply_to_discover(incoming, message.cluster_name, now)
            case IdentityProbe() | IdentityConflict():
                self._on_identity_probe(incoming, message, now)
            case ClusterProbe():
                self.dissolving.on_cluster_probe(incoming, message, now)
            case ClusterProbeReply():
                self.announcer.namesakes.on_probe_reply(incoming, message)
                self.announcer.server_list.changed()
                if (met := self.dissolving.on_cluster_probe_reply(message, now)) is not None:
                    self._step(met, now)
            case ClusterDissolved():
                self._on_dissolved(incoming, message, now)

    def on_event(self, event: object, now: int) -> None:
        """Handle an event from the endpoint."""
        if isinstance(event, PeerSeen):
            self.announcer.server_list.changed()
            if protocol := self._endpoint.protocol_of(event.peer):
                self._step(events.ProtocolReported(event.peer, protocol), now)
        elif isinstance(event, DuplicateSeen):
            probe = self.duplicates.on_own_id_seen(event.address, now)
            if probe is not None:
                self._endpoint.send_to(event.address, encode(probe), now, event.seal)
        elif isinstance(event, Notice):
            self.announcer.on_notice(event, now)

    def _beacon_mark(self) -> bytes:
        """Return the history position to put into beacons.

        The built-in log needs none, because replication already detects conflicting histories.
        """
        return b""

    def _on_peer_beacon(self, incoming: Incoming, message: Beacon, now: int) -> None:
        """Handle a beacon from a server of this cluster or from an uninitialized server."""
        self.other_limits.on_beacon(incoming, message, now)
        # Prefer the version from the handshake, because a delayed beacon may be from an earlier
        # process.
        proved = self._endpoint.protocol_of(incoming.peer)
        protocol, name = proved or message.newest_protocol, message.server_name
        self._step(events.ProtocolReported(incoming.peer, protocol, name, bool(proved)), now)
        self._step(events.BeaconSeen(incoming.peer, message, incoming.address), now)

    def _on_dissolved(self, incoming: Incoming, message: ClusterDissolved, now: int) -> None:
        if (gone := self.dissolving.on_dissolved_report(incoming, message)) is not None:
            self._step(gone, now)

    def _on_identity_probe(
        self, incoming: Incoming, message: IdentityProbe | IdentityConflict, now: int
    ) -> None:
        address = incoming.address
        if isinstance(message, IdentityConflict):
            self.duplicates.on_identity_conflict(message, address, now)
            return
        for answer in self.duplicates.on_identity_probe(message, address, now):
            self._endpoint.send_to(address, encode(answer), now, incoming.seal)
