"""Shared code for the tests of the server engine."""
