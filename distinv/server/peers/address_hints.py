"""The last known addresses of the other servers, for when discovery no longer leads to them.

A hint may be stale, and its address may now belong to another cluster or to a new server. A hint
therefore starts only a handshake. Beacons, which can make a server join or a cluster dissolve,
follow once the expected server has answered.
"""

from distinv.entry import NodeId
from distinv.server.context import Context
from distinv.server.peers.server_list import ServerList
from distinv.transport.api import Address


class AddressHints:
    def __init__(self, context: Context, server_list: ServerList) -> None:
        self._node = context.node
        self._endpoint = context.endpoint
        self._servers_max = context.limits.servers_max
        self._server_list = server_list
        self.addresses: dict[NodeId, Address] = {}

    def refresh(self) -> dict[NodeId, Address]:
        """Update the hints from the server list, and return them for the driver to save."""
        found = {}
        for info in self._server_list.servers():
            peer = NodeId(info.node)
            address = info.address or self.addresses.get(peer)
            if self._endpoint.connected(peer):
                address = self._endpoint.address_of(peer)  # The list omits IPv6 zones.
            if address is not None:
                found[peer] = address
        if not self._server_list.shows_absent_servers():
            # Only a leader can tell which servers have left.
            found = self.addresses | found
        self.addresses = dict(list(found.items())[-self._servers_max :])
        return self.addresses

    def connect(self, now: int) -> None:
        """Start a handshake with each server for which no better address is known."""
        endpoint = self._endpoint
        for peer, address in self.addresses.items():
            # If the endpoint has another address, such as that of a beacon, a hint that may be
            # stale must not replace it.
            if not endpoint.connected(peer) and endpoint.address_of(peer) in (None, address):
                endpoint.connect(peer, address, now)

    def beacon_targets(self) -> list[Address]:
        """Return the addresses of the servers that have answered, if a leader must be found."""
        if self._node.leader is not None:
            return []
        connected = filter(self._endpoint.connected, self.addresses)
        return list(filter(None, map(self._endpoint.address_of, connected)))
