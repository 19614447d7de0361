"""Checked.

Every stored row and log entry has a checksum, and the servers compare their states each second. A
damaged server repairs itself from the others.
"""

import pytest
from machinery import SERVERS, through

from distinv import StorageError, StoreDamaged

pytestmark = pytest.mark.anyio


@through("store")
async def test_damaged_row_of_a_store_is_reported_and_never_used(shop):
    await shop.lose_power()
    shop.damage_store()
    await shop.start()

    with pytest.raises(StoreDamaged):
        await shop.till.available("MUG")
    with pytest.raises(StorageError):
        await shop.till.ship({"MUG": 6})


@through(*SERVERS)
async def test_server_with_a_damaged_row_repairs_itself(shop):
    server = await shop.server_of(shop.till)
    await shop.stop(server)
    shop.damage_store(server)

    await shop.start(server)
    assert await shop.till.available("MUG") == 5
    await shop.wait_until(lambda: shop.has_replaced_its_store(server))

    assert await shop.mugs_according_to(server) == 5


@through(*SERVERS)
async def test_server_with_a_damaged_log_entry_repairs_itself(shop):
    server = await shop.server_of(shop.till)
    await shop.till.ship({"MUG": 1})
    await shop.till.ship({"PLATE": 1})
    await shop.crash(server)
    shop.damage_journal(server)

    await shop.start(server)

    assert await shop.mugs_according_to(server) == 4


@through(*SERVERS)
async def test_server_whose_state_differs_despite_valid_checksums_repairs_itself(shop):
    server, _ = shop.servers_except(await shop.server_of(shop.till))
    await shop.damage_memory(server)

    await shop.till.ship({"MUG": 1})  # The server stores its wrong result with a valid checksum.
    await shop.wait_until(lambda: shop.has_replaced_its_store(server))

    assert await shop.mugs_according_to(server) == 4
