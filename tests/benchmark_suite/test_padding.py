"""A server must not take the synthetic history of the sizing benchmark for damage."""

from contextlib import closing
from pathlib import Path

import pytest

from benchmarks.harness.history import History
from benchmarks.harness.stores import padded_store_of
from distinv.inventory.database.schema import open_reader
from distinv.inventory.database.scrub import Scrub, check_on_opening

pytestmark = pytest.mark.slow


def test_padded_store_has_checksums_and_passes_the_scrub(tmp_path: Path) -> None:
    path = padded_store_of(History(10_000, tmp_path), real=100)
    with closing(open_reader(str(path))) as store:
        check_on_opening(store)
        scrub = Scrub(store)
        while not scrub.step():
            pass
        assert store.state.seq > 10_000
        assert store.summaries
        assert (store.is_converting, store.damage) == (False, "")
