"""The commands and queries that all clients share, with their arguments and results.

To follow an order, start with `ship` in `builders/stock.py`, which builds a `Call`. `sending.py`
sends the call through the interface in `backend.py`, and `values.py` turns the outcome into a
receipt or an exception. Queries start in `query_builders/`.
"""
