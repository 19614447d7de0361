"""A client that keeps running during a move to another kind of log learns what has happened."""

import anyio
import pytest

from distinv import Cluster, HistoryMismatch, InventoryClient, Unavailable
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.new_log import restore_to_log
from distinv.runtime.maintenance.restore import restore
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork

pytestmark = pytest.mark.anyio

ADDRESS = "127.0.0.1:4747"


async def mismatch_of(client: InventoryClient) -> HistoryMismatch:
    """Retry a read until the client has left its old server and found the new one."""
    with anyio.fail_after(60):
        while True:
            with pytest.raises(Unavailable) as caught:
                await client.available("MUG", timeout=0.5)
            if isinstance(caught.value, HistoryMismatch):
                return caught.value


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize("keep_numbers", [True, False])
@pytest.mark.parametrize("to_shared_log", [True, False])
async def test_history_mismatch_after_a_move_claims_no_loss(tmp_path, to_shared_log, keep_numbers):
    settings = {
        "servers": [ADDRESS],
        "config": quick(),
        "transport": MemoryNetwork().open_transport,
    }
    log, backup = MemoryLogService().open, tmp_path / "shop.backup"

    def server(name: str, *, is_relay: bool) -> Cluster:
        options = {"log": log} if is_relay else {"expect": 1}
        return Cluster("shop", data_dir=tmp_path / name, bind=ADDRESS, **options, **settings)

    async with server("old", is_relay=not to_shared_log) as old:
        await old.ready()  # The client learns the id only of a cluster that already exists.
    async with InventoryClient("shop", **settings) as till:
        async with server("old", is_relay=not to_shared_log):
            await till.put_item("MUG")
            await till.receive({"MUG": 5})
        back_up(tmp_path / "old", backup)
        if to_shared_log:
            await restore_to_log(backup, log, keep_numbers=keep_numbers)
        else:
            restore(backup, tmp_path / "new", keep_numbers=keep_numbers)
        async with server("new", is_relay=to_shared_log):
            message = str(await mismatch_of(till))
            async with InventoryClient("shop", **settings) as restarted:
                assert await restarted.available("MUG") == 5
    assert "lacks changes" not in message
    assert "moved to another log" in message
    assert "restart this client" in message
