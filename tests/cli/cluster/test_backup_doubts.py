"""`distinv backup` says when an intact file may not be the current shop."""

import json
import os
import shutil
import time
from functools import partial
from itertools import count
from types import SimpleNamespace

import anyio.to_thread
import pytest
from support.polling import eventually

from distinv import InventoryStore
from distinv.cli.main import main
from distinv.errors import UnknownItem
from distinv.runtime.data_dir.up_to_date_file import UP_TO_DATE_FILE, UpToDateFile, up_to_date_at_us
from distinv.runtime.maintenance import doubts
from distinv.runtime.maintenance.restore import restore
from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.anyio

FIELDS = {"cluster", "seq", "time", "digest", "path"}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def back_up(tmp_path, capsys):
    """A function that writes `1.backup`, `2.backup`, ..., and returns the JSON and stderr."""
    numbers = count(1)

    async def run(*source, status=0):
        words = ["backup", tmp_path / f"{next(numbers)}.backup", "--json", *source]
        assert await anyio.to_thread.run_sync(main, list(map(str, words))) == status
        output = capsys.readouterr()
        return json.loads(output.out), output.err

    return run


@pytest.mark.parametrize(
    "command",
    ["backup - --store db", "salvage db --to -", "archive --store db --before 2 --to -"],
)
def test_dash_is_refused_as_the_file_to_create(command, distinv, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with InventoryStore("db") as store:
        store.put_item("MUG")
    ran = distinv(*command.split())
    assert (ran.status, ran.out) == (2, "")
    assert "standard output" in ran.err
    assert not (tmp_path / "-").exists()


@pytest.mark.slow
async def test_backup_of_an_empty_shop_warns_even_after_rejected_sales(back_up, quick_program):
    async with ServerProcesses(1, program=quick_program) as servers:
        data_dir = servers.servers[0].data_dir
        sources = [servers.client_arguments, ("--data", data_dir)]
        with pytest.raises(UnknownItem):
            await servers.watcher.ship({"MUG": 1})
        for source in sources:
            result, errors = await back_up(*source)
            assert "is empty" in result["warning"]
            assert "is empty" in errors
        await servers.watcher.put_item("MUG")
        await eventually(lambda: up_to_date_at_us(data_dir) is None)  # It is the only voter.
        for source in sources:
            result, errors = await back_up(*source)
            assert (set(result), errors) == (FIELDS, "")


@pytest.mark.slow
async def test_backup_warns_while_its_server_is_cut_off(back_up, quick_program, monkeypatch):
    async with ServerProcesses(3, steered=True, program=quick_program) as servers:
        await servers.watcher.put_item("MUG")
        await servers.wait_converged()
        leader = await servers.leader()
        server = next(each for each in servers.servers if each is not leader)
        source = ("--data", server.data_dir)

        async def wait_for_warning(expected):
            async def is_as_expected():
                result, _ = await back_up(*source)
                return ("cut off" in result.get("warning", "")) == expected

            await eventually(is_as_expected, within_s=60, every_s=0.3)

        server.faults.isolate()
        await wait_for_warning(True)
        servers.heal()
        await wait_for_warning(False)  # The shop is idle, so its last entry is still old.

        await servers.stop()
        assert (await back_up(*source))[1] == ""
        tomorrow_ns = time.time_ns() + 86_400 * 10**9
        monkeypatch.setattr(time, "time_ns", lambda: tomorrow_ns)
        result, errors = await back_up(*source)
        assert set(result) == FIELDS
        assert "this server is stopped" in errors
        os.remove(server.data_dir / UP_TO_DATE_FILE)  # Release 0.7 has no such file.
        assert (await back_up(*source))[1] == ""


async def namesakes_seen_by(client):
    return (await client.cluster()).namesakes


@pytest.mark.slow
async def test_backup_beside_a_namesake_fails_unless_the_source_is_named(
    back_up, quick_program, tmp_path
):
    async with ServerProcesses(1, program=quick_program) as servers:
        (office,) = servers.servers
        await servers.watcher.put_item("MUG")
        await back_up(*servers.client_arguments)
        restore(tmp_path / "1.backup", servers.directory / "server-2")
        await servers.add()
        for server in servers.servers:
            async with servers.client(servers=[server.place.bind]) as client:
                await eventually(partial(namesakes_seen_by, client), within_s=60, every_s=0.1)

        result, _ = await back_up(*servers.client_arguments, status=3)
        assert "may hold the wrong shop" in result["error"]["message"]
        assert (tmp_path / "2.backup").exists()
        for source in (
            (*servers.client_arguments, "--servers", office.place.bind),
            (*servers.client_arguments, "--discovery", f"dns:{office.place.bind}"),
            ("--data", office.data_dir),
        ):
            result, _ = await back_up(*source)
            assert set(result) == FIELDS

        listed = (*servers.client_arguments, "--servers", office.place.bind)
        for source in servers.client_arguments, listed:
            result, _ = await back_up(*source, "--follows", tmp_path / "1.backup", status=1)
            assert result["path"].endswith(".doubtful")
        await back_up(*listed, "--discovery", "beacon", status=3)


@pytest.mark.slow
async def test_backup_waits_for_a_server_that_has_just_started(back_up, tmp_path, monkeypatch):
    with InventoryStore(tmp_path / "db") as store:
        store.put_item("MUG")
    restore(tmp_path / "db", tmp_path / "node", cluster_name="shop")
    file = tmp_path / "node" / UP_TO_DATE_FILE
    file.touch()
    tomorrow_ns = time.time_ns() + 86_400 * 10**9

    def renew(_seconds):
        os.utime(file, ns=(tomorrow_ns, tomorrow_ns))

    monkeypatch.setattr(doubts, "has_writer", lambda _: True)
    monkeypatch.setattr(doubts, "time", SimpleNamespace(time_ns=lambda: tomorrow_ns, sleep=renew))
    _, errors = await back_up("--data", tmp_path / "node")
    assert errors == ""


def test_directory_of_a_server_that_was_never_up_to_date_fits_in_a_zip_file(tmp_path):
    data_dir = tmp_path / "node"
    data_dir.mkdir()
    UpToDateFile(data_dir)._create()
    assert shutil.make_archive(str(data_dir), "zip", data_dir)
