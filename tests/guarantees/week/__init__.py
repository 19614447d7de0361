"""The parts of `test_every_interface.py`.

shelf.py       a random week, and the stock and reports that it must produce
orders.py      its web orders, which wait for picking
shop.py        a server with its page, and a clock that skips ahead
interfaces.py  how each interface books each movement
"""
