"""Every command uses its `occurred_at`, or refuses a time that it would ignore."""

from collections.abc import Callable
from typing import NamedTuple

import pytest
from support.dated_shop import DatedShop, hour

from distinv import InvalidRequest, calls
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol.declarations import OPERATION_SINCE

FIVE = {"MUG": 5}
TWENTY = {"MUG": 20}
MORNING = {"occurred_at": hour(8)}


def on_truck(shop):
    """Dispatch goods from the main location, and return the reference of their shipment."""
    shop.dispatch(FIVE, "main", "back", reference="truck")
    return "truck"


def sold(shop):
    shop.ship(FIVE, reference="1001")
    return "1001"


def on_order(shop):
    shop.expect(FIVE, reference="PO-1")
    return "PO-1"


MOVEMENTS = {
    c.Receive: lambda shop: calls.receive(FIVE, **MORNING),
    c.Ship: lambda shop: calls.ship(FIVE, **MORNING),
    c.ShipFrom: lambda shop: calls.ship(FIVE, locations=["main"], **MORNING),
    c.Adjust: lambda shop: calls.adjust(FIVE, **MORNING),
    c.Transfer: lambda shop: calls.transfer(FIVE, "main", "back", **MORNING),
    c.Dispatch: lambda shop: calls.dispatch(FIVE, "main", "back", reference="truck", **MORNING),
    c.ReceiveAgainst: lambda shop: calls.receive(FIVE, against=on_order(shop), **MORNING),
    c.CloseAsLost: lambda shop: calls.close_incoming(on_truck(shop), goods="lost", **MORNING),
    c.CloseAsReturned: lambda shop: calls.close_incoming(
        on_truck(shop), goods="returned", **MORNING
    ),
    c.Fulfill: lambda shop: calls.fulfill(shop.reserve(FIVE, commit=True), **MORNING),
    c.FulfillLines: lambda shop: calls.fulfill(shop.reserve(FIVE, commit=True), FIVE, **MORNING),
    c.Reverse: lambda shop: calls.reverse(shop.ship(FIVE), reason="returned", **MORNING),
    c.ReverseLines: lambda shop: calls.reverse(shop.ship(FIVE), FIVE, **MORNING),
    c.TakeBack: lambda shop: calls.take_back(sold(shop), **MORNING),
}
"""For each operation, a function that prepares the shop and returns a movement of the morning."""


class Sheet(NamedTuple):
    """One way to enter that 20 were counted in the morning."""

    operation: type
    enter: Callable[[DatedShop], object]
    uses_time: bool


def by_stocktake(opening=None, recording=None, applying=None, *, is_reviewed=False, sides=None):
    def enter(shop):
        count = shop.open_count(**opening or {})
        shop.record_count(count, TWENTY, **recording or {})
        version = shop.get_count(count).version if is_reviewed else None
        shop.apply_count(count, if_version=version, sides=sides, **applying or {})

    return enter


def by_setting(reason, **options):
    return lambda shop: shop.set_on_hand("MUG", 20, force=True, reason=reason, **MORNING, **options)


def by_execute(*steps, **options):
    return lambda shop: shop.execute(steps, **MORNING, **options)


WHOLE_STOCKTAKE = calls.open_count(), calls.record_count(1, TWENTY), calls.apply_count(1)
SETTING = calls.set_on_hand("MUG", 20, force=True)
SHEETS = [
    Sheet(c.OpenCount, by_stocktake(opening=MORNING), uses_time=False),
    Sheet(c.RecordCount, by_stocktake(recording=MORNING), uses_time=True),
    Sheet(c.RecordCount, by_execute(*WHOLE_STOCKTAKE), uses_time=True),
    Sheet(c.AddToCount, by_stocktake(recording=MORNING | {"add": True}), uses_time=True),
    Sheet(c.ApplyCount, by_stocktake(applying=MORNING), uses_time=False),
    Sheet(
        c.ApplyCountIfUnchanged, by_stocktake(applying=MORNING, is_reviewed=True), uses_time=False
    ),
    Sheet(
        c.ApplyCountWithSides,
        by_stocktake(recording=MORNING, sides={"MUG": "counted"}),
        uses_time=True,
    ),
    Sheet(c.SetOnHand, by_setting("count"), uses_time=True),
    Sheet(c.ApplyCount, by_execute(calls.open_count(), calls.apply_count(1)), uses_time=False),
    Sheet(c.SetOnHand, by_setting("stocktake"), uses_time=True),
    Sheet(c.SetOnHand, by_setting(None), uses_time=True),
    Sheet(c.SetOnHand, by_setting(None, late="apply"), uses_time=True),
    Sheet(c.SetOnHand, by_execute(SETTING), uses_time=True),
    Sheet(c.SetOnHand, by_execute(SETTING, late="apply"), uses_time=True),
]
DISCARDING = {c.RemoveFromCount, c.SubtractFromCount, c.DiscardCount}
"""These only throw counts away, which has the same effect at any time."""

every_sheet = pytest.mark.parametrize("sheet", SHEETS, ids=lambda sheet: sheet.operation.__name__)


@pytest.fixture
def shop():
    with DatedShop() as opened:
        yield opened


def test_every_operation_that_moves_or_counts_stock_has_a_story():
    assert set(MOVEMENTS) == {kind for kind in OPERATION_SINCE if kind.may_be_late}
    concerned = {kind for kind in OPERATION_SINCE if kind.reason or kind.right == "count"}
    assert concerned == {*MOVEMENTS, *[sheet.operation for sheet in SHEETS], *DISCARDING}


@pytest.mark.parametrize("operation", MOVEMENTS, ids=lambda kind: kind.__name__)
def test_movement_from_before_a_count_is_not_booked_twice(shop, operation):
    shop.put_location("back")
    movement = MOVEMENTS[operation](shop)
    assert type(movement.operations[0]) is operation
    shop.at(12).count_mugs(12)
    shop.at(20).execute([movement])
    assert shop.mugs == 12


@every_sheet
def test_time_of_a_count_is_used_or_refused(shop, sheet):
    shop.at(12).purchase({"MUG": 6})
    shop.receive({"MUG": 1})
    shop.adjust("MUG", 3, occurred_at=hour(7))
    if sheet.uses_time:
        sheet.enter(shop.at(20))
    else:
        with pytest.raises(InvalidRequest, match="to record_count"):
            sheet.enter(shop.at(20))
    assert shop.mugs == (15 if sheet.uses_time else 18)


@pytest.mark.parametrize(
    ("reason", "note", "expected"),
    [(None, None, None), ("Count", "top", "top"), ("stocktake", "top", "stocktake top")],
)
def test_set_on_hand_is_a_count_with_any_reason(shop, reason, note, expected):
    shop.at(12).set_on_hand("MUG", 17, force=True, reason=reason, note=note)
    entry = next(shop.iter_ledger(newest_first=True))
    assert (entry.reason, entry.note) == ("count", expected)
    shop.receive(FIVE, **MORNING)
    assert shop.mugs == 17
