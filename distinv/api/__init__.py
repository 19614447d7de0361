"""The commands and queries that all clients share, with their arguments and results."""
