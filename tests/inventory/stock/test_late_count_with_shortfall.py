"""A count that is entered late finds the stock of its time, also behind a shortfall."""

from support.dated_shop import DatedShop, hour

from distinv import calls


def test_late_count_precedes_a_command_whose_sales_caused_a_shortfall():
    with DatedShop() as shop:
        shop.put_item("BOWL")
        shop.at(2)
        shop.execute([calls.ship({"BOWL": units}, happened=True) for units in (1, 2)])
        shop.at(3)
        shop.set_on_hand("BOWL", 10, force=True, occurred_at=hour(1))
        level = shop.level("BOWL")
        assert (level.on_hand, level.shortfall) == (7, 0)
