"""The view Stocktakes, and the questions that a count raises. Start with `stocktakes.py`."""
