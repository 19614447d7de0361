"""Orders with a choice of locations, at the limits of their size and of the protocol."""

import pytest
from support.inventory.till_log import TillLog

from distinv import calls
from distinv.config import SECOND
from distinv.model import datetime_of

HOUR_US = 3_600 * SECOND


def with_locations(names, protocol=3):
    """Return a log in which each of these locations has one unit of A."""
    log = TillLog(protocol=protocol)
    log.stock(A=0)
    received = [calls.receive({"A": 1}, location=name) for name in names]
    log.run(calls.execute([*map(calls.put_location, names), *received]))
    return log


def test_order_may_be_split_into_as_many_lines_as_a_command_may_have():
    log = with_locations("abc")
    log.configure(3, lines_per_command=2)
    error = log.rejection(calls.ship({"A": 3}, locations=list("abc"), split=True))
    assert str(error) == "A command has at most 2 lines, not 3."
    assert len(log.run(calls.ship({"A": 2}, locations=list("abc"), split=True)).levels) == 2


def test_choice_costs_a_line_for_every_four_levels_that_it_considers():
    names = "abcdefghijkl"
    log = with_locations(names)
    log.configure(3, lines_per_command=3)  # An operation may start after a cost of 12.
    cart = log.run(calls.reserve({"A": 3}, locations=list("abc"), split=True))

    def command(candidates):  # Without the choice, the release costs 7 and the reservation 3.
        again = calls.reserve({"A": 1}, locations=list(candidates))
        return calls.execute([calls.release(cart), again, calls.put_item("B")])

    assert log.rejection(command(names)).reason == "too_much_work"
    log.run(command(names[:11]))


def test_shortage_of_an_unsplit_order_names_the_location_that_lacks_least():
    log = with_locations("ab")
    log.run(calls.receive({"A": 1}, location="b"))
    (shortage,) = log.rejection(calls.ship({"A": 3}, locations=["a", "b"], split=False)).shortages
    assert (shortage.location, shortage.available) == ("b", 2)


def test_shortage_names_at_most_eight_locations():
    log = with_locations("abcdefghi")
    eight = "a, b, c, d, e, f, g, h"
    for names, label in [("abcdefgh", eight), ("abcdefghi", f"{eight}, ...")]:
        error = log.rejection(calls.ship({"A": 99}, locations=list(names), split=True))
        assert error.shortages[0].location == label


@pytest.mark.parametrize("protocol", [3, 4])
def test_late_sale_must_have_a_certain_location_from_protocol_4_on(protocol):
    log = with_locations("ab", protocol)
    sale = calls.ship({"A": 1}, locations=["a", "b"], occurred_at=datetime_of(log.now_us + HOUR_US))
    log.now_us += 2 * HOUR_US
    log.run(calls.set_on_hand("A", 0, location="a", force=True, reason="count"))
    if protocol == 3:
        assert log.run(sale).already_counted[0].location == "a"
    else:
        assert log.rejection(sale).reason == "location_uncertain"
