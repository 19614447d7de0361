"""A closing client notifies its servers."""

import pytest

from distinv.testing import MemoryCluster
from distinv.testing.server_process import wait_until
from distinv.wire.endpoint import Endpoint

pytestmark = pytest.mark.anyio


async def test_server_suspends_the_link_when_the_client_says_goodbye(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    suspended: list[int] = []
    monkeypatch.setattr(Endpoint, "suspend", lambda endpoint, peer: suspended.append(peer))
    async with MemoryCluster(1) as shop:
        async with shop.client() as client:
            await client.put_item("MUG")
            assert suspended == []
        await wait_until(lambda: bool(suspended), 30, "no goodbye has arrived")
