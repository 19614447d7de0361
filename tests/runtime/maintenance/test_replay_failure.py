"""A command that crashes the state machine leaves a way out: `salvage`, then `restore`."""

import shutil

import pytest
from support.configs import NEVER_FLUSHES
from support.file_cluster import FileCluster, running
from support.polling import eventually

from distinv.cli.main import main
from distinv.errors import StorageError
from distinv.inventory.apply.execution import Execution
from distinv.inventory.state.tables import Tables
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import copy_everything, recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.verification import verify
from distinv.testing.conformance.storage_fixtures import copy_live

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture(params=["applying", "writing"])
def plant_bug(request, monkeypatch):
    """Return a function that makes the command with the key "fatal" crash the state machine."""
    execute, write = Execution.execute, Tables.write
    poisoned = []

    def failing_execute(self, command, *sender):
        if command.key == "fatal":
            if request.param == "applying":
                raise ZeroDivisionError("planted")
            poisoned.append(self._tables)
        return execute(self, command, *sender)

    def failing_write(self):
        if any(self is tables for tables in poisoned):
            raise ZeroDivisionError("planted")
        return write(self)

    def plant_bug():
        monkeypatch.setattr(Execution, "execute", failing_execute)
        monkeypatch.setattr(Tables, "write", failing_write)

    return plant_bug


async def killed_server(folder, count):
    """Return a directory whose journal has three sales, and the digest after the first one."""
    shop = FileCluster(folder, expect=count, config=NEVER_FLUSHES)
    async with running(*map(shop.server, range(count))) as servers, shop.client() as till:
        await till.put_item("MUG")
        await till.receive({"MUG": 10})
        machine = servers[0]._engine.machine
        machine.flush()
        await till.ship({"MUG": 1}, idempotency_key="earlier")
        digest = (await till.digest()).value
        await till.ship({"MUG": 2}, idempotency_key="fatal")
        last = await till.ship({"MUG": 3}, idempotency_key="later")
        await eventually(lambda: machine.seq == last.seq)
        copy = folder / "killed"
        copy_live(folder / "node-0", copy)
        return copy, digest


@pytest.mark.slow
async def test_other_tools_refer_to_salvage(plant_bug, tmp_path):
    node, _ = await killed_server(tmp_path, 1)
    plant_bug()
    for tool in (
        lambda: back_up(node, tmp_path / "backup"),
        lambda: recover(node),
        lambda: copy_everything(node, tmp_path),
    ):
        with pytest.raises(StorageError, match=r"ZeroDivisionError.*distinv salvage DIR"):
            tool()
    assert "distinv salvage DIR" in verify(node).warning


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sole voter", "undecided entries", "compacted journal"])
async def test_salvage_saves_the_state_before_the_crash(kind, plant_bug, tmp_path, capsys):
    if kind == "compacted journal":
        earlier, _ = await killed_server(tmp_path / "earlier", 1)
        shutil.rmtree(earlier / "journal")
        restore(earlier / "store.sqlite3", tmp_path / "node-0")
    node, digest = await killed_server(tmp_path, 3 if kind == "undecided entries" else 1)
    if kind == "undecided entries":
        (node / "applied").unlink()
    plant_bug()
    found = salvage(node, tmp_path / "new")
    assert [command.key for command in found.omitted] == ["fatal", "later"]
    assert f"log entry {found.omitted[0].entry} cannot be applied" in found.warning
    assert ("answered clients" in found.warning) == (kind != "undecided entries")
    assert restore(tmp_path / "new", tmp_path / "restored").digest == digest
    assert main(["salvage", str(node), "--to", str(tmp_path / "other")]) == 0
    printed = capsys.readouterr().out
    assert "key 'fatal': Ship" in printed
    assert "lost: nothing" not in printed
