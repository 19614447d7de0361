"""Mutation testing: see `tools/mutate.py`."""
