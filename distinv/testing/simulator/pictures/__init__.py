"""Space-time diagrams of simulated runs, for `distinv simulate --diagram`."""
