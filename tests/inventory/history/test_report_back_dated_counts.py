"""The report by event date, for counts that are dated back before a plain `set_on_hand`."""

import csv

from support.dated_shop import DatedShop, hour
from support.overwrites import send_overwrite


def test_sale_that_a_count_contained_stays_contained_after_another_late_count(tmp_path):
    path = tmp_path / "report.csv"
    with DatedShop() as shop:
        shop.at(9).count_mugs(16)
        send_overwrite(shop.at(11), "MUG", 10)
        assert shop.at(12).purchase({"MUG": 4}, occurred_at=hour(8)).already_counted
        shop.at(13).set_on_hand("MUG", 15, force=True, reason="count", occurred_at=hour(10))
        shop.at(15).count_mugs(10)
        shop.export(path, what="report", dated_by="event", until=hour(14))
    (row,) = csv.DictReader(path.read_text().splitlines())
    assert row["closing"] == "10"
