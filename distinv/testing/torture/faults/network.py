"""The interface for injecting network faults during a campaign.

`TransportFaults` injects them in the servers' own transports on loopback (see
`distinv.testing.steering`). `Namespaces` in `namespaces.py` injects them on real links.
"""

from collections.abc import Sequence
from typing import Protocol

from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.transport.addresses import parse_address
from distinv.transport.api import Address
from distinv.transport.faulty import EVERYBODY, Cuts


class NetworkFaults(Protocol):
    """Interface for injecting network faults.

    Servers are identified by their index in `ServerProcesses.servers`. Calls may block briefly.
    """

    def partition(self, side: Sequence[int]) -> None:
        """Block all traffic between these servers and the other servers."""

    def isolate(self, server: int) -> None:
        """Block all traffic to and from a server, including that of clients."""

    def cut_one_way(self, server: int, way: str, other: int) -> None:
        """Block one direction of a server's traffic.

        `way` is one of `plan.WAYS`. If `way` is "pair", only the traffic to the server `other` is
        blocked.
        """

    def cut_clients(self, servers: Sequence[int]) -> None:
        """Block traffic from the clients to these servers.

        An implementation is allowed to block the opposite direction too.
        """

    def lose(self, loss: float) -> None:
        """Make all servers drop and delay this fraction of their outgoing datagrams."""

    def heal(self) -> None:
        """Undo all network faults."""


class TransportFaults:
    """Network faults that are injected in the transports of the servers and clients."""

    def __init__(self, servers: ServerProcesses, clients: Cuts) -> None:
        """`clients` blocks the traffic of the clients."""
        self._processes = servers
        self._clients = clients

    def partition(self, side: Sequence[int]) -> None:
        """Split the servers into two groups, and block the broadcasts of `side`."""
        for number, server in enumerate(self._processes.servers):
            others = [
                other
                for index, other in enumerate(self._processes.servers)
                if (index in side) != (number in side)
            ]
            server.faults.cut(*(_address(other) for other in others))
            if number in side:
                server.faults.cut_to(self._processes.beacon_address)

    def isolate(self, server: int) -> None:
        self._processes.servers[server].faults.isolate()

    def cut_one_way(self, server: int, way: str, other: int) -> None:
        faults = self._processes.servers[server].faults
        if way == "mute":
            faults.cut_to(EVERYBODY)
        elif way == "deaf":
            faults.cut_from(EVERYBODY)
        else:
            faults.cut_to(_address(self._processes.servers[other]))

    def cut_clients(self, servers: Sequence[int]) -> None:
        for server in servers:
            self._clients.cut(_address(self._processes.servers[server]))

    def lose(self, loss: float) -> None:
        for server in self._processes.servers:
            server.faults.set(loss=loss, delay=loss, duplicate=loss / 10)

    def heal(self) -> None:
        self._clients.heal()
        for server in self._processes.servers:
            server.faults.reset()


def _address(server: ServerProcess) -> Address:
    """Return a server's address, which is known in advance because its port is reserved."""
    assert server.place.bind is not None
    return parse_address(server.place.bind, "", 0)
