"""Look up what the inventory has already booked or reserved under each order number.

`ledger.py` loads the entries, and `balance.py` adds them up into the units that are sold, open and
back. Read `reversals.py` last, which follows a sale through reversals of its reversals.
"""
