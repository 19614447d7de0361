"""Shared code for the tests of the consensus core."""
