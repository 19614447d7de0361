"""The ledger, its indexes and the queries that read it."""
