"""For the tests of the test kit."""

from __future__ import annotations

import pytest


def pytest_itemcollected(item: pytest.Function) -> None:
    """Leave all but the first seed of the conformance suites' simulated clusters to the sweeps."""
    simulates = item.originalname == "test_clusters_under_faults_are_safe_and_live"
    if simulates and item.callspec.params["seed"] != 0:
        item.add_marker(pytest.mark.sweep)
