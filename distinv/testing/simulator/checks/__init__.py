"""The safety checks, which compare a run with the reference model."""
