"""A damaged journal yields exactly what was written, or admits that something may be lost."""

import errno
import os
import shutil
from random import Random

import pytest
from storage_kit import KeepingFiles, QuickFiles, overwrite, read_back, reopened, segment_names
from support.sweeps import sweep

from distinv.entry import ORIGIN, Ballot
from distinv.errors import CorruptLog
from distinv.runtime.journal_repair import plan_repair
from distinv.server.context import Settings
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.lost_journal import LostJournal
from distinv.storage.api import PromiseRecord, Recovered, TruncateRecord
from distinv.storage.files import Unreadable
from distinv.storage.format import SECTOR_BYTES, encode_write
from distinv.storage.remains import read_remains, rewrite
from distinv.storage.sectors import restore_sector
from distinv.testing.conformance.storage_fixtures import (
    IDENTITY,
    base_at,
    contents_of,
    end_of,
    log_of,
    records_of,
)

SETTINGS = Settings(IDENTITY.cluster_name, "north", 0, "bully")


def write_history(path, random, steps=25):
    """Write promises, entries, truncations and compactions. Return the end of the store."""
    storage, _ = reopened(path)
    ballot = Ballot(1, 7)
    log = log_of(b"first", ballot=ballot)
    committed, base = 1, 0
    storage.commit([IDENTITY, PromiseRecord(ballot), *records_of(log)])
    for _ in range(steps):
        step = random.choice(["append"] * 4 + ["promise", "truncate", "compact"])
        records = []
        if step in ("promise", "truncate"):
            ballot = Ballot(ballot.term + 1, 7)
            records.append(PromiseRecord(ballot))
        if step == "truncate":
            del log[random.randint(committed, len(log)) :]
            records.append(TruncateRecord(len(log)))
        if step in ("append", "truncate"):
            added = log_of(
                random.randbytes(random.randrange(900)), after=end_of(log), ballot=ballot
            )
            log += added
            records += records_of(added)
            committed = random.randint(committed, len(log))
        if step == "compact" and committed > base + 4:
            base += 2
            records.append(base_at(log[base - 1].position))
        storage.commit(records)
    storage.close()
    return base_at(log[committed - 1].position)


def segments(path):
    return sorted((path / "journal").glob("*.segment"))


def flip(segment, bit):
    overwrite(segment, bit // 8, bytes([segment.read_bytes()[bit // 8] ^ 1 << bit % 8]))


def planned(path, store_end, files=None):
    remains = read_remains(files or QuickFiles(), path / "journal")
    return plan_repair(remains, store_end, SETTINGS, "damage", Affiliation())


def assert_same_log(found, truth):
    assert (found.node, found.promised) == (truth.node, truth.promised)
    start = ORIGIN if found.base is None else found.base.position
    kept = [entry for entry in truth.entries if entry.index > start.index]
    known_from = 0 if truth.base is None else truth.base.position.index
    assert [entry for entry in found.entries if entry.index > known_from] == kept


@pytest.mark.slow
def test_every_single_bit_of_a_sector_is_corrected():
    sector, _ = encode_write(7, 6, bytes(16), b"records")
    for bit in range(8 * SECTOR_BYTES):
        assert restore_sector((int.from_bytes(sector) ^ 1 << bit).to_bytes(SECTOR_BYTES)) == sector
        assert restore_sector((1 << bit).to_bytes(SECTOR_BYTES)) is None


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(30), default=3))
def test_flipped_bit_costs_nothing_even_without_a_store(tmp_path, seed):
    random = Random(seed)
    write_history(tmp_path, random)
    truth, _ = read_back(tmp_path)
    for _ in range(50):
        segment = random.choice(segments(tmp_path))
        bit = random.randrange(8 * segment.stat().st_size)
        flip(segment, bit)
        assert contents_of(planned(tmp_path, None)) == truth, (segment.name, bit)
        flip(segment, bit)


def destroy_something(path, random):
    segment = random.choice(segments(path))
    size_bytes = segment.stat().st_size
    offset = random.randrange(size_bytes // SECTOR_BYTES) * SECTOR_BYTES
    length = min(random.randint(1, 3) * SECTOR_BYTES, size_bytes - offset)
    # No journal can notice that its last writes have vanished without a trace.
    later = [each.read_bytes()[SECTOR_BYTES:] for each in segments(path) if each > segment]
    has_later_writes = any(each and restore_sector(each[:SECTOR_BYTES]) for each in later)
    how = random.choice(["garbage", "cut", "zeros", "delete"][: 4 if has_later_writes else 2])
    if how == "garbage":
        overwrite(segment, offset, random.randbytes(length))
    elif how == "zeros":
        overwrite(segment, offset, bytes(length))
    elif how == "cut":
        os.truncate(segment, max(offset, SECTOR_BYTES))
    else:
        segment.unlink()


@pytest.mark.parametrize("seed", sweep(range(40), default=4))
def test_server_keeps_its_id_only_with_its_true_promise_and_log(tmp_path, seed):
    random, intact, kept = Random(seed), tmp_path / "intact", 0
    store_end = write_history(intact, random)
    truth, _ = read_back(intact)
    for trial in range(30):
        path = shutil.copytree(intact, tmp_path / str(trial))
        for _ in range(random.randint(1, 2)):
            destroy_something(path, random)
        outcome = planned(path, store_end)
        if isinstance(outcome, Recovered):
            kept += 1
            assert_same_log(outcome, truth)
            rewrite(QuickFiles(), path / "journal", outcome)
            assert read_back(path)[0] == contents_of(outcome)
    assert kept


@pytest.fixture
def five_writes(tmp_path):
    """The entries of a journal in which sector n holds write n, and sector 1 the identity."""
    storage, _ = reopened(tmp_path, 64 * SECTOR_BYTES)
    storage.commit([IDENTITY])
    entries = log_of(b"a", b"b", b"c", b"d")
    for entry in entries:
        storage.commit(records_of([entry]))
    storage.close()
    return entries


@pytest.mark.parametrize(
    ("sector", "in_store", "keeps_id"),
    [
        pytest.param(3, 2, True, id="an entry that the store has"),
        pytest.param(3, 1, False, id="an entry that the store lacks"),
        pytest.param(5, 4, False, id="the last write, which may have held a promise"),
        pytest.param(6, 4, False, id="the sector in which a later write would begin"),
        pytest.param(30, 1, True, id="unused space"),
        pytest.param(1, 4, False, id="the identity"),
    ],
)
@pytest.mark.parametrize("unreadable", [False, True])
def test_cost_of_a_destroyed_sector(
    tmp_path, monkeypatch, five_writes, sector, in_store, keeps_id, unreadable
):
    class BadSector(QuickFiles):
        def read(self, descriptor, size_bytes, offset):
            is_first = os.pread(descriptor, 512, 0) == segments(tmp_path)[0].read_bytes()[:512]
            if is_first and offset <= sector * SECTOR_BYTES < offset + size_bytes:
                raise Unreadable(errno.EIO, "Input/output error")
            return super().read(descriptor, size_bytes, offset)

    if unreadable:
        monkeypatch.setattr("distinv.storage.sectors._BLOCK_BYTES", SECTOR_BYTES)
    else:
        overwrite(segments(tmp_path)[0], sector * SECTOR_BYTES, b"x" * SECTOR_BYTES)
    store_end = base_at(five_writes[in_store - 1].position)
    outcome = planned(tmp_path, store_end, BadSector() if unreadable else None)
    assert isinstance(outcome, Recovered if keeps_id else LostJournal)


def test_zeros_that_end_within_the_last_write_are_not_unused_space(tmp_path, five_writes):
    overwrite(segments(tmp_path)[0], 4 * SECTOR_BYTES, bytes(SECTOR_BYTES + 24))
    assert isinstance(planned(tmp_path, base_at(five_writes[0].position)), LostJournal)


@pytest.mark.parametrize("seed", range(3))
def test_rewrite_can_be_interrupted_after_any_removal(tmp_path, seed):
    store_end = write_history(tmp_path, Random(seed))
    flip(segments(tmp_path)[0], 8 * SECTOR_BYTES)
    contents, files = planned(tmp_path, store_end), KeepingFiles()
    rewrite(files, tmp_path / "journal", contents)
    for removed in files.removed:
        assert contents_of(planned(tmp_path, store_end)) == contents_of(contents)
        removed.unlink()
    storage, recovered = reopened(tmp_path)
    assert contents_of(recovered) == contents_of(contents)
    storage.commit([PromiseRecord(Ballot(99, 7))])
    storage.close()
    assert read_back(tmp_path)[0].promised == Ballot(99, 7)


# --- the scrub ------------------------------------------------------------------------------------


def scrub_all(storage):
    return [found for found in (storage.scrub() for _ in range(20)) if found.problem]


def test_scrub_finds_nothing_in_an_intact_journal(tmp_path):
    write_history(tmp_path, Random(1))
    storage, recovered = reopened(tmp_path)
    for _ in range(2):
        assert scrub_all(storage) == []
        for term in range(20):
            storage.commit([PromiseRecord(Ballot(recovered.promised.term + term, 7))])
    storage.close()


@pytest.mark.parametrize("which", [0, -1])
def test_compaction_deletes_the_segment_in_which_the_scrub_found_damage(tmp_path, which):
    storage, _ = reopened(tmp_path)
    storage.commit([IDENTITY])
    entries = log_of(*[b"entry"] * 10)
    for entry in entries:
        storage.commit(records_of([entry]))
    damaged = segments(tmp_path)[:2][which]
    overwrite(damaged, SECTOR_BYTES, bytes(7 * SECTOR_BYTES))
    last_index = scrub_all(storage)[0].last_index
    storage.commit([base_at(entries[last_index - 1].position)])
    assert scrub_all(storage) == []
    storage.close()
    assert int(damaged.stem) not in segment_names(tmp_path)
    assert read_back(tmp_path)[0].entries == tuple(entries[last_index:])


def test_idle_journal_leaves_a_damaged_segment_at_its_next_health_check(tmp_path, five_writes):
    storage, _ = reopened(tmp_path)
    storage.commit([base_at(five_writes[-1].position)])
    overwrite(segments(tmp_path)[0], SECTOR_BYTES, bytes(SECTOR_BYTES))
    assert scrub_all(storage)
    storage.commit([])
    storage.close()
    assert read_back(tmp_path)[0].node == IDENTITY.node


def test_strict_recovery_still_rejects_what_could_be_repaired(tmp_path, five_writes):
    flip(segments(tmp_path)[0], 8 * SECTOR_BYTES)
    with pytest.raises(CorruptLog):
        reopened(tmp_path)


def test_segment_that_was_cut_by_a_power_of_two_is_not_taken_for_a_flipped_bit(tmp_path):
    cut_bytes = 8 * SECTOR_BYTES
    storage, _ = reopened(tmp_path, segment_bytes=(1 << 16) + cut_bytes)
    storage.commit([IDENTITY, PromiseRecord(Ballot(1, 7))])
    log = log_of(*[b"sale"] * 12, ballot=Ballot(1, 7))
    for entry in log:
        storage.commit(records_of([entry]))
    storage.close()
    os.truncate(segments(tmp_path)[0], cut_bytes)
    assert isinstance(planned(tmp_path, base_at(log[0].position)), LostJournal)
