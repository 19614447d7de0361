"""Shared code for the tests of the HTTP API and the live page."""
