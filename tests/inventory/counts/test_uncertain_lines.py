"""A line that was counted in parts is applied only if nothing moved, or its side is known."""

from datetime import UTC, datetime

import pytest
from support.inventory.history_kit import History, count, overwrite, receive, reverse, sell

from distinv import InvalidRequest, InventoryStore, Rejected, calls
from distinv.api import query_builders
from distinv.inventory.apply import timeline
from distinv.inventory.protocol.commands import Command
from distinv.inventory.protocol.rejections import Reason


class Shop(History):
    """Ten mugs, and the open stocktake 1."""

    def __init__(self, protocol=10):
        super().__init__(protocol)
        self.open_stocktake()

    def add(self, units, at=None):
        return self.run(part(units, at))

    def line(self):
        (line,) = self.read(query_builders.get_count(1)).lines
        return line

    def moved(self):
        line = self.line()
        return line.uncertain, line.left_between, line.arrived_between

    def apply(self, side=None):
        """Apply the stocktake, check the store against its ledger, and return the stock."""
        self.run(calls.apply_count(1, sides=side and {"MUG": side}))
        assert self.machine.problems() == []
        return self.mugs()


def part(units, at=None):
    return calls.record_count(1, {"MUG": units}, add=True, occurred_at=at)


def counted_around(*movements, first=6, second=3):
    shop = Shop()
    shop.add(first)
    for movement in movements:
        shop.run(movement)
    shop.add(second)
    return shop


@pytest.mark.parametrize(
    ("movements", "side", "stock"),
    [
        ([sell(1)], "counted", 8),
        ([sell(1)], "uncounted", 9),
        ([receive(2)], "counted", 11),
        ([receive(2)], "uncounted", 9),
        ([sell(1), receive(1)], "uncounted", 9),
    ],
)
def test_uncertain_line_is_applied_only_with_its_side(movements, side, stock):
    shop = counted_around(*movements)
    shop.run(sell(2))
    assert shop.rejection(calls.apply_count(1)) == Reason.COUNT_UNCERTAIN
    assert shop.apply(side) == stock - 2


def test_movements_before_and_after_the_parts_leave_a_line_certain():
    shop = Shop()
    shop.run(sell(1))
    shop.add(6)
    shop.run(calls.reserve({"MUG": 1}, commit=True))
    shop.add(3)
    shop.run(sell(1))
    assert shop.apply("uncounted") == 8


def test_new_total_makes_a_line_certain():
    shop = counted_around(sell(1))
    shop.run(calls.record_count(1, {"MUG": 9}))
    assert shop.apply() == 9


@pytest.mark.parametrize(("side", "stock"), [("counted", 8), ("uncounted", 9)])
def test_late_sale_between_the_parts_makes_a_line_uncertain(side, stock):
    shop = Shop()
    before = shop.moment()
    shop.add(6)
    between = shop.moment()
    shop.add(3)
    shop.run(sell(1, before))
    assert shop.moved() == (False, 0, 0)
    shop.run(sell(1, between))
    assert shop.moved() == (True, 1, 0)
    assert shop.apply(side) == stock


def test_correction_of_the_movement_makes_a_line_certain_again():
    shop = Shop()
    shop.add(6)
    mistake = shop.run(receive(4))
    shop.add(3)
    shop.run(reverse(mistake, 1))
    assert shop.moved() == (True, 0, 3)
    shop.run(reverse(mistake))
    assert shop.apply() == 9


def test_correction_of_an_earlier_mistake_is_no_movement_between_the_parts():
    shop = Shop()
    mistakes = shop.run(receive(4)), shop.run(receive(2))
    shop.add(6)
    shop.run(reverse(mistakes[0]))
    shop.add(3)
    shop.run(reverse(mistakes[1]))
    assert shop.apply() == 9


def test_earlier_shelf_that_is_entered_last_makes_a_line_uncertain():
    shop = Shop()
    morning = shop.moment()
    shop.run(sell(1))
    shop.add(3)
    shop.add(6, morning)
    assert shop.moved() == (True, 1, 0)
    assert shop.apply("counted") == 8


def test_parts_of_one_sheet_need_no_history():
    shop = Shop()
    morning = shop.moment()
    shop.add(6, morning)
    shop.run(sell(1, morning))
    shop.add(3, morning)
    assert shop.apply() == 8


def test_adding_to_zero_starts_the_line_later_if_goods_have_only_left():
    assert counted_around(sell(1), first=0, second=9).apply() == 9


def test_adding_to_zero_is_uncertain_after_a_delivery():
    shop = counted_around(sell(1), receive(5), first=0, second=9)
    assert shop.moved() == (True, 1, 5)


def test_late_delivery_after_an_empty_shelf_makes_a_line_uncertain():
    shop = Shop()
    shop.add(0)
    between = shop.moment()
    shop.add(10)
    shop.run(receive(5, between))
    assert shop.moved() == (True, 0, 5)
    assert shop.apply("counted") == 15


def test_superseded_line_is_uncertain_only_once_it_applies_again():
    shop = counted_around(sell(1))
    newer = shop.run(count(7))
    assert shop.moved() == (False, 0, 0)
    shop.run(reverse(newer))
    assert shop.moved() == (True, 1, 0)


def test_shelf_from_before_an_overwrite_keeps_the_time_of_its_line():
    shop = Shop()
    morning = shop.moment()
    shop.run(overwrite(9))
    shop.add(4)
    shop.add(6, morning)
    assert shop.apply() == 10


def test_line_from_protocol_9_becomes_uncertain_with_a_part_under_protocol_10():
    shop = Shop(protocol=9)
    shop.add(5)
    shop.run(sell(1))
    shop.add(1)
    assert shop.moved() == (False, 0, 0)
    shop.configure(10)
    shop.add(3)
    assert shop.moved() == (True, 1, 0)
    assert shop.apply("uncounted") == 9


def test_line_without_a_time_stays_certain():
    shop = Shop(protocol=2)
    shop.run(calls.record_count(1, {"MUG": 6}))
    shop.configure(10)
    shop.add(3)
    assert shop.apply() == 9


def test_only_sides_need_protocol_10():
    assert Command(calls.apply_count(1, sides={}).operations).protocol == 1
    assert Command(calls.apply_count(1, sides={"MUG": "counted"}).operations).protocol == 10


@pytest.mark.parametrize(("sold", "is_uncertain"), [(0, False), (1, True)])
def test_archived_history_makes_a_line_uncertain_only_if_it_has_moved(sold, is_uncertain):
    shop = Shop()
    shop.add(6)
    last = shop.run(sell(1) if sold else calls.receive({"CUP": 1}))
    shop.run(calls.put_item("PLATE"))
    shop.run(shop.archiving(last))
    shop.add(3)
    assert shop.moved() == (is_uncertain, 0, 0)
    assert shop.apply("uncounted") == 9


def test_shelf_from_archived_history_makes_a_line_uncertain():
    shop = Shop()
    morning = shop.moment()
    sale = shop.run(sell(1))
    shop.add(3)
    shop.run(shop.archiving(sale))
    shop.add(6, morning)
    assert shop.moved() == (True, 0, 0)
    assert shop.rejection(calls.apply_count(1, sides={"MUG": "counted"})) == Reason.HISTORY_MISSING
    assert shop.apply("uncounted") == 9


def test_uncertain_line_survives_an_archive():
    shop = counted_around(sell(1))
    last = shop.run(calls.put_item("PLATE"))
    shop.run(calls.put_item("BOWL"))
    shop.run(shop.archiving(last))
    assert shop.moved() == (True, 1, 0)
    assert shop.apply("counted") == 8


@pytest.mark.parametrize("budget", [-2, 2])
def test_part_is_accepted_if_its_history_is_too_long(monkeypatch, budget):
    shop = Shop()
    morning = shop.moment()
    shop.run(sell(1))
    shop.add(3)
    monkeypatch.setattr(timeline, "BUDGET", budget)
    shop.add(6, morning)
    assert shop.moved() == (True, 0, 0)


def test_line_that_cannot_leave_its_empty_shelf_is_uncertain(monkeypatch):
    shop = Shop()
    shop.add(0)
    later = shop.moment()
    monkeypatch.setattr(timeline, "BUDGET", -2)
    shop.add(9, later)
    assert shop.moved() == (True, 0, 0)


def test_side_is_rejected_if_its_command_also_adds_a_part_and_moves_the_item():
    shop = counted_around(sell(1))
    apply = calls.apply_count(1, sides={"MUG": "uncounted"})
    assert shop.rejection(part(1), sell(1), apply) == Reason.HISTORY_UNCERTAIN


def test_sides_are_checked_against_the_stocktake_and_its_version():
    shop = counted_around(sell(1))
    assert shop.rejection(calls.apply_count(1, sides={"CUP": "counted"})) == Reason.NOT_COUNTED
    outdated = calls.apply_count(1, sides={"MUG": "counted"}, if_version=1)
    assert shop.rejection(outdated) == Reason.COUNT_VERSION


@pytest.mark.parametrize("sides", [["MUG"], {"MUG": "left"}])
def test_invalid_sides_are_refused(sides):
    with pytest.raises(InvalidRequest, match="side"):
        calls.apply_count(1, sides=sides)


def test_rejection_names_the_uncertain_lines():
    lines = {f"S{number:02}": 1 for number in range(21)}
    with InventoryStore() as store:
        store.execute(map(calls.put_item, lines))
        stocktake = store.open_count()
        store.record_count(stocktake, lines)
        store.receive(lines)
        store.record_count(stocktake, lines, add=True)
        with pytest.raises(Rejected, match=r"lines \(21\).*: S00, S01, .* S19, \.\.\."):
            store.apply_count(stocktake)


@pytest.mark.parametrize(("first", "is_uncertain"), [(6, True), (0, False)])
def test_imported_shelves_are_parts_of_their_line(tmp_path, first, is_uncertain):

    sheet = tmp_path / "sheet.csv"
    sheet.write_text(
        f"sku,on_hand,Counted at\nMUG,3,2020-03-02T11:00Z\nMUG,{first},2020-03-02T09:00Z\n"
    )
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 10}, occurred_at=datetime(2020, 3, 1, tzinfo=UTC))
        store.ship({"MUG": 1}, occurred_at=datetime(2020, 3, 2, 10, tzinfo=UTC))
        stocktake = store.open_count()
        store.import_file(sheet, kind="count", count=stocktake, times={"Counted at": "use"})
        (line,) = store.get_count(stocktake).lines
        assert (line.counted, line.uncertain) == (first + 3, is_uncertain)
        store.apply_count(stocktake, sides={"MUG": "uncounted"})
        assert store.level("MUG").on_hand == first + 3
