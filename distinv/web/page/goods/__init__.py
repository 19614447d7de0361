"""Goods that come and go: the views Scan and Orders, deliveries, and Undo.

`scanning.py` collects a `draft.py`. Every form that moves goods, in any package, reads its
`header.py` and is sent by `reporting.py`. `booking.py` then reads the result from the ledger.
"""
