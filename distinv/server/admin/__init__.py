"""Status and administration requests."""
