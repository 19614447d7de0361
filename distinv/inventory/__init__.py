"""The replicated state machine and the wire format of its commands and queries."""
