"""A damaged journal is rewritten only from what its remains and a trusted store prove."""

import shutil
from contextlib import closing

import pytest
from attrs import evolve
from support.runtime.stopped_server_kit import BALLOT, NODE, SHARED, THREE, Log, Syncs

from distinv import Limits, calls
from distinv.errors import CorruptLog
from distinv.runtime.data_dir.applied_file import applied_index
from distinv.runtime.journal_repair import can_repair_journal, plan_repair, repair_journal
from distinv.runtime.snapshots import STORE_FILE
from distinv.server.context import Settings
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.lost_journal import LostJournal
from distinv.storage.api import Recovered
from distinv.storage.index import NO_BOOTSTRAP
from distinv.storage.journal import Journal
from distinv.storage.remains import Remains

NONE = Affiliation()
SETTINGS = Settings("shop", "node", 3, "bully")


@pytest.fixture(scope="module")
def log():
    return Log(*map(calls.put_item, "ABC"), voters=THREE)


def remains_without_an_end(entries, **fields):
    by_index = {entry.index: entry for entry in entries}
    return Remains(NODE, "shop", BALLOT, end=None, entries=by_index, **fields)


def repair(data_dir):
    return repair_journal(Journal(data_dir), CorruptLog("Damage."), SETTINGS, Limits(), NONE)


def test_server_rejoins_only_the_cluster_that_its_remains_name(log):
    remains = remains_without_an_end(log.entries)
    assert plan_repair(remains, None, SETTINGS, "Damage.", NONE) == LostJournal(NODE, 99, "Damage.")
    with pytest.raises(CorruptLog, match="no other voter"):
        plan_repair(remains, None, evolve(SETTINGS, cluster_name="other"), "Damage.", NONE)
    with pytest.raises(CorruptLog, match="no other voter"):
        plan_repair(remains_without_an_end(log.entries[1:]), None, SETTINGS, "Damage.", NONE)


def test_empty_log_is_repaired_only_if_its_bootstrap_state_is_known():
    remains = Remains(NODE, "shop", BALLOT)
    repaired = Recovered(NODE, "shop", BALLOT, [], NO_BOOTSTRAP, torn=False)
    assert plan_repair(remains, None, SETTINGS, "Damage.", NONE) == repaired
    with pytest.raises(CorruptLog, match="no other voter"):
        plan_repair(evolve(remains, birth=None), None, SETTINGS, "Damage.", NONE)


def test_relay_continues_from_its_store_or_else_from_its_base():
    log = Log(*map(calls.put_item, "ABC"), voters=SHARED)
    remains = remains_without_an_end(log.entries[2:], base=log.base(2))
    for store_end, start in (log.base(4), 4), (None, 2):
        planned = plan_repair(remains, store_end, SETTINGS, "Damage.", NONE)
        assert (planned.base, planned.entries) == (log.base(start), log.entries[start:])


def test_store_is_durable_before_it_replaces_damaged_entries(log, tmp_path, monkeypatch):
    log.directory(tmp_path, stored=4, applied=5)
    log.damage(tmp_path, 3)
    syncs = Syncs(monkeypatch)
    assert repair(tmp_path) is None
    assert syncs.has_content(tmp_path / STORE_FILE)
    assert syncs.has_name(tmp_path / STORE_FILE)
    assert applied_index(tmp_path) == 5
    with closing(Journal(tmp_path)) as journal:
        found = journal.recover()
        assert (found.node, found.base, list(found.entries)) == (NODE, log.base(4), log.entries[4:])


def test_outvoted_store_does_not_replace_damaged_entries(log, tmp_path):
    log.directory(tmp_path, stored=4)
    log.damage(tmp_path, 3)
    assert can_repair_journal(tmp_path, Limits())
    (tmp_path / "outvoted").touch()
    assert not can_repair_journal(tmp_path, Limits())
    assert repair(tmp_path) == LostJournal(NODE, 99, "Damage.")


def test_journal_that_still_cannot_be_read_cannot_be_repaired(log, tmp_path):
    log.directory(tmp_path)
    shutil.rmtree(tmp_path / "journal")
    (tmp_path / "journal").touch()
    assert not can_repair_journal(tmp_path, Limits())
