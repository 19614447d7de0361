"""`distinv undo`: take back a selection of past commands while the shop stays open.

`run.py` reads the commands of a `selection.py`, and takes them back with ordinary operations.
`stock.py` plans the corrections of the stock, `catalog.py` the earlier values of items, locations
and reorder points, and `orders.py` handles reservations and stocktakes.

A *mistake* is a selected command, unless it has an *owner*: a till, a checkout or an import of
orders, which must take it back itself. A *listing* is a dry run, which sends no command. A level is
*overwritten* by a `set_on_hand` that is not a physical count, such as a line of a stock list.

Invariants:

1. Every effect of a selected command is either taken back, or named in a `Leftover`.
2. The plans follow from the history alone, which includes the commands of earlier runs. A run can
   therefore be interrupted or repeated, and takes nothing back twice.
"""
