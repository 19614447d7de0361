"""Shared code for the tests of complete servers."""
