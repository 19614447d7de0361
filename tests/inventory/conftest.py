"""Fixtures for the inventory tests."""

from __future__ import annotations

from support.inventory.store_fixtures import shop, store  # noqa: F401
