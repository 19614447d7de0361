"""Shared code for the tests of the command line."""
