"""Receipts that were booked before their numbers were known to restart each day."""

from datetime import datetime, timedelta

from distinv import InventoryStore


def test_receipt_under_its_plain_number_is_recognized_in_a_later_file(tmp_path):
    yesterday = datetime.now() - timedelta(days=1)
    first = f"Receipt,Date,SKU,Qty\n1,{yesterday - timedelta(days=1):%F %R},MUG,2\n"
    path = tmp_path / "receipts.csv"
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 10})
        path.write_text(first)
        store.import_file(path, kind="orders")
        path.write_text(f"{first}1,{yesterday:%F %R},MUG,3\n")
        report = store.import_file(path, kind="orders", daily_numbers=True)
        assert (report.applied, report.replayed, report.errors) == (1, 1, ())
        assert store.available("MUG") == 5
