"""The files in examples/deploy/backup keep good backups, and report every other outcome."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import anyio.to_thread
import pytest
import yaml

from distinv import InventoryStore
from distinv.cli.main import make_parser
from distinv.runtime.data_dir.up_to_date_file import UpToDateFile
from distinv.runtime.maintenance.ledger_archive import archive_cluster
from distinv.runtime.maintenance.restore import restore
from distinv.testing.processes import ServerProcesses

FOLDER = Path(__file__).parents[2] / "examples" / "deploy" / "backup"

pytestmark = pytest.mark.slow


def run(*command):
    if shutil.which(command[0]) is None:
        pytest.skip(f"{command[0]} is not installed")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    return subprocess.run(command, capture_output=True, text=True, env=os.environ | {"PATH": path})


def test_nightly_backup_deletes_an_old_file_only_after_a_good_backup(tmp_path):
    old = [tmp_path / f"nightly-200001{day:02}.backup" for day in range(1, 31)]
    for file in old:
        file.touch()
    job = ("sh", FOLDER / "nightly-backup", tmp_path, "--store", tmp_path / "stock.db")
    failed = run(*job)
    assert (failed.returncode, "does not exist" in failed.stderr) == (2, True)
    with InventoryStore(tmp_path / "stock.db") as store:
        store.put_location("cellar")
        warned = run(*job)
        assert (warned.returncode, "is empty" in warned.stderr) == (1, True)
        assert sorted(tmp_path.glob("*.backup")) == old
        (doubtful,) = tmp_path.glob("*.doubtful")
        doubtful.unlink()
        store.put_item("MUG")
        assert run(*job).returncode == 0
    *kept, newest = sorted(tmp_path.glob("*.backup"))
    assert kept == old[1:]
    assert newest.stat().st_size


def test_nightly_backup_of_a_server_that_stopped_long_ago_fails(tmp_path, monkeypatch):
    with monkeypatch.context() as long_ago:
        long_ago.setattr("time.time_ns", lambda: 1_700_000_000 * 10**9)
        with InventoryStore(tmp_path / "db") as store:
            store.put_item("MUG")
        restore(tmp_path / "db", tmp_path / "node", cluster_name="shop")
    UpToDateFile(tmp_path / "node")._create()
    ran = run("sh", FOLDER / "nightly-backup", tmp_path, "--data", tmp_path / "node")
    assert "this server is stopped" in ran.stderr
    assert ran.returncode == 1
    assert not list(tmp_path.glob("*.backup"))


def test_nightly_backup_fails_after_a_restore_until_a_person_accepts_it(tmp_path):
    folder = tmp_path / "my backups"
    folder.mkdir()
    with InventoryStore(tmp_path / "db") as store:
        store.put_item("MUG")
        store.backup(folder / "nightly-20000101.backup")
    restore(tmp_path / "db", tmp_path / "node", cluster_name="shop")
    job = ("sh", FOLDER / "nightly-backup", folder, "--data", tmp_path / "node")
    for _ in range(2):
        rejected = run(*job)
        assert rejected.returncode == 1
    assert sorted(file.suffix for file in folder.iterdir()) == [".backup", ".doubtful", ".doubtful"]
    advice = rejected.stderr[rejected.stderr.rindex("mv '") :].splitlines()[0]
    assert run("sh", "-c", advice).returncode == 0
    assert run(*job).returncode == 0


def test_nightly_backup_deletes_nothing_if_the_clock_was_set_back(tmp_path):
    with InventoryStore(tmp_path / "db") as store:
        store.put_item("MUG")
        for day in range(1, 31):
            store.backup(tmp_path / f"nightly-299901{day:02}.backup")
    ran = run("sh", FOLDER / "nightly-backup", tmp_path, "--store", tmp_path / "db")
    assert (ran.returncode, "Correct the clock" in ran.stderr) == (1, True)
    assert len(list(tmp_path.glob("*.backup"))) == 31


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_nightly_backup_passes_across_an_idle_day_an_archive_and_an_election(tmp_path):
    async with ServerProcesses(3, arguments=["--limit=keys_kept_us=1"]) as servers:
        job = ("sh", FOLDER / "nightly-backup", tmp_path, *servers.client_arguments)

        async def night():
            ran = await anyio.to_thread.run_sync(run, *job)
            assert ran.returncode == 0, ran.stderr

        await servers.watcher.put_item("MUG")
        for _ in range(3):
            receipt = await servers.watcher.receive({"MUG": 1})
        await night()
        await night()
        assert await archive_cluster(servers.watcher, receipt.seq, tmp_path / "archive")
        await night()
        await (await servers.leader()).stop()
        await night()
    assert [file.suffix for file in tmp_path.glob("nightly-*")] == [".backup"] * 4


def test_backup_jobs_pass_valid_options():
    unit = (FOLDER / "distinv-backup.service").read_text()
    _, job = yaml.safe_load_all((FOLDER / "cronjob.yaml").read_text())
    (container,) = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    for arguments in re.search(r"ExecStart=\S+(.*)", unit)[1].split(), container["args"]:
        assert make_parser().parse_args(["backup", *arguments]).cluster == "shop"


def test_systemd_accepts_the_backup_units(tmp_path):
    for unit in FOLDER.glob("distinv-backup*"):
        text = unit.read_text().replace("/opt/distinv/bin/nightly-backup", sys.executable)
        (tmp_path / unit.name).write_text(text)
    ran = run("systemd-analyze", "verify", *tmp_path.glob("distinv-backup*"))
    assert (ran.returncode, "distinv-backup" in ran.stderr) == (0, False), ran.stderr


def test_backup_alert_fires_after_a_missed_night_and_without_any_success(tmp_path):
    name = 'kube_cronjob_status_last_successful_time{namespace="default", cronjob="distinv-backup"}'
    success = [{"series": name, "values": "0x1700"}]
    staging = [{"series": name.replace("default", "staging"), "values": "0+60x1700"}]
    cases = (success, "25h", 0), (success, "27h", 1), ([], "1h", 1), (success + staging, "27h", 1)
    tests = []
    for series, time, firing in cases:
        query = {
            "expr": 'count(ALERTS{alertstate="firing"}) or vector(0)',
            "eval_time": time,
            "exp_samples": [{"labels": "{}", "value": firing}],
        }
        tests.append({"interval": "1m", "input_series": series, "promql_expr_test": [query]})
    file = tmp_path / "test.yaml"
    file.write_text(json.dumps({"rule_files": [str(FOLDER / "alerts.yaml")], "tests": tests}))
    ran = run("promtool", "test", "rules", file)
    assert ran.returncode == 0, ran.stdout + ran.stderr
