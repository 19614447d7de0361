"""The files of a server's data directory."""
