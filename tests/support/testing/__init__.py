"""Shared code for the tests of `distinv.testing`."""
