"""Notices a discovery that leads to no server, while remembered addresses cover for it.

A target can be a broadcast address, so targets alone prove no failure. Missing beacons prove none
either, because all servers may announce themselves to a single one. A warning needs both.
"""

from collections.abc import Sequence

from distinv._util.throttle import Throttle
from distinv.entry import NodeId
from distinv.server.context import Context
from distinv.server.peers.server_list import ServerList
from distinv.transport.api import Address

_FRUITLESS_MAX = 8
"""Number of beacon intervals without a beacon that packet loss can explain."""


class DiscoveryWatch:
    def __init__(self, context: Context, server_list: ServerList) -> None:
        self._context = context
        self._server_list = server_list
        self._fruitless = 0
        self._warnings = Throttle(context.timing.alarm_us, 1)

    def on_beacon(self) -> None:
        self._fruitless = 0

    def on_announce(self, targets: Sequence[Address], now: int) -> None:
        """Compare the discovery's targets with the known addresses of the other servers."""
        label = self._context.settings.discovery_label
        if label == "static":
            return  # A list is only meant to introduce a server, and may be empty or outdated.
        # Missing beacons say nothing about the discovery unless another server is known to run.
        if not self._hears_a_voter(now) or self._has_a_peer(targets):
            self._fruitless = 0
            return
        self._fruitless += 1
        if self._fruitless > _FRUITLESS_MAX and self._warnings.allows("", now):
            self._context.log(
                f"the discovery {label!r} leads to none of the running servers. This server "
                "reaches them at remembered addresses, but a new server or client may not find "
                "them. Check the discovery and the network, or list the servers with --servers",
                "warning",
            )

    def _has_a_peer(self, targets: Sequence[Address]) -> bool:
        address_of = self._context.endpoint.address_of
        return any(address_of(NodeId(info.node)) in targets for info in self._server_list.servers())

    def _hears_a_voter(self, now: int) -> bool:
        node = self._context.node
        if node.leader is None:
            return False  # This server then announces itself far more often than the others.
        since = now - self._context.timing.suspect_ceiling_us
        return any(heard_at > since for heard_at in node.voters_heard.values())
