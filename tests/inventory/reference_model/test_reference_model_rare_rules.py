"""Rules that random commands rarely reach, compared between the store and the reference model."""

from datetime import UTC, datetime

from support.inventory.inventory_kit import Log, outcome

from distinv.api.values import receipt_of
from distinv.config import Limits
from distinv.model import datetime_of
from distinv.testing.reference.model import ReferenceModel, build, plain
from distinv.wire.batch import ClusterSettings
from distinv.wire.shared_limits import encode_limits
from distinv.wire.versions import NEWEST_PROTOCOL

LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


class StoreAndModel:
    """Runs each command in both, and checks that they accept it with the same receipt."""

    def __init__(self):
        self.model = ReferenceModel()
        self._log = Log()
        self._log.set_voters()
        self._session = self._log.open()
        self._log.append(ClusterSettings(NEWEST_PROTOCOL, encode_limits(Limits())))
        self._sent = 0

    def run(self, command, /, **arguments):
        operations = [(command, arguments)]
        self._sent += 1
        self._log.now_us += 1_000_000
        self.model.pass_time(self._log.now_us)
        expected = self.model.execute(operations)
        assert expected.code == ""
        accepted = outcome(self._log.send(self._session, self._sent, build(operations)))
        assert plain(receipt_of(accepted, None)) == expected.receipt
        return expected.receipt


def test_late_sale_passes_over_a_counted_location_that_never_had_the_item():
    both = StoreAndModel()
    both.run("put_item", sku="A")
    both.run("put_location", name="back", sellable=True)
    both.run("set_on_hand", sku="A", quantity=0, location="back", force=True, reason="count")
    both.run("set_on_hand", sku="A", quantity=5, force=True, reason="count")

    sale = both.run("purchase", lines={"A": 2}, locations=["back", "main"], occurred_at=LONG_AGO)

    assert sale["already_counted"] == [{"sku": "A", "quantity": -2, "location": "main"}]


def test_redone_set_on_hand_supersedes_a_revived_stocktake_line_again():
    both = StoreAndModel()
    both.run("put_item", sku="A")
    both.run("receive", lines={"A": 9})
    both.run("open_count")
    both.run("record_count", count=1, lines={"A": 7})
    overwrite = both.run("overwrite", sku="A", quantity=4)
    undo = both.run("reverse", seq=overwrite["seq"])
    assert not both.model.query("get_count", count=1)["lines"][0]["superseded"]

    both.run("reverse", seq=undo["seq"])

    assert [line["sku"] for line in both.run("apply_count", count=1)["superseded"]] == ["A"]
    assert both.model.query("level", sku="A")["on_hand"] == 4


def test_earlier_shelf_dates_its_line_unless_it_is_superseded():
    both = StoreAndModel()
    both.run("put_item", sku="A")
    opening = both.run("overwrite", sku="A", quantity=9)
    both.run("purchase", lines={"A": 2})
    both.run("open_count")
    for time in None, datetime_of(opening["at"] + 1), LONG_AGO:
        both.run("record_count", count=1, lines={"A": 3}, add=True, occurred_at=time)

    assert both.run("apply_count", count=1, sides={"A": "counted"})["levels"][0]["on_hand"] == 7


def test_kit_line_without_a_positive_quantity_means_the_parts():
    both = StoreAndModel()
    both.run("put_item", sku="A")
    both.run("put_item", sku="PAIR", components={"A": 2})
    both.run("receive", lines={"PAIR": 2})
    assert both.run("adjust", lines={"PAIR": -1})["levels"][0]["on_hand"] == 2

    both.run("open_count")
    both.run("record_count", count=1, lines={"PAIR": 0})
    assert both.run("apply_count", count=1)["levels"][0]["on_hand"] == 0
