"""Messages about trouble and stock, for `distinv serve --notify`. Start with `notifier.py`."""
