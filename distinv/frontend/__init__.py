"""The public methods of all clients, which combine `api` and `files`, and `InventoryStore`."""
