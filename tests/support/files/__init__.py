"""Shared code for the tests of the importer."""
