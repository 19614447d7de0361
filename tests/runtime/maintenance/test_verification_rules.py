"""The reports of `verify` on a journal, a foreign addition to a store, and a shared log."""

from itertools import count

import pytest
from support.runtime.stopped_server_kit import SHARED, Log, tamper

from distinv import ConfigError, StoreDamaged, calls
from distinv.errors import CorruptLog
from distinv.runtime.maintenance import verification
from distinv.runtime.maintenance.stores import state_of
from distinv.runtime.maintenance.verification import compare_with_log, verify
from distinv.sharedlog import records
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.memory import LogContents, MemoryLogService


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(scope="module")
def log():
    """A log of three entries."""
    return Log(calls.put_item("MUG"))


@pytest.mark.slow
def test_journal_must_reach_the_last_applied_entry(log, tmp_path):
    found = verify(log.directory(tmp_path, journaled=2, applied=3))
    assert "lacks entry 3" in found.journal_problem
    assert found.problems == (found.journal_problem,)


def test_damage_to_unused_space_of_the_journal_is_only_a_warning(log, tmp_path):
    (segment,) = (log.directory(tmp_path, applied=3) / "journal").iterdir()
    segment.write_bytes(segment.read_bytes()[:-512] + b"X" * 512)
    found = verify(tmp_path)
    assert (found.problems, "unused space in the journal" in found.warning) == ((), True)


def test_damage_that_moves_is_taken_for_the_writes_of_a_running_server(log, tmp_path, monkeypatch):
    offsets = count()

    def scan(*_):
        raise CorruptLog(f"byte {next(offsets)} is damaged")

    monkeypatch.setattr(verification, "scan", scan)
    found = verify(log.directory(tmp_path))
    assert (found.problems, "it changes faster" in found.warning) == ((), True)


def test_trigger_that_another_program_has_added_is_a_problem(log, tmp_path):
    store = log.store(tmp_path / "store")
    tamper(store, "CREATE TRIGGER other AFTER INSERT ON levels BEGIN DELETE FROM items; END")
    assert len(verify(store).problems) == 1
    with pytest.raises(StoreDamaged):
        state_of(store)


def test_store_without_commands_is_checked_too(log, tmp_path):
    store = log.store(tmp_path / "store", 2)
    tamper(store, "DELETE FROM locations")
    assert verify(store).problems


@pytest.mark.slow
@pytest.mark.anyio
async def test_store_matches_only_the_shared_log_with_its_header_and_last_record(log, tmp_path):
    service, record = MemoryLogService(), LogRecord(1, 0, b"")
    with pytest.raises(ConfigError, match="omit --log"):
        await compare_with_log(log.store(tmp_path / "voter"), service.open)
    header, relay = records.Header("shop", 99), Log(voters=SHARED)
    first = header.first_entry()
    relay.entries = [first, records.entry_of(record, None, first.position, 0, 0)]
    store = relay.store(tmp_path / "relay")
    service.logs["shop"] = LogContents([record], blobs={records.HEADER: records.encode(header)})
    assert await compare_with_log(store, service.open) == ""
    service.logs["shop"].blobs[records.HEADER] = records.encode(records.Header("shop", 100))
    assert "is not the log of this store" in await compare_with_log(store, service.open)
