"""Fixtures for the importer's tests."""

from support.inventory.store_fixtures import shop, store  # noqa: F401
