"""Commands and queries from clients."""
