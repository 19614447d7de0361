"""Export the levels, the items and the stock report.

`kinds` chooses between `exporting` and `report`. `web_shops/` updates a web shop's own stock file.
"""
