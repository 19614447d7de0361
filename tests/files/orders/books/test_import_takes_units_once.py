"""An import takes back each unit of a sale at most once."""

import pytest
from support.files.order_imports import PLAIN, STATUS, OrderImportStore

FILES = {
    "a cancelled and a returned line": (STATUS, "1,A,1,cancelled 1,A,1,returned"),
    "two returns": (PLAIN, "1-R1,A,-1 1-R2,A,-1"),
}


@pytest.mark.parametrize(("headings", "rows"), FILES.values(), ids=FILES)
def test_two_lines_take_their_units_from_different_parcels(tmp_path, headings, rows):
    with OrderImportStore(tmp_path) as shop:
        order = shop.reserve({"A": 2}, commit=True, reference="1")
        shop.fulfill(order, {"A": 1})
        shop.fulfill(order, {"A": 1})

        report = shop.load(headings, rows, came_back={"1": "yes"})

        assert report.errors == ()
        assert shop.sold() == [0, 0, 0]
