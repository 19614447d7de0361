"""The boundaries of an archive file, its durability, and reading it in pages."""

import shutil

import pytest
from attrs import evolve
from support.runtime.stopped_server_kit import START_US, Syncs

from distinv import InventoryStore, Rejected
from distinv.config import KEYS_KEPT_LEAST_US
from distinv.runtime.maintenance import ledger_archive
from distinv.runtime.maintenance.ledger_archive import archive_store, read_ledger


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A store with an item, and receipts at the seqs 2 to 6."""
    path = tmp_path_factory.mktemp("archive") / "store"
    with InventoryStore(path, clock=lambda: START_US) as store:
        store.put_item("MUG")
        for _ in range(5):
            store.receive({"MUG": 1})
    return path


@pytest.fixture
def store(original, tmp_path):
    return shutil.copy(original, tmp_path / "store")


def test_history_can_be_archived_as_soon_as_it_is_seven_days_old(store, tmp_path, monkeypatch):
    due_ns = (START_US + KEYS_KEPT_LEAST_US) * 1_000
    monkeypatch.setattr(ledger_archive, "time_ns", lambda: due_ns - 1_000)
    with pytest.raises(Rejected, match="Nothing was removed"):
        archive_store(store, 7, tmp_path / "old")
    monkeypatch.setattr(ledger_archive, "time_ns", lambda: due_ns)
    assert archive_store(store, 7, tmp_path / "old").seq == 6


@pytest.mark.slow
def test_archive_of_an_earlier_attempt_is_synced_before_it_is_relied_on(
    store, tmp_path, monkeypatch
):
    archive_store(shutil.copy(store, tmp_path / "copy"), 4, tmp_path / "old")
    (tmp_path / "archives").mkdir()
    path = shutil.copy(tmp_path / "old", tmp_path / "archives" / "old")
    syncs = Syncs(monkeypatch)
    assert archive_store(store, 4, path).seq == 3
    assert syncs.has_content(path)
    assert syncs.has_name(path)
    assert [entry.seq for entry in read_ledger(path, 0, until=6)] == [2, 3]


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "last"), [(0, 6), (2, 3), (3, 4), (9, 6)])
def test_ledger_is_read_across_pages_up_to_the_limit(original, monkeypatch, limit, last):
    monkeypatch.setattr(ledger_archive, "LIMITS", evolve(ledger_archive.LIMITS, page_rows=2))
    assert [entry.seq for entry in read_ledger(original, limit)] == list(range(2, last + 1))
