"""A server that was stopped while a cluster key was dropped must not bring the key back."""

from contextlib import suppress

import anyio
import pytest
from attrs import evolve
from support.file_cluster import FileCluster, running
from support.polling import eventually

from distinv import ConfigError, DistinvError, InvalidRequest, PermissionDenied
from distinv.credentials import make_claims
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing.cluster import quick
from distinv.wire.key_file import key_print
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

OLD, NEW = bytes(range(32)), bytes(32)


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


def keys_of(server):
    return [each.fingerprint.hex() for each in server.status().keys]


async def rotate(shop, *, add=True):
    async with shop.client("boss", key=OLD) as boss, shop.client("chief", key=NEW) as chief:
        await boss.put_item("MUG")
        await boss.receive({"MUG": 10})
        if add:
            await boss.add_key(NEW)
        await boss.use_key(NEW)
        await chief.drop_key(OLD, confirmed=True)


@pytest.mark.slow
async def test_shared_log_server_stops_if_its_only_key_was_dropped(tmp_path):
    shop = FileCluster(tmp_path, key=OLD, bind="127.0.0.1", log=MemoryLogService().open)
    async with running(shop.server(0)):
        async with running(shop.server(1)) as (stopped,):
            await stopped.stop()
        await rotate(shop)
        # Test a relay that catches up, the same relay restarted, and a new relay.
        for number in (1, 1, 2):
            with pytest.raises(ConfigError, match="has been dropped"), anyio.fail_after(60):
                async with shop.server(number) as relay:
                    await relay.serve()
        async with running(shop.server(1, key=NEW)) as (relay,):
            assert keys_of(relay) == [key_print(NEW)]


@pytest.mark.slow
@pytest.mark.parametrize("shared_log", [True, False])
async def test_server_with_old_and_new_keys_discards_the_dropped_key(shared_log, tmp_path):
    # The leader forgets a silent learner after `link_idle_us`.
    config = evolve(quick(), timing=evolve(quick().timing, link_idle_us=500_000, beacon_us=100_000))
    log = MemoryLogService().open if shared_log else None
    shop = FileCluster(tmp_path, expect=1, key=OLD, bind="127.0.0.1", log=log, config=config)
    async with running(shop.server(0)) as (first,):
        async with running(shop.server(1)) as (second,), shop.client("boss", key=OLD) as boss:
            await eventually(lambda: len(first.status().servers) == 2)
            await boss.add_key(NEW)
            assert len(keys_of(second)) == 2
            await second.stop()
        await eventually(lambda: len(first.status().servers) == 1)
        await rotate(shop, add=False)
        async with shop.server(1) as second:
            await eventually(lambda: second.status().seq == 2 and len(keys_of(second)) == 1)
            assert keys_of(second) == [key_print(NEW)]
            async with shop.client("former", key=OLD) as former:
                with suppress(DistinvError):
                    await former.ship({"MUG": 7}, timeout=0.3)
            assert second.status().seq == 2


@pytest.mark.slow
async def test_dropped_key_cannot_be_added_again(tmp_path):
    shop = FileCluster(tmp_path, expect=1, key=OLD, bind="127.0.0.1")
    async with running(shop.server(0)), shop.client("chief", key=NEW) as chief:
        await rotate(shop)
        with pytest.raises(InvalidRequest, match="dropped permanently"):
            await chief.add_key(OLD)


async def test_drop_key_rejects_a_credential_or_the_active_key(tmp_path):
    shop = FileCluster(tmp_path, expect=1, key=OLD, bind="127.0.0.1")
    operator = make_credential(OLD, make_claims("operator", "operate"))
    async with running(shop.server(0)):
        for key, error in ((operator, PermissionDenied), (OLD, InvalidRequest)):
            async with shop.client(None, key=key) as client:
                with pytest.raises(error):
                    await client._admin_request("drop_key", None, None, name=key_print(OLD))


@pytest.mark.slow
async def test_server_rejects_a_new_key_until_it_has_read_the_shared_log(tmp_path):
    """Otherwise a holder of the dropped key could add a key that survives the drop."""
    service = MemoryLogService()
    shop = FileCluster(tmp_path, key=OLD, bind="127.0.0.1", log=service.open)
    async with running(shop.server(0)):
        async with running(shop.server(1)) as (stopped,):
            await stopped.stop()
        await rotate(shop)
    service.stop()
    async with shop.server(1) as relay, shop.client("former", key=OLD) as former:
        with pytest.raises(InvalidRequest, match="has not read the whole log"):
            await former.add_key(bytes([7] * 32))
        assert keys_of(relay) == [key_print(OLD)]
