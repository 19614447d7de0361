"""Undo an import, as far as the stock allows.

`undo` directs the steps. The other modules plan the operations for the levels, the catalog, the
created items and locations, and the backorders.
"""
