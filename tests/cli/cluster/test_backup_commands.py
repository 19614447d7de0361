"""Output and errors of `distinv backup`, `restore` and `recover`."""

import re
import shutil
import time
from datetime import datetime
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal
from attrs import frozen
from support.cli.command_line import CommandLine, Ran

from distinv.cli.main import main
from distinv.testing.processes import ServerProcesses

DEADLINE_S = 60.0


@frozen
class Stopped:
    """The data directory of a stopped server that has some stock."""

    data_dir: Path
    cluster: str
    digest: str


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory, quick_program: tuple[str, str]) -> Stopped:
    directory = tmp_path_factory.mktemp("rescue")
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(
            ServerProcesses(1, cluster="rescue", directory=directory, program=quick_program)
        ) as servers,
    ):
        where = servers.client_arguments
        assert main(["items", "put", "a", *where]) == 0
        assert main(["receive", "a=7", *where]) == 0
        digest = portal.call(servers.watcher.digest).value
        (server,) = servers.servers
    return Stopped(server.data_dir, servers.cluster, digest)


@pytest.fixture
def node(served: Stopped, tmp_path: Path) -> Stopped:
    """A copy of the data directory that a test may modify."""
    shutil.copytree(served.data_dir, tmp_path / "node")
    return Stopped(tmp_path / "node", served.cluster, served.digest)


def error_message(ran: Ran) -> str:
    """Return the one-line error message, checking that any JSON output has the same one."""
    assert ran.status == 2
    assert ran.err.startswith("distinv: ")
    assert ran.err.count("\n") == 1
    message = ran.err.removeprefix("distinv: ").rstrip("\n")
    if ran.out:
        assert ran.json["error"]["message"] == message
    return message


@pytest.mark.slow
def test_backup_and_restore_round_trip(node: Stopped, distinv: CommandLine, tmp_path: Path) -> None:
    backup, data = tmp_path / "monday.sqlite3", ("--data", str(node.data_dir))
    made = distinv("backup", str(backup), *data)
    assert made.status == 0
    assert made.err == ""
    assert made.out.startswith(f"backed up cluster '{node.cluster}' up to seq 2 (20")
    assert made.out.endswith(f", digest {node.digest}: {backup}\n")
    target = tmp_path / "new"
    restored = distinv("restore", str(backup), "--data", str(target), "--json")
    assert {**restored.json, "time": ""} == {
        "caution": "Credentials that were revoked after the backup work again. Repeat each "
        "`distinv revoke` as soon as the server runs.",
        "cluster": node.cluster,
        "seq": 2,
        "time": "",
        "digest": node.digest,
        "path": str(target / "store.sqlite3"),
    }
    assert datetime.fromisoformat(restored.json["time"]).tzinfo is not None
    assert distinv("restore", str(backup), "--data", str(tmp_path / "second")).out.startswith(
        f"restored cluster '{node.cluster}' up to seq 2"
    )
    assert sorted(path.name for path in tmp_path.iterdir()) == [
        "monday.sqlite3",
        "new",
        "node",
        "second",
    ], "no temporary files are left"


@pytest.mark.slow
def test_running_server_can_be_backed_up_but_not_recovered(
    one_server: ServerProcesses, distinv: CommandLine, tmp_path: Path
) -> None:
    (server,) = one_server.servers
    data = ("--data", str(server.data_dir))
    made, end = distinv("backup", str(tmp_path / "b"), *data), time.monotonic() + DEADLINE_S
    while made.status != 0 and time.monotonic() < end:
        assert "try again in a moment" in error_message(made), "it has written nothing yet"
        made = distinv("backup", str(tmp_path / "b"), *data)
    assert made.out.startswith("backed up cluster 'cli-")
    message = error_message(distinv("recover", *data, "--force", one_server.cluster, "--json"))
    assert "is in use by a running server (pid " in message
    assert "Stop it first" in message
    assert server.running


@pytest.mark.slow
def test_backup_rejects_bad_paths(node: Stopped, distinv: CommandLine, tmp_path: Path) -> None:
    (tmp_path / "there").write_text("something else")
    data = ("--data", str(node.data_dir), "--json")
    there, nowhere = str(tmp_path / "there"), str(tmp_path / "none" / "b")
    assert error_message(distinv("backup", there, *data)).endswith(
        "there already exists; choose another file name"
    )
    assert "none does not exist; create it" in error_message(distinv("backup", nowhere, *data))
    assert (tmp_path / "there").read_text() == "something else"
    for wrong in (tmp_path / "no-such", tmp_path):
        ran = distinv("backup", str(tmp_path / "b"), "--data", str(wrong), "--json")
        assert "is not a server's data directory: it contains no store.sqlite3" in error_message(
            ran
        )


@pytest.mark.slow
def test_restore_rejects_bad_files_and_directories(
    node: Stopped, distinv: CommandLine, tmp_path: Path
) -> None:
    junk, target = tmp_path / "junk", tmp_path / "new"
    junk.write_text("no store at all")
    ran = distinv("restore", str(junk), "--data", str(target), "--json")
    assert "file is not a database. It is damaged or is not a distinv store" in error_message(ran)
    ran = distinv("restore", str(tmp_path / "none"), "--data", str(target))
    assert "does not exist" in error_message(ran)
    backup = tmp_path / "b"
    assert distinv("backup", str(backup), "--data", str(node.data_dir)).status == 0
    ran = distinv("restore", str(backup), "--data", str(node.data_dir), "--json")
    assert "already exists and is not empty; choose another directory" in error_message(ran)
    assert not target.exists()


@pytest.mark.slow
def test_recover_without_force_warns_and_changes_nothing(
    node: Stopped, distinv: CommandLine, tmp_path: Path
) -> None:
    data = ("--data", str(node.data_dir))
    message = error_message(distinv("recover", *data, "--json"))
    assert "Recover only if a majority of the servers is permanently lost" in message
    assert re.search(r"log ends at 1\.[0-9a-f]{16}\.\d+ \(term, leader, entry\)", message)
    assert "its store is at seq 2. " in message
    assert "will be lost, even if they were acknowledged" in message
    assert message.endswith(f"run: distinv recover --data {node.data_dir} --force {node.cluster}")
    message = error_message(distinv("recover", *data, "--force", "shop"))
    assert message.endswith(
        f"belongs to cluster '{node.cluster}', not 'shop'; --force must match the cluster name"
    )
    assert [path.name for path in tmp_path.iterdir()] == ["node"]


@pytest.mark.slow
def test_recover_with_force_keeps_the_old_directory(
    node: Stopped, distinv: CommandLine, tmp_path: Path
) -> None:
    force = ("--data", str(node.data_dir), "--force", node.cluster)
    done = distinv("recover", *force)
    assert done.status == 0
    assert done.err == ""
    assert done.out.startswith(f"recovered cluster '{node.cluster}' up to seq 2")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["node", "node.before-recovery"]
    message = error_message(distinv("recover", *force, "--json"))
    assert "node.before-recovery already exists" in message
    assert "has been recovered before. To recover it again, move" in message
    shutil.rmtree(tmp_path / "node.before-recovery")
    assert distinv("recover", *force, "--json").json["digest"] == node.digest


@pytest.mark.parametrize("force", [(), ("--force", "shop")])
def test_recover_rejects_a_missing_directory(
    force: tuple[str, ...], distinv: CommandLine, tmp_path: Path
) -> None:
    ran = distinv("recover", "--data", str(tmp_path / "none"), *force, "--json")
    assert "is not a server's data directory: it contains no store.sqlite3" in error_message(ran)


def test_recover_and_restore_report_a_symlink_loop(
    node: Stopped, distinv: CommandLine, tmp_path: Path
) -> None:
    (tmp_path / "circle").symlink_to("circle")
    where = ("--data", str(tmp_path / "circle"))
    for command in (("recover", *where), ("restore", str(node.data_dir / "store.sqlite3"), *where)):
        assert "is a symbolic link loop" in error_message(distinv(*command, "--json"))


@pytest.mark.parametrize("command", ["backup", "restore", "recover"])
def test_backup_commands_list_their_required_arguments(command: str, distinv: CommandLine) -> None:
    ran = distinv(command)
    assert ran.status == 2
    assert "required: " in ran.err
    assert "--data" in ran.err


@pytest.mark.slow
def test_data_option_accepts_the_current_directory(
    node: Stopped, distinv: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(node.data_dir)
    assert distinv("backup", "../b", "--data", ".").status == 0
    assert distinv("recover", "--data", ".", "--force", node.cluster).status == 0
    (tmp_path / "new").mkdir()
    monkeypatch.chdir(tmp_path / "new")
    assert distinv("restore", "../b", "--data", ".").status == 0
    assert (tmp_path / "new" / "store.sqlite3").is_file()


@pytest.mark.slow
def test_backup_from_a_cluster_can_be_verified(
    shop: CommandLine, distinv: CommandLine, tmp_path: Path
) -> None:
    path = str(tmp_path / "shop.backup")
    assert shop("backup", path).out.startswith("backed up cluster 'cli-")
    assert distinv("verify", path).status == 0


@pytest.mark.parametrize("source", [(), ("--cluster", "shop", "--data", "node")])
def test_backup_needs_exactly_one_source(distinv: CommandLine, source: tuple[str, ...]) -> None:
    assert "exactly one of --cluster" in error_message(distinv("backup", "file", *source))


@pytest.mark.slow
def test_restore_until_prints_what_is_kept_and_dropped(
    node: Stopped, distinv: CommandLine, tmp_path: Path
) -> None:
    backup = str(tmp_path / "backup")
    distinv("backup", backup, "--data", str(node.data_dir))
    kept, dropped, caution, advice = distinv(
        "restore", backup, "--data", str(tmp_path / "a"), "--until", "2"
    ).out.splitlines()
    assert kept.startswith(f"restored cluster '{node.cluster}' up to seq 1 (20")
    assert dropped.startswith("dropped 1 later command; the backup ends at seq 2 (20")
    assert caution.startswith("Credentials that were revoked after the backup")
    assert advice.startswith("Start this server first.")
    ran = distinv("restore", backup, "--data", str(tmp_path / "b"), "--until", "2", "--json")
    assert ran.json["dropped"]["commands"] == 1
    ran = distinv("restore", backup, "--data", str(tmp_path / "c"), "--until", "2999-01-31T08:00")
    assert "before 2999-01-31 08:00:00" in error_message(ran)
