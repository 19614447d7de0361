"""`put_location` can create without updating, and warns if its default reopens a location."""

from __future__ import annotations

from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore

from distinv import (
    Location,
    LocationReopenedWarning,
    PartitionedClient,
    UnknownItem,
    calls,
)
from distinv.inventory.protocol.commands import Command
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


def test_put_location_needs_protocol_3_only_if_sellable_is_none() -> None:
    needed = [
        Command(calls.put_location("shelf", **given).operations).protocol
        for given in ({}, {"sellable": False}, {"sellable": None})
    ]
    assert needed == [1, 1, 3]


def test_put_location_warns_if_it_implicitly_makes_a_location_sellable(shop: CheckedStore) -> None:
    with pytest.warns(
        LocationReopenedWarning, match="existing location 'quarantine' sellable"
    ) as caught:
        assert shop.put_location("quarantine", idempotency_key="once").sellable
    assert [each.filename for each in caught] == [__file__]
    assert shop.put_location("quarantine", idempotency_key="once").replayed
    shop.put_location("quarantine", sellable=False)
    with pytest.warns(LocationReopenedWarning, match="'quarantine'") as caught:
        shop.execute([calls.put_location("back"), calls.put_location("quarantine")])
    assert len(caught) == 1


@pytest.mark.filterwarnings("error")
def test_put_location_does_not_warn_without_an_implicit_change(shop: CheckedStore) -> None:
    assert shop.put_location("new").sellable
    assert shop.put_location("back").sellable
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
        with pytest.warns(LocationReopenedWarning) as caught:
            assert (await shop.put_location("damaged")).sellable
        assert [each.filename for each in caught] == [__file__]
