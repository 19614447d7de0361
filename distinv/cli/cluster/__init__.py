"""Commands that inspect and administer a running cluster."""
