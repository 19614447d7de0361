"""The parts of `test_every_interface.py` and `test_web_shop_week.py`.

shelf.py       a random week, and the stock and reports that it must produce
orders.py      its web orders, which wait for picking
shop.py        a server with its page, and a clock that skips ahead
interfaces.py  how each interface books each movement
web_shop.py    the week of a larger web shop, with removed lines and a count of four hours
"""
