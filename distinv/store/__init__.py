"""`InventoryStore`, an inventory in one SQLite file, which needs no server."""
