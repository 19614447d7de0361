"""A backup contains everything that its server has applied, and nothing uncommitted."""

import json
import shutil
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from support.configs import NEVER_FLUSHES
from support.file_cluster import FileCluster, followers_of, leader_of, running
from support.polling import eventually

from distinv import Cluster
from distinv.cli.main import main
from distinv.errors import OutcomeUnknown, StorageError
from distinv.runtime.data_dir.applied_file import read_mark
from distinv.runtime.data_dir.up_to_date_file import up_to_date_at_us
from distinv.runtime.maintenance import backlog, doubts
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import compare_with_log, verify
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing.conformance.storage_fixtures import copy_live

pytestmark = pytest.mark.anyio

SEQ = 2


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


@pytest.fixture(autouse=True)
def no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait for a flush, because the backup blocks the servers' own thread."""
    monkeypatch.setattr(backlog, "_FLUSH_WAIT_S", 0)
    monkeypatch.setattr(doubts, "_RUNNING_AGE_US", 3_600_000_000)


@asynccontextmanager
async def selling(
    folder: Path, count: int, **settings: Any
) -> AsyncIterator[tuple[list[Cluster], Any]]:
    """Yield servers that have applied `SEQ` commands without flushing, and their client."""
    shop = FileCluster(folder, expect=count, config=NEVER_FLUSHES, **settings)
    async with running(*map(shop.server, range(count))) as servers, shop.client() as till:
        await till.put_item("a")
        await till.receive({"a": 10})
        await eventually(lambda: all(each._engine.machine.seq == SEQ for each in servers))
        yield servers, till


def killed(folder: Path, server: Cluster) -> Path:
    """Return a copy of the directory as the server would leave it if it were killed now."""
    copy = folder / "killed" / "node-0"
    copy_live(folder / server.server_name, copy)
    return copy


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sole voter", "three voters", "shared log"])
async def test_backup_of_a_hanging_or_killed_server_is_complete(kind: str, tmp_path: Path) -> None:
    log = MemoryLogService().open if kind == "shared log" else None
    async with selling(tmp_path, 3 if kind == "three voters" else 1, log=log) as (servers, till):
        directories = [tmp_path / each.server_name for each in servers]
        directories.append(killed(tmp_path, servers[-1]))
        saved = [back_up(each, tmp_path / f"backup-{n}") for n, each in enumerate(directories)]
        digest = (await till.digest()).value
    assert {(each.seq, each.digest, each.warning) for each in saved} == {(SEQ, digest, "")}
    assert restore(saved[-1].path, tmp_path / "restored").digest == digest


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["three voters", "shared log"])
async def test_every_server_records_that_it_is_up_to_date(kind: str, tmp_path: Path) -> None:
    log = MemoryLogService().open if kind == "shared log" else None
    async with selling(tmp_path, 3, log=log) as (servers, _):
        directories = [tmp_path / server.server_name for server in servers]
        hour_ago_us = (time.time() - 3600) * 1e6
        for each in directories:
            await eventually(lambda each=each: (up_to_date_at_us(each) or 0) > hour_ago_us)


@pytest.mark.slow
async def test_backup_omits_uncommitted_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with selling(tmp_path, 3) as (servers, till):
        leader = leader_of(servers)
        for follower in followers_of(servers):
            follower._engine.persisted = lambda *_: None  # The follower stops acknowledging.
        with pytest.raises(OutcomeUnknown):
            await till.ship({"a": 1}, timeout=0.1)
        node = leader._engine.node
        await eventually(lambda: node.durability.durable_index > node.commit)
        saved = back_up(tmp_path / leader.server_name, tmp_path / "backup")
        directory = killed(tmp_path, leader)
    assert (saved.seq, saved.warning) == (SEQ, "")
    assert main(["backup", str(tmp_path / "other"), "--data", str(directory), "--json"]) == 0
    out, err = capsys.readouterr()
    assert json.loads(out)["seq"] == SEQ
    assert "are omitted" in json.loads(out)["warning"]
    assert "are omitted" in err


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sole voter", "shared log"])
async def test_backup_of_a_single_server_includes_the_whole_journal(
    kind: str, tmp_path: Path
) -> None:
    """Earlier releases write no mark, and a power failure may lose it."""
    log = MemoryLogService().open if kind == "shared log" else None
    async with selling(tmp_path, 1, log=log) as (servers, _):
        directory = killed(tmp_path, servers[0])
    (directory / "applied").unlink()
    saved = back_up(directory, tmp_path / "backup")
    assert (saved.seq, saved.warning) == (SEQ, "")


@pytest.mark.slow
async def test_backup_warns_if_it_cannot_tell_which_entries_are_committed(
    tmp_path: Path,
) -> None:
    async with selling(tmp_path, 3) as (servers, till):
        servers[0]._engine.machine.flush()
        await till.ship({"a": 1})
        await eventually(lambda: servers[0]._engine.machine.seq > SEQ)
        directory = killed(tmp_path, servers[0])
    (directory / "applied").write_bytes(bytes(28))
    saved = back_up(directory, tmp_path / "backup")
    assert saved.seq == SEQ
    assert "(1) are omitted" in saved.warning


@pytest.mark.slow
async def test_lost_journal_is_reported(tmp_path: Path) -> None:
    async with selling(tmp_path, 1) as (servers, till):
        servers[0]._engine.machine.flush()
        await till.ship({"a": 1})
        directory = killed(tmp_path, servers[0])
        journal = tmp_path / "node-0" / "journal"
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("distinv.storage.tail.segment_path", lambda *_: journal / "missing")
            with pytest.raises(StorageError, match="cannot be read from the journal"):
                back_up(tmp_path / "node-0", tmp_path / "backup")
    shutil.rmtree(directory / "journal")
    saved = back_up(directory, tmp_path / "backup")
    assert saved.seq == SEQ
    assert "cannot be read from the journal" in saved.warning


@pytest.mark.slow
async def test_verify_covers_unflushed_entries(tmp_path: Path) -> None:
    async with selling(tmp_path, 3) as (servers, _):
        directory = killed(tmp_path, servers[0])
        for found in (verify(tmp_path / "node-0"), verify(directory)):
            assert (found.seq, found.problems, found.warning) == (SEQ, (), "")
    shutil.rmtree(directory / "journal")
    assert "cannot be read from the journal" in verify(directory).warning


async def test_verify_detects_that_the_shared_log_lost_a_recent_record(tmp_path: Path) -> None:
    service = MemoryLogService()
    async with selling(tmp_path, 1, log=service.open) as (servers, till):
        servers[0]._engine.machine.flush()
        earlier = service.logs["shop"].copy()
        await till.ship({"a": 1})
        store = killed(tmp_path, servers[0]) / "store.sqlite3"
    assert await compare_with_log(store, service.open) == ""
    service.logs["shop"] = earlier
    assert "has lost record" in await compare_with_log(store, service.open)


@pytest.mark.slow
async def test_restart_without_a_leader_keeps_the_record_of_applied_entries(tmp_path: Path) -> None:
    async with selling(tmp_path, 3) as (servers, _):
        directory = killed(tmp_path, servers[0])
    async with FileCluster(directory.parent).server(0) as alone:
        assert alone._engine.machine.seq == 0
        assert back_up(directory, tmp_path / "backup").seq == SEQ


@pytest.mark.slow
async def test_server_overwrites_an_applied_file_from_another_cluster(tmp_path: Path) -> None:
    async with selling(tmp_path, 1):
        pass
    blank = tmp_path / "blank" / "node-0"
    blank.mkdir(parents=True)
    shutil.copy(tmp_path / "node-0" / "applied", blank)
    async with FileCluster(blank.parent).server(0):
        assert read_mark(blank) == (0, bytes(16))
