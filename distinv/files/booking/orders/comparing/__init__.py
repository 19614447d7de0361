"""Compare each order with the books, and plan what is missing, or ask the user. Nothing is sent.

`order_builder.py` puts an order together from its lines. That needs the books for refunds, for
unlisted items, and to tell which goods still wait (`shipping.py`). `planner.py` then makes the
order's `OrderPlan`, with `changes.py` for a booked order and `reserving.py` for a waiting one. The
other modules each handle one special case, such as a lost parcel or a count after the sale.
"""
