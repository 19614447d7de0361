"""Discovery by multicast DNS (Bonjour, Avahi). It needs `pip install zeroconf`.

    Cluster("sandbox", data_dir="sandbox-1", discovery="mdns", plugins=[mdns_discovery])
    InventoryClient("sandbox", discovery="mdns", plugins=[mdns_discovery])

Each server registers a service, and servers and clients browse for these services. distinv then
sends its announcements to the addresses found, and ignores the servers of other clusters.
"""

import uuid
from collections.abc import Callable

import anyio.to_thread
import ifaddr
from zeroconf import ServiceBrowser, ServiceInfo, ServiceStateChange, Zeroconf

from distinv import hookimpl
from distinv.discovery.api import DiscoveryContext, DiscoveryFactory
from distinv.transport.api import Address, Datagram

SERVICE = "_distinv._udp.local."
LOOPBACK = "127.0.0.1"


class Mdns:
    def __init__(self, context: DiscoveryContext) -> None:
        hosts = [ip.ip for adapter in ifaddr.get_adapters() for ip in adapter.ips if ip.is_IPv4]
        self.local = context.loopback_only  # Without a key, nothing may leave this machine.
        self.found: dict[str, list[Address]] = {}
        self.zeroconf = Zeroconf([LOOPBACK] if self.local else hosts)
        self.browser = ServiceBrowser(self.zeroconf, SERVICE, handlers=[self.on_change])
        if context.server and context.address:
            host, port = context.address
            external = [each for each in hosts if each != LOOPBACK] or [LOOPBACK]
            addresses = external if host == "0.0.0.0" else [host]
            name = f"{uuid.uuid4().hex}.{SERVICE}"
            service = ServiceInfo(SERVICE, name, port, parsed_addresses=addresses)
            # The name is unique, so skip the slow check for conflicts.
            self.zeroconf.register_service(service, cooperating_responders=True)

    def on_change(self, name: str, state_change: ServiceStateChange, **_: object) -> None:
        """Record a service's addresses. The browser calls this method in its own thread."""
        if state_change is ServiceStateChange.Removed:
            self.found.pop(name, None)
        elif (service := self.zeroconf.get_service_info(SERVICE, name)) and service.port:
            self.found[name] = [(host, service.port) for host in service.parsed_addresses()]

    def targets(self) -> list[Address]:
        found = [address for addresses in self.found.copy().values() for address in addresses]
        return [(host, port) for host, port in found if host.startswith("127.") or not self.local]

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Return at once, because announcements arrive at the server's own port."""

    async def aclose(self) -> None:
        await anyio.to_thread.run_sync(self.browser.cancel)
        await anyio.to_thread.run_sync(self.zeroconf.close)  # This also removes the service.


async def open_mdns(context: DiscoveryContext) -> Mdns:
    # In a thread, zeroconf starts its own event loop, so the plugin also works under trio.
    return await anyio.to_thread.run_sync(Mdns, context)


@hookimpl
def distinv_discoveries() -> dict[str, DiscoveryFactory]:
    return {"mdns": open_mdns}
