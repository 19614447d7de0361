"""Read what a file says about its orders. Nothing here knows what is booked.

`first_pass.py` groups the lines by order number. `statuses.py` and `line_roles.py` decide whether
a line is sold, cancelled or returned, and `shipping_statuses.py` whether its goods have left.
`order.py` has the result, a `FileOrder`. The other modules handle dates and unusual exports.
"""
