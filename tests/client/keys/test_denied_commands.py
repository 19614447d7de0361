"""Commands that a credential forbids, interleaved with permitted commands."""

import anyio
import pytest

from distinv import PermissionDenied, new_key
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster
from distinv.wire.keyring import make_credential


@pytest.mark.slow
@pytest.mark.anyio
async def test_denied_commands_do_not_affect_concurrent_commands():
    key = new_key()
    credential = make_credential(key, make_claims("till", "till"))

    async def receive():
        with pytest.raises(PermissionDenied, match="'receive'"):
            await till.receive({"MUG": 1})

    async with (
        MemoryCluster(1, key=key) as shop,
        shop.client() as boss,
        shop.client(key=credential) as till,
    ):
        await boss.put_item("MUG")
        await boss.receive({"MUG": 70})
        async with anyio.create_task_group() as group:
            for _ in range(64):
                group.start_soon(receive)
                group.start_soon(till.ship, {"MUG": 1})
        assert await boss.available("MUG") == 6
