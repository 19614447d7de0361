"""Export of levels, items and the stock report."""
