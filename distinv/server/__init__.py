"""A complete server without I/O: consensus, client handling, the store and the links."""
