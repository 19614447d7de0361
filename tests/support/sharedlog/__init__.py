"""Shared code for the tests of shared logs."""
