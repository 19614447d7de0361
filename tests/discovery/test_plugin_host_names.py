"""A discovery plugin that returns host names is named as the cause."""

from collections.abc import Callable, Sequence

import pytest

from distinv import InventoryClient, NoServer
from distinv.config import Config, Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.combined import CombinedDiscovery
from distinv.testing import jumping_clock
from distinv.testing.cluster import loop_time
from distinv.transport.api import Address, Datagram
from distinv.transport.memory import MemoryNetwork

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock()


class Registry:
    def __init__(self) -> None:
        self.found = [("stock.test", 4747), ("127.0.0.1", 4747)]

    def targets(self) -> Sequence[Address]:
        return self.found

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        pass

    async def aclose(self) -> None:
        pass


async def open_registry(context: DiscoveryContext) -> Registry:
    return Registry()


async def test_no_server_names_the_host_names_of_a_discovery(caplog):
    transport = MemoryNetwork().open_transport
    with loop_time():
        async with InventoryClient("shop", transport=transport, discovery=open_registry) as client:
            with pytest.raises(NoServer, match=r"host names.*'stock\.test'\. .*numeric"):
                await client.put_item("MUG", timeout=2)
    errors = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert len(errors) == 1
    assert "'stock.test'" in errors[0]


@pytest.mark.parametrize("keep_names", [False, True])
async def test_host_names_are_a_failure_only_while_nothing_resolves_them(keep_names):
    plugin = Registry()
    discovery = CombinedDiscovery(plugin, Config(), lambda text, error: None)
    context = DiscoveryContext(Network(), (), True, server=True, keep_names=keep_names)
    await discovery.add_list(context)
    discovery.targets()
    assert bool(discovery.failures) != keep_names
    plugin.found = [("127.0.0.1", 4747)]
    discovery.targets()
    assert not discovery.failures
    assert not discovery.explain_missing_targets()
