"""The discovery extension point: where to send announcements, and how to receive them.

Discovery only finds peers to contact; the log decides cluster membership. Announcements are sealed
datagrams built by the engine, and a discovery only supplies their destinations. They are sent from
the server's own port, so replies can go to their source address.

Servers and clients call a discovery on the event loop. If a method raises, the exception is logged
and the last known targets remain in use.

A discovery that receives announcements on a socket of its own sets the attribute `medium`, such as
"udp". Servers and clients then refuse to start with a transport that uses another medium.
"""

from collections.abc import Callable, Sequence
from typing import Protocol, runtime_checkable

from attrs import frozen

from distinv.config import Network
from distinv.transport.api import Address, Datagram


class Discovery(Protocol):
    """Finds the servers of a cluster. Implement `Refreshing` too if that requires a lookup."""

    def targets(self) -> Sequence[Address]:
        """Return the addresses to send an announcement to.

        This is called for every announcement, because interfaces can change. It must not block,
        since that would stall the server or client. Hosts must be numeric, such as "10.0.0.5";
        names are not resolved, except by a transport that sets `DiscoveryContext.keep_names`.
        """
        ...

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Pass incoming announcements to `deliver` until cancelled.

        Return immediately if there is nothing to listen to. The method may be called again: a
        server listens once before it joins the cluster, and then for as long as it runs.
        """
        ...

    async def aclose(self) -> None: ...


@runtime_checkable
class Refreshing(Protocol):
    """Optional interface of a discovery that needs slow lookups to find its targets."""

    async def refresh(self) -> None:
        """Query the name server, registry or cloud API, and cache the result for `targets`.

        Calls to `targets` trigger a refresh in the background. The first refresh starts
        immediately, and later ones at most once per `Network.discovery_refresh_us`. Refreshes never
        overlap.

        No refresh runs before the first announcement. If that announcement needs targets, the
        factory must await `refresh` itself.
        """
        ...


@frozen
class DiscoveryContext:
    """The argument passed to a discovery factory."""

    network: Network
    servers: Sequence[Address]
    """The server addresses that the user supplied, if any. distinv adds them to the targets."""
    loopback_only: bool
    """Whether to announce on this machine only, because there is no cluster key."""
    server: bool
    """Whether this process is a server. Only servers need to listen for announcements."""
    argument: str = ""
    """The text after the colon in `--discovery NAME:ARGUMENT`."""
    cluster_name: str = ""
    name: str = ""
    """The name of this server or client. A client's name may be empty."""
    address: Address | None = None
    """The address that this process is bound to. The host is 0.0.0.0 for all interfaces."""
    keep_names: bool = False
    """Whether the transport resolves host names itself, so that `targets` may return them."""


class DiscoveryFactory(Protocol):
    async def __call__(self, context: DiscoveryContext) -> Discovery: ...
