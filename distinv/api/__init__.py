"""The methods that all clients share, their arguments and results, and `InventoryStore`."""
