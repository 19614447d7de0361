"""Suppliers and reorder terms in lists of items and in stock lists."""

import pytest

from distinv import ImportRejected, InventoryStore, PartitionedClient
from distinv.testing import MemoryCluster, jumping_clock


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        shop.put_item("MUG")
        shop.put_location("north")
        yield shop


@pytest.fixture
def load(shop, tmp_path):
    def load(kind, *lines, **options):
        path = tmp_path / "list.csv"
        path.write_text("\n".join([*lines, ""]))
        return shop.import_file(path, kind=kind, **options)

    return load


def points(shop, location=None):
    reorders = shop.iter_reorders(location=location)
    return {each.sku: (each.reorder_point, each.suggested) for each in reorders}


@pytest.mark.parametrize(
    "headings",
    [
        "Reorder point,Reorder up to,Reorder multiple",
        "REORDER_POINT,ReorderUpTo,reorder-multiple",
        "Min quantity,Max quantity,Order multiple",
    ],
)
def test_terms_are_read_however_their_headings_are_spelled(shop, load, headings):
    load("items", f"SKU,{headings}", "MUG,10,50,12")
    assert points(shop) == {"MUG": (10, 60)}


@pytest.mark.parametrize(
    ("headings", "supplier"), [("Vendor,Brand", "A"), ("Vendor,Supplier", "B")]
)
def test_vendor_is_the_supplier_unless_a_column_has_that_name(shop, load, headings, supplier):
    load("items", f"SKU,{headings}", "MUG,A,B")
    assert shop.get_item("MUG").attributes == {"supplier": supplier}


def test_location_and_maximum_are_not_read_without_a_reorder_point(load):
    report = load("items", "SKU,Location,Max quantity", "MUG,Shelf 3,5")
    assert report.unused_columns == ("Location", "Max quantity")


def test_location_beside_a_reorder_point_limits_it(shop, load):
    load("items", "SKU,Location,Reorder point,Max quantity", "MUG,north,10,0", "MUG,main,4,9")
    assert points(shop, "north")["MUG"][0] == 10
    assert points(shop, "main") == {"MUG": (4, 9)}


def test_column_of_shelves_can_be_ignored(shop, load):
    lines = "SKU,Location,Reorder point", "MUG,Shelf 3,10"
    with pytest.raises(ImportRejected) as raised:
        load("items", *lines)
    create, ignore = raised.value.report.questions[0].answers
    assert create.options == {"create": True}
    load("items", *lines, **ignore.options)
    assert shop.get_reorder_point("MUG") == 10


def test_stock_list_gives_details_only_to_new_items(shop, load):
    headings = "SKU,Stock,Vendor,Min quantity,Max quantity"
    report = load("set", headings, "MUG,1,Clay,5,20", "CUP,2,Clay,5,20")
    assert points(shop) == {"CUP": (5, 18)}
    assert shop.get_item("CUP").attributes == {"supplier": "Clay"}
    assert shop.get_item("MUG").attributes == {}
    assert any("existing items stay" in note for note in report.notes)
    shop.undo_import(report.import_id)
    assert [item.sku for item in shop.iter_items()] == ["MUG"]


@pytest.mark.parametrize(
    "rows", [["CUP,main,2,5,3"], ["CUP,main,2,5,many"], ["CUP,main,2,5,", "CUP,north,0,5,30"]]
)
def test_invalid_terms_cost_a_stock_list_neither_its_stock_nor_its_point(shop, load, rows):
    report = load("set", "SKU,Location,Stock,Reorder point,Max quantity", *rows)
    assert (shop.available("CUP"), points(shop)) == (2, {"CUP": (5, 4)})
    assert any("ignored invalid" in note for note in report.notes)


def test_new_supplier_column_does_not_stop_a_stock_list_with_a_layout(load):
    layout = load("set", "SKU,Stock", "CUP,2").layout
    assert load("set", "SKU,Stock,Supplier", "JUG,2,Clay", layout=layout).applied == 1


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
async def test_stock_list_for_partitions_sets_only_the_point(anyio_backend, tmp_path):
    path = tmp_path / "list.csv"
    path.write_text("SKU,Stock,Min quantity,Max quantity\nCUP,2,5,20\n")
    async with (
        MemoryCluster(1, name="shop-1") as first,
        MemoryCluster(1, name="shop-2") as second,
        PartitionedClient([first.client(), second.client()]) as client,
    ):
        assert (await client.import_file(path, kind="set")).applied == 1
        assert await client.get_reorder_point("CUP") == 5
