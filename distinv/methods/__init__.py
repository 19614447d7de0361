"""The public methods that all clients and the store share, which combine `api` and `files`."""
