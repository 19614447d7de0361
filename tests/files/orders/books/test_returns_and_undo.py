"""A return is booked once, and survives when the import of its order is undone and repeated."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.text_imports import write_lines

from distinv import Rejected

HEADINGS = "reference,occurred_at,sku,quantity,returned_quantity"
SOLD = hour(8).isoformat()
ORDER = f"20,{SOLD},MUG,3,"
RETURN = f"20-R,{hour(10).isoformat()},MUG,-1,"


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop.at(12)


@pytest.fixture
def load(shop, tmp_path):
    def load(*lines, headings=HEADINGS, **options):
        path = write_lines(tmp_path, headings, *lines)
        return shop.import_file(path, kind="orders", **options).import_id

    return load


@pytest.mark.parametrize(("row", "reference"), [(RETURN, "20-R"), (f"{ORDER}1", None)])
def test_take_back_does_not_repeat_an_imported_return(shop, load, row, reference):
    load(ORDER)
    load(row)
    with pytest.raises(Rejected, match="a reference of its own"):
        shop.take_back("20", {"MUG": 1}, reference=reference)
    shop.take_back("20", {"MUG": 1}, reference="20-R2")
    load(row)
    assert shop.mugs == 19


def test_take_back_books_a_return_whose_import_was_undone(shop, load):
    load(ORDER)
    shop.undo_import(load(RETURN))
    shop.take_back("20", {"MUG": 1}, reference="20-R")
    assert shop.mugs == 18


@pytest.mark.parametrize(
    ("options", "mugs"),
    [({}, 18), ({"reference": "20-R"}, 18), ({"restock": False}, 17), ({"location": "bin"}, 17)],
)
def test_repeated_import_keeps_a_return(shop, load, options, mugs):
    shop.put_location("bin")
    import_id = load(ORDER)
    shop.take_back("20", {"MUG": 1}, **options)
    for _ in range(2):
        shop.undo_import(import_id)
        assert shop.mugs == mugs + 2
        import_id = load(ORDER)
        load(ORDER)
        assert shop.mugs == mugs
    assert shop.take_back("20").levels[0].on_hand == mugs + 2


@pytest.mark.parametrize("quantity", [1, 2, 5])
def test_corrected_file_keeps_a_return(shop, load, quantity):
    import_id = load(ORDER)
    shop.take_back("20", {"MUG": 1})
    shop.undo_import(import_id)
    load(f"20,{SOLD},MUG,{quantity},")
    assert shop.mugs == 21 - quantity


@pytest.mark.parametrize("rows", [[ORDER, RETURN], [f"{ORDER}1"], [ORDER]])
@pytest.mark.parametrize("is_by_hand", [True, False])
def test_return_counts_once_whether_or_not_the_next_file_lists_it(shop, load, rows, is_by_hand):
    import_id = load(ORDER)
    if is_by_hand:
        shop.take_back("20", {"MUG": 1}, reference="20-R")
    else:
        load(RETURN)
    shop.undo_import(import_id)
    load(*rows)
    assert shop.mugs == 18


def test_item_that_came_back_whole_is_not_sold_again(shop, load):
    shop.put_item("CUP")
    shop.receive({"CUP": 5})
    rows = ORDER, f"20,{SOLD},CUP,1,"
    import_id = load(*rows)
    shop.take_back("20", {"CUP": 1})
    shop.undo_import(import_id)
    load(*rows)
    assert (shop.mugs, shop.available("CUP")) == (17, 5)


def test_repeated_import_does_not_raise_the_order_after_a_count(shop, load):
    import_id = load(ORDER)
    shop.take_back("20", {"MUG": 1})
    shop.undo_import(import_id)
    shop.at(13).count_mugs(18)
    shop.at(14)
    load(ORDER, changed_orders="update", counted_cancellations="restock")
    assert shop.mugs == 18


def test_returned_kit_stays_back(shop, load):
    shop.put_item("PAIR", components={"MUG": 2})
    row = f"20,{SOLD},PAIR,3,"
    import_id = load(row)
    shop.take_back("20", {"PAIR": 1})
    shop.undo_import(import_id)
    load(row)
    assert shop.mugs == 16


def test_correction_by_hand_goes_with_the_undone_sale(shop, load):
    import_id = load(ORDER)
    shop.take_back("20", {"MUG": 1}, reason="correction")
    shop.undo_import(import_id)
    load(f"20,{SOLD},MUG,2,")
    assert shop.mugs == 18


def test_return_of_an_order_that_had_waited_stays_back(shop, load):
    headings = "reference,sku,quantity,status"
    load("20,MUG,3,processing", headings=headings)
    import_id = load("20,MUG,3,completed", headings=headings)
    shop.take_back("20", {"MUG": 1})
    shop.undo_import(import_id)
    load("20,MUG,3,completed", headings=headings)
    assert (shop.mugs, shop.available("MUG")) == (18, 18)
