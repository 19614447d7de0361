"""`distinv undo`: take back a selection of past commands while the shop stays open.

`run.py` reads the commands of a `selection.py`, and takes them back with ordinary operations.
`stock.py` plans the corrections of the stock, `catalog.py` the earlier values of items, locations
and reorder points, and `orders.py` handles reservations and stocktakes.

Invariants:

1. Every effect of a selected command is either taken back, or named in a `Leftover`.
2. The plans follow from the history alone, which includes the commands of earlier runs. A run can
   therefore be interrupted or repeated, and takes nothing back twice.
"""
