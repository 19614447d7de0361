"""The client uses the whole discovery interface, and tolerates a plugin's errors."""

from collections.abc import Callable, Sequence

import anyio
import pytest
from support.client.client_shop import GatedNetwork

from distinv.discovery.api import DiscoveryContext
from distinv.transport.api import Address, Datagram

pytestmark = pytest.mark.anyio

DEADLINE_S = 30


class RefreshedDiscovery:
    """A discovery plugin whose `targets` raises an error until `refresh` has been called."""

    def __init__(self, server: Address) -> None:
        self._server = server
        self._found: tuple[Address, ...] = ()
        self.context: DiscoveryContext | None = None
        self.asked = 0

    async def open(self, context: DiscoveryContext) -> RefreshedDiscovery:
        self.context = context
        return self

    def targets(self) -> Sequence[Address]:
        if not self.asked:
            raise OSError("not refreshed yet")
        return self._found

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        await anyio.sleep_forever()

    async def refresh(self) -> None:
        self.asked += 1
        self._found = (self._server,)

    async def aclose(self) -> None: ...


async def test_client_refreshes_discovery_to_find_servers() -> None:
    """Clients must call `refresh` and `listen`, as servers do."""
    shop = GatedNetwork()
    async with shop.server() as server:
        discovery_plugin = RefreshedDiscovery(server.address)
        async with shop.client(discovery=discovery_plugin.open, name="till") as inventory:
            with anyio.fail_after(DEADLINE_S):
                await inventory.put_item("a")
            context = discovery_plugin.context
            assert context is not None
            assert (context.cluster_name, context.name, context.server) == ("shop", "till", False)
            assert context.address is not None
