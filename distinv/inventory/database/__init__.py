"""The SQLite file, with its schema, snapshots and consistency checks."""
