"""The faults that a run injects into its cluster."""
