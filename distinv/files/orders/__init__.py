"""The job that imports orders. Their exports overlap, so it books only what the ledger lacks."""
