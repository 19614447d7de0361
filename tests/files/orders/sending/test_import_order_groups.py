"""Booking changed orders together has the same result as booking them one by one."""

from random import Random

import pytest

from distinv import InventoryStore
from distinv.files.booking.orders import booking


def import_with_little_stock(folder, seed):
    random = Random(seed)
    lines = ["reference,sku,quantity,returned_quantity"]
    for number in range(12):
        for sku in random.sample("ABC", random.randint(1, 2)):
            sold = random.randint(1, 4)
            lines.append(f"M-{number},{sku},{sold},{sold - random.choice([0, 0, 1])}")
    path = folder / "orders.csv"
    path.write_text("\n".join([*lines, ""]))
    with InventoryStore() as store:
        for sku in "ABC":
            store.put_item(sku)
            store.receive({sku: random.choice([4, 6, 50])})
        report = store.import_file(path, kind="orders", on_error="skip")
        assert report.applied
        return report.applied, report.errors, [level.on_hand for level in store.list_levels()]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_sale_waits_for_the_returned_goods_that_it_needs(tmp_path, monkeypatch, seed):
    together = import_with_little_stock(tmp_path, seed)
    monkeypatch.setattr(booking, "_GROUP_ORDERS_MAX", 1)
    assert together == import_with_little_stock(tmp_path, seed)
