"""`distinv archive` and `distinv ledger --file`."""

import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import anyio
import pytest
from anyio.to_thread import run_sync
from support.cli.command_line import CommandLine

from distinv import InventoryStore, WatchCompacted
from distinv.cli.options import CLUSTER_VARIABLE
from distinv.inventory.database.file_checksum import write_checksum
from distinv.testing.processes import ServerProcesses
from distinv.wire.versions import SCHEMA_VERSION


@pytest.mark.slow
def test_local_store_is_archived_and_both_files_can_be_read(
    distinv: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, old = str(tmp_path / "shop.db"), str(tmp_path / "old")
    long_ago_us = int(datetime(2020, 6, 1, tzinfo=UTC).timestamp() * 1e6)
    with InventoryStore(store, clock=lambda: long_ago_us) as opened:
        opened.put_item("MUG")
        opened.receive({"MUG": 5}, reference="PO-1")
    archive = ("archive", "--to", old, "--before")
    monkeypatch.delenv(CLUSTER_VARIABLE, raising=False)
    for command in (("ledger",), (*archive, "2"), (*archive, "2", "--store", store, "--cluster=a")):
        ran = distinv(*command)
        assert (ran.status, "exactly one of" in ran.err) == (2, True)
    assert "nothing to archive" in distinv(*archive, "2020-01-01", "--store", store).out
    assert "does not exist" in distinv(*archive, "2", "--store", old).err
    assert "does not exist" in distinv("ledger", "--file", old).err
    assert distinv(*archive, "2021-01-01", "--store", store, "--json").json["seq"] == 2
    assert "PO-1" in distinv("ledger", "--file", old, "--sku", "MUG").out
    ran = distinv("ledger", "--file", store, "--json")
    assert (ran.json["ledger"], "up to seq 2 have been archived" in ran.err) == ([], True)


def test_ledger_refuses_an_intact_file_of_a_later_release(
    distinv: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(CLUSTER_VARIABLE, raising=False)
    path = tmp_path / "later.backup"
    with InventoryStore(path) as store:
        store.put_item("MUG")
    with closing(sqlite3.connect(path)) as database:
        database.execute(f"PRAGMA user_version = {SCHEMA_VERSION + 1}")
    write_checksum(path)
    ran = distinv("ledger", "--file", str(path))
    assert ran.status == 2
    assert "was written by a later release" in ran.err


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.slow
async def test_verify_new_server_watch_and_backup_are_correct_after_archiving(
    distinv: CommandLine,
    capsys: pytest.CaptureFixture[str],
    quick_program: tuple[str, str],
    tmp_path: Path,
) -> None:
    old, backup = str(tmp_path / "old"), str(tmp_path / "backup")
    limits = ("--limit=keys_kept_us=1", "--limit=log_keep_entries=1")
    async with (
        ServerProcesses(1, program=quick_program, arguments=limits) as servers,
        servers.client() as till,
    ):
        shop = CommandLine(capsys, *servers.client_arguments)
        await till.put_item("MUG")
        await till.receive({"MUG": 100}, reference="PO-1")
        cart = await till.reserve({"MUG": 2})
        last = await till.ship({"MUG": 1}, idempotency_key="order")
        watch = till.watch(after=last.seq)
        ran = await run_sync(shop, "archive", "--before", str(last.seq + 1), "--to", old)
        assert f"archived the history up to seq {last.seq}" in ran.out
        await servers.add()
        await till.fulfill(cart)
        kinds = []
        with anyio.fail_after(60):
            while "fulfill" not in kinds:
                kinds += [event.kind] if hasattr(event := await anext(watch), "kind") else []
        assert kinds == ["archive", "fulfill"]
        with pytest.raises(WatchCompacted, match="archived"):
            await anext(till.watch(after=1))
        assert len({each.state_digest for each in await servers.wait_converged()}) == 1
        ran = await run_sync(shop, "ledger", "--json")
        assert [entry["on_hand_after"] for entry in ran.json["ledger"]] == [97]
        assert "have been archived" in ran.err
        assert (await run_sync(shop, "backup", backup)).status == 0
        for path in (old, backup, *[str(server.data_dir) for server in servers.servers]):
            assert (await run_sync(distinv, "verify", path)).status == 0
    assert "PO-1" in distinv("ledger", "--file", old).out
