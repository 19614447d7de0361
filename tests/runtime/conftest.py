"""Fixtures for tests of complete clusters."""

from pathlib import Path

import pytest

from distinv.storage.journal import Journal


@pytest.fixture(params=["fanout", "group"])
def multicast(request: pytest.FixtureRequest) -> str:
    """Each multicast strategy, since a cluster must behave the same with both."""
    return str(request.param)


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use small journal segments, because each is zero-filled and many tests copy them."""

    def small_journal(data_dir: Path, segment_bytes: int) -> Journal:
        return Journal(data_dir, segment_bytes=min(segment_bytes, 1 << 18))

    monkeypatch.setattr("distinv.storage.journal.Journal", small_journal)
