"""Fixtures and helpers that tests in any folder can use. See "Writing tests" in the manual."""
