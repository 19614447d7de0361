"""The replicated state machine, and its commands and queries as bytes."""
