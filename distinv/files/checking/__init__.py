"""Stage 4: check the rows against the inventory."""
