"""The state machine, which applies log entries and produces outcomes."""
