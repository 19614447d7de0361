"""Turn the plans of orders into commands, send them, and count the outcomes for the report.

`importing.py` has the state of the import, and accepts or rejects each plan. `commands.py` builds
the commands, and `sender.py` sends them in the groups of `order_groups.py`. `waiting_orders.py` and
`ordered_before_list.py` ask their own questions, and send commands that belong to no order's plan.
"""
