"""Commands that back up, verify, archive and recover a store."""
