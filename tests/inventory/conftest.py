"""Fixtures for the inventory tests."""

from support.inventory.store_fixtures import shop, store  # noqa: F401
