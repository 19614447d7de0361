"""Nonces stay unique even if two processes choose the same boot id, and so the same subkey."""

import pytest

from distinv import new_key
from distinv.testing.cluster import CutNetwork, MemoryCluster
from distinv.wire.frame import parse_header_untrusted


class RecordingNetwork(CutNetwork):
    def __init__(self) -> None:
        super().__init__()
        self.datagrams: set[bytes] = set()

    def _carry(self, source, target, data) -> None:
        self.datagrams.add(data)
        super()._carry(source, target, data)


@pytest.mark.anyio
async def test_no_two_starts_use_the_same_counter() -> None:
    network = RecordingNetwork()
    async with MemoryCluster(network=network, key=new_key()) as cluster:
        await cluster.restart(await cluster.leader())
        for sku in "MUG", "JUG":
            async with cluster.client() as inventory:
                await inventory.put_item(sku)
    headers = [parse_header_untrusted(data) for data in network.datagrams]
    assert len({header.sender_boot for header in headers}) >= 6
    assert len({header.counter for header in headers}) == len(headers)
