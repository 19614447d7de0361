"""Whatever has happened can be reported, with the same meaning through every interface.

The same week goes through each interface. Its delivery notes are up to two days late, so goods are
sold out, moved, written off and counted before the books have them. Nothing is entered twice.
Web orders are set aside when entered, and reduced, cancelled and reopened before and after a count.

Partitioned clients have no row, because a reported movement cannot span partitions.
"""

from contextlib import ExitStack

import pytest
from attrs import evolve
from support.sweeps import sweep
from week import interfaces
from week.orders import draw_orders
from week.shelf import DAYS, draw_week, expected_report, stock_after
from week.shop import Shop

TABLE = """
                delivery  sale  take_back  void  move  write_off  count  order
Store           x         x     x          x     x     x          x      (5)
BlockingClient  x         x     x          x     x     x          x      (5)
AsyncClient     x         x     x          x     x     x          x      (5)
CommandLine     x         x     x          x     x     x          x      (5)
Http            x         x     x          x     x     x          x      (5)
Files           x         x     x          x     (1)   x          x      x
FilesByCommand  x         x     x          x     (1)   x          x      x
FilesByHttp     x         x     x          x     (1)   x          x      x
PageUploads     x         x     x          x     (1)   x          x      x
PageForms       x         x     x          x     x     x          x      (5)
Till            (2)       x     x          x     (2)   (2)        (2)    (5)
Checkout        (3)       x     (4)        (4)   (3)   (3)        (3)    (5)
"""
REASONS = {
    "(1)": "A row has one location, so no kind of import moves goods between two.",
    "(2)": "A till records only the receipts of customers, at one location.",
    "(3)": "A checkout knows only the orders of customers.",
    "(4)": "No answer lowers an order's shipped units, because it could be a stale one.",
    "(5)": "Only an import compares an order with its earlier versions.",
}
"""Why an interface lacks a movement. The office then enters it with its client."""

MOVEMENTS, *ROWS = (line.split() for line in TABLE.strip().splitlines())
CELLS = {name: dict(zip(MOVEMENTS, cells, strict=True)) for name, *cells in ROWS}
SEED = 26

pytestmark = pytest.mark.usefixtures("paid_at_till")


def whole_week():
    return sorted(draw_week(SEED) + draw_orders(SEED), key=lambda event: event.entered_at)


@pytest.fixture
def shop(name, tmp_path):
    with ExitStack() as stack:
        yield Shop(stack, tmp_path, has_server=name != "Store")


@pytest.mark.parametrize("name", sweep(tuple(CELLS), default=1))
def test_week_gives_the_same_stock_and_reports_through_every_interface(name, shop):
    interface = getattr(interfaces, name)(shop)
    office = interfaces.BlockingClient(shop)
    files = interfaces.Files(shop)
    entered = []

    for event in whole_week():
        shop.skip_to(event.entered_at)
        if CELLS[name][event.kind] == "x":
            getattr(interface, event.kind)(event)
        elif event.kind == "order":
            files.order(event)
        elif event.sale:
            getattr(office, event.kind)(evolve(event, sale=interface.reference(event.sale)))
        else:
            getattr(office, event.kind)(event)
        entered.append(event)
        assert shop.stock() == stock_after(entered), event

    shop.skip_to(DAYS[-1])
    for day in DAYS:
        for dated_by in "booking", "event":
            assert shop.report(day, dated_by) == expected_report(entered, day, dated_by)


def test_each_empty_cell_has_a_reason():
    for name, cells in CELLS.items():
        for movement, cell in cells.items():
            is_offered = hasattr(getattr(interfaces, name), movement)
            assert cell in (["x"] if is_offered else REASONS)


def test_week_has_movements_that_the_books_lack_and_that_a_count_includes():
    week = whole_week()
    short = set()
    counted = set()
    sold_out = set()
    for number, event in enumerate(week):
        before = stock_after(week[:number])
        after = stock_after(week[: number + 1])
        shelf = stock_after([other for other in week if other.happened_at <= event.happened_at])
        for level, _, change in event.changes():
            if after[level] == before[level]:
                counted.add(event.kind)
            elif change < 0 and after[level] < 0:
                short.add(event.kind)
            if shelf[level] == 0:
                sold_out.add(event.kind)
    assert short == {"sale", "move", "write_off"}
    assert counted == set(MOVEMENTS) - {"count"}
    assert "sale" in sold_out
