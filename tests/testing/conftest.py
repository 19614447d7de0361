"""Configuration for the tests of `distinv.testing`."""

from __future__ import annotations

import pytest


def pytest_itemcollected(item: pytest.Function) -> None:
    """Mark the conformance suites' simulations as slow, except for one run of each suite."""
    simulates = item.originalname == "test_clusters_under_faults_are_safe_and_live"
    if simulates and (
        item.callspec.params["seed"] or item.parent.name not in ("TestRing", "TestGroup")
    ):
        item.add_marker(pytest.mark.slow)
