"""The inventory state, in memory and in SQLite tables."""
