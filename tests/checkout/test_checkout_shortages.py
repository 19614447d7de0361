"""`reserve` reports a shortage for the whole basket, whatever the order already has."""

import pytest

from distinv import InsufficientStock, Line
from distinv.sync import Checkout


def figures(checkout, lines):
    with pytest.raises(InsufficientStock) as refused:
        checkout.reserve("7", lines)
    first = refused.value.shortages[0]
    assert str(refused.value).startswith(f"{first.requested} of {first.sku!r} wanted")
    return [(each.sku, each.requested, each.available) for each in refused.value.shortages]


@pytest.mark.parametrize("safety_stock", [0, 1])
@pytest.mark.parametrize("earlier", ["nothing", "cart", "basket", "parcel"])
def test_shortage_includes_the_units_of_the_order(store, earlier, safety_stock):
    checkout = Checkout(store, "web", keep=safety_stock)
    if earlier == "cart":
        store.reserve({"MUG": 3}, reference=checkout.reference("7"))
    if earlier in ("basket", "parcel"):
        checkout.reserve("7", {"MUG": 3})
    if earlier == "parcel":
        checkout.ship("7", {"MUG": 1})
    expected = [("LAMP", 1, 0), ("MUG", 6, 5 - safety_stock)]
    assert sorted(figures(checkout, {"MUG": 6, "LAMP": 1})) == expected


def test_shortage_covers_all_locations_unless_the_line_names_one(chain):
    chain.reserve("7", [Line("MUG", 4, "main"), Line("MUG", 2, "north")])
    assert figures(chain, {"MUG": 11}) == [("MUG", 11, 10)]
    assert figures(chain, [Line("MUG", 4, "main"), Line("MUG", 6, "north")]) == [("MUG", 6, 5)]
