"""Configuration for the tests of `distinv.testing`."""

import pytest

COSTLY = {
    "test_clusters_under_faults_are_safe_and_live",
    "test_a_flipped_bit_is_never_served",
    "test_files_that_end_early_give_whole_commits_or_an_error",
}


def pytest_itemcollected(item: pytest.Function) -> None:
    """Mark the costly tests that the conformance suites supply as slow."""
    if item.originalname in COSTLY:
        item.add_marker(pytest.mark.slow)
