"""A till whose machine starts with a wrong date, sleeps, or reboots."""

import pytest
from support.till_shop import DAY, HOUR, Desk, Remote

from distinv.config import SECOND
from distinv.sync import Till
from distinv.till import clock


class Machine(Desk):
    """A till that uses the system's clocks."""

    def __init__(self, shop, monkeypatch):
        self.booted_us = shop.now_us
        self.slept_us = 0
        monkeypatch.setattr(clock, "calendar_us", lambda: shop.now_us + self.ahead * SECOND)
        monkeypatch.setattr(clock, "monotonic_us", self.awake_us)
        monkeypatch.setattr(clock, "slept_us", lambda: self.slept_us)
        monkeypatch.setattr(clock, "_boot_id", lambda: str(self.booted_us))
        super().__init__(shop, "till-1")
        shop.desks.append(self)

    def awake_us(self):
        return self.shop.now_us - self.booted_us - self.slept_us

    def start(self):
        self.till = Till(Remote(self.connection), self.name, journal=self.path, background=False)

    def reboot(self, ahead):
        self.shop.wait(60)
        self.booted_us = self.shop.now_us
        self.ahead = ahead
        self.restart()


@pytest.fixture
def till(shop, monkeypatch):
    """A till that last booked 13 hours ago. An hour later, 10 mugs were counted."""
    shop.stock(MUG=11, VASE=10)
    till = Machine(shop, monkeypatch)
    till.sell(0, {"MUG": 1})
    assert till.sync()
    shop.wait(HOUR)
    shop.count("MUG", 10)
    shop.wait(12 * HOUR)
    return till


@pytest.mark.slow
@pytest.mark.parametrize("ahead", [-700 * DAY, -14 * HOUR, -11 * HOUR, HOUR, DAY])
@pytest.mark.parametrize("restarts", [False, True])
def test_receipt_is_dated_by_the_elapsed_time_including_sleep(shop, till, ahead, restarts):
    till.reboot(ahead)
    sold_at = shop.now
    sale = till.sell(1, {"MUG": 3})
    shop.wait(2 * HOUR)
    till.slept_us = HOUR * SECOND
    till.ahead = 0
    if restarts:
        till.restart()
    assert till.sync()
    assert [entry.occurred_at for entry in shop.store.ledger(reference=sale)] == [sold_at]


@pytest.mark.parametrize("later_ahead", [0, -700 * DAY - 60])
@pytest.mark.parametrize(("decision", "left"), [("book_anyway", 7), ("dismiss", 10)])
def test_person_decides_if_a_reboot_hides_whether_a_count_came_first(
    shop, till, later_ahead, decision, left
):
    till.reboot(-700 * DAY)
    till.sell(1, {"MUG": 3, "VASE": 1})
    till.reboot(later_ahead)
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 3})}
    getattr(till, decision)(1)
    assert till.sync()
    assert (shop.net(), shop.net("VASE")) == (left, 9)


def test_till_remembers_after_a_reboot_that_its_clock_was_set(shop, till):
    till.reboot(-13 * HOUR)
    till.connection.is_up = False
    till.sell(1, {"MUG": 3})
    till.ahead = 0
    till.sync()
    till.reboot(0)
    till.connection.is_up = True
    till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 3})}


def test_clock_that_is_set_after_a_reboot_puts_the_earlier_boot_in_doubt(shop, till):
    till.reboot(-13 * HOUR)
    till.connection.is_up = False
    till.sell(1, {"MUG": 3})
    till.reboot(-13 * HOUR)
    till.sync()
    till.ahead = 0
    till.connection.is_up = True
    till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 3})}


def test_right_clock_needs_no_person_after_a_reboot(shop, till):
    till.reboot(0)
    till.sell(1, {"MUG": 3})
    till.reboot(0)
    assert till.sync()
    assert shop.net() == 7


def test_estimated_time_is_logged(shop, till, caplog):
    till.reboot(-700 * DAY)
    till.sell(1, {"VASE": 1})
    till.reboot(0)
    assert till.sync()
    assert caplog.text.count("is an estimate") == 1


@pytest.mark.parametrize(("before", "after"), [(0, 0), (0, -3 * HOUR), (DAY, DAY)])
def test_sale_before_a_pause_is_not_subtracted_from_a_count(shop, till, monkeypatch, before, after):
    till.reboot(before)
    till.sell(1, {"MUG": 3, "VASE": 1})
    shop.wait(HOUR)
    shop.count("MUG", 7)
    shop.wait(2 * HOUR)
    monkeypatch.setattr(clock, "monotonic_us", lambda: till.awake_us() - 3 * HOUR * SECOND)
    till.ahead = after
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 3})}
    assert (shop.net(), shop.net("VASE")) == (7, 9)


def test_slow_clock_that_could_have_been_a_pause_needs_a_person_after_a_count(shop, till):
    till.reboot(-13 * HOUR)
    till.sell(1, {"MUG": 3})
    till.ahead = 0
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 3})}
