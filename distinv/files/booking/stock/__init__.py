"""Compare the rows of a file with the inventory's items and levels.

`names` sorts the SKUs and locations into known, new and mistyped ones, and `units` converts the
quantities. `preview` then predicts the changes and the shortages. `item_details` checks the names,
barcodes and reorder points, and `listed_stock` the figures of a stock list.
"""
