"""`put_location` can create without updating an existing location."""

from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore

from distinv import (
    Location,
    PartitionedClient,
    UnknownItem,
    calls,
)
from distinv.testing import MemoryCluster, jumping_clock


@pytest.fixture
def anyio_backend() -> tuple[str, dict[str, Any]]:
    return jumping_clock("asyncio")


def settings(locations: tuple[Location, ...]) -> dict[str, bool]:
    return {each.name: each.sellable for each in locations}


@pytest.mark.slow
def test_put_location_keeps_an_existing_location_if_sellable_is_none(shop: CheckedStore) -> None:
    before = shop.list_locations()
    assert tuple(shop.put_location(each.name, sellable=None) for each in before) == before
    assert shop.list_locations() == before
    assert shop.put_location("new", sellable=None) == Location("new", True, shop.seq)


def test_location_created_by_a_rejected_command_is_rolled_back(shop: CheckedStore) -> None:
    with pytest.raises(UnknownItem):
        shop.execute([calls.put_location("new", sellable=None), calls.receive({"nothing": 1})])
    assert "new" not in settings(shop.list_locations())


def test_put_location_reopens_a_location_only_on_request(shop: CheckedStore) -> None:
    assert shop.put_location("new").sellable
    assert not shop.put_location("quarantine").sellable
    shop.execute([calls.put_location("back"), calls.put_location("quarantine")])
    assert not settings(shop.list_locations())["quarantine"]
    assert shop.put_location("quarantine", sellable=True).sellable


def test_put_item_keeps_omitted_fields(store: CheckedStore) -> None:
    given = {"name": "Flour", "unit": "kg", "scale": 3, "attributes": {"a": 1}}
    store.put_item("FLOUR", discontinued=True, **given)
    item = store.put_item("FLOUR")
    assert item.discontinued
    assert {name: getattr(item, name) for name in given} == given


@pytest.mark.slow
@pytest.mark.anyio
async def test_put_location_across_partitions() -> None:
    async with (
        MemoryCluster(1, name="shop-1") as one,
        MemoryCluster(1, name="shop-2") as two,
        PartitionedClient([one.client(), two.client()]) as shop,
    ):
        assert (await shop.put_location("damaged", sellable=None)).sellable
        await shop.execute(
            [
                calls.put_location("damaged", sellable=False),
                calls.put_location("new", sellable=None),
            ]
        )
        assert not (await shop.put_location("damaged", sellable=None)).sellable
        for each in shop.partitions:
            expected = {"damaged": False, "main": True, "new": True}
            assert settings(await each.list_locations()) == expected
        assert not (await shop.put_location("damaged")).sellable
