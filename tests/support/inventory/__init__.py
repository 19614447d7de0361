"""Shared code for the tests of the inventory."""
