"""The views Stock and History: the list of items, an item's page and form, labels and locations.

The first screen, `overview.py`, also leads to shortfalls, the stock report and backups.
"""
