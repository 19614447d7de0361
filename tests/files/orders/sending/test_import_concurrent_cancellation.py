"""Two imports at once: Monday's file has order 1 as open, and Tuesday's as cancelled.

Invariant: a command about an order, including the record of its cancellation, is applied only to
the state of that order from which it was planned. Every schedule therefore ends as if the imports
had run in turn.
"""

from functools import partialmethod

import pytest
from support.files.reports import report_of
from support.files.waiting_shop import PLAIN, WaitingShop

from distinv.files.booking.orders.booking import OrderBooking

WAITING = "1,MUG,3,processing"
CANCELLED = "1,MUG,3,cancelled"


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


@pytest.fixture
def overtake(shop, monkeypatch):
    """A function that imports a line, and another between the preview and the first command."""
    send = OrderBooking.send

    async def send_later(booking, other_line, *arguments, **options):
        monkeypatch.setattr(OrderBooking, "send", send)
        shop.load(PLAIN, other_line)
        await send(booking, *arguments, **options)

    def overtake(line, *, by):
        monkeypatch.setattr(OrderBooking, "send", partialmethod(send_later, by))
        return report_of(shop.import_file, shop.write(PLAIN, line), kind="orders")

    return overtake


@pytest.mark.parametrize("cancelled", [CANCELLED, "1,MUG,0,cancelled"])
@pytest.mark.parametrize("older", [WAITING, "1,MUG,3,sold"])
def test_cancellation_takes_back_an_order_that_was_booked_meanwhile(
    shop, overtake, older, cancelled
):
    report = overtake(cancelled, by=older)
    assert (report.errors, report.applied, report.replayed, report.without_effect) == ((), 1, 0, 0)
    assert shop.stock() == (20, 0)
    assert [question.kind for question in shop.questions(PLAIN, older)] == ["changed_order"]


@pytest.mark.parametrize("older", [WAITING, "1,MUG,3,sold"])
def test_older_file_asks_about_an_order_that_was_cancelled_meanwhile(shop, overtake, older):
    report = overtake(older, by=CANCELLED)
    assert [question.kind for question in report.questions] == ["changed_order"]
    assert shop.stock() == (20, 0)


def test_cancellation_is_recorded_for_a_sale_that_became_a_waiting_order_meanwhile(shop, overtake):
    shop.load(PLAIN, "1,MUG,3,sold")
    report = overtake(CANCELLED, by=WAITING)
    assert (report.errors, report.applied, shop.stock()) == ((), 1, (20, 0))
    assert [question.kind for question in shop.questions(PLAIN, WAITING)] == ["changed_order"]


def test_cancellation_asks_about_an_order_that_was_shipped_meanwhile(shop, overtake):
    report = overtake(CANCELLED, by="1,MUG,3,shipped")
    assert [question.kind for question in report.questions] == ["came_back"]
    shop.load(PLAIN, CANCELLED, answers=["as returned"])
    assert shop.stock() == (20, 0)


def test_cancellation_that_two_files_have_is_recorded_once(shop, overtake):
    seq = shop.seq
    report = overtake(CANCELLED, by="1,MUG,3,Cancelled")
    assert (report.errors, report.without_effect, shop.seq) == ((), 1, seq + 1)


def test_recorded_cancellation_can_be_undone_repeated_and_reinstated(shop):
    shop.undo_import(shop.load(PLAIN, CANCELLED).import_id)
    shop.load(PLAIN, CANCELLED)
    shop.load(PLAIN, WAITING, answers=["match this file"])
    assert shop.stock() == (20, 3)
