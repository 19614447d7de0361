"""The backups of `distinv serve` in real processes, and the quick start's "Starting a shop".

`DISTINV_SCREENSHOTS` names a folder for pictures of the page.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright
from support.cli.shop_command import page_url, serve
from support.file_cluster import FileCluster
from support.polling import eventually_blocking
from support.web.browser_shop import IN_BROWSER, launch

from distinv._util.concurrency.children import start_module
from distinv._util.disk.paths import state_folder
from distinv.backups import job
from distinv.backups.folder import BackupFolder
from distinv.cli.main import main, make_parser
from distinv.cli.serving.serve import _daily_backups
from distinv.runtime.maintenance.stores import summarize
from distinv.testing.ports import free_port

pytestmark = pytest.mark.slow

QUICK_START = Path(__file__).parents[2] / "docs" / "start" / "quickstart.md"
DEADLINE_S = 90


def in_browser(test):
    for mark in IN_BROWSER:
        test = mark(test)
    return test


def shop_commands():
    """Return the arguments of each `distinv` command in "Starting a shop"."""
    section = QUICK_START.read_text("utf-8").split("## Starting a shop")[1].split("\n## ")[0]
    return [shlex.split(line)[2:] for line in section.splitlines() if line.startswith("$ distinv")]


@contextmanager
def started(arguments, beacon_port):
    """Run a command of the quick start on private ports, and yield its page's address."""
    command = [sys.executable, "-m", "distinv", *arguments, "--web", "0", "--bind", "127.0.0.1:0"]
    command.append(f"--beacon-port={beacon_port}")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield page_url(process)
        finally:
            process.terminate()


def click(page, text):
    page.locator("a, button").get_by_text(text, exact=True).first.click()
    page.wait_for_load_state()


def look(page, name):
    for width in 390, 1280:
        page.set_viewport_size({"width": width, "height": 720})
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        if folder := os.environ.get("DISTINV_SCREENSHOTS"):
            page.screenshot(path=Path(folder, f"backups-{name}-{width}.png"), full_page=True)


def digest_of(page, url):
    return page.request.get(f"{url}/digest").json()["value"]


@in_browser
def test_shop_of_the_quick_start_survives_the_loss_of_its_data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    start, restore = shop_commands()
    data = Path(start[start.index("--data") + 1])
    folder = state_folder() / "backups"
    beacon_port = free_port()
    with sync_playwright() as playwright:
        page = launch(playwright).new_page(locale="en-GB")
        page.set_default_timeout(DEADLINE_S * 1_000)
        with started(start, beacon_port) as url:
            page.goto(url)
            page.get_by_text("There is no backup yet").wait_for()
            look(page, "empty")
            click(page, "Upload your stock list")
            content = b"SKU,Name,In stock\nMUG,Blue mug,40\nPLATE,White plate,12\n"
            file = {"name": "list.csv", "mimeType": "text/csv", "buffer": content}
            page.set_input_files("[name=file]", file)
            click(page, "Show the preview")
            page.get_by_label("Take the figures as true now").check()
            click(page, "Update the preview")
            click(page, "Book the file")
            page.locator("#booked").wait_for()
            page.goto(url)
            page.get_by_text("Last backup:").wait_for()
            expect(page.locator("#backup")).to_contain_text("same disk")
            (first,) = folder.glob("*.backup")

            page.goto(f"{url}/ui/scan?kind=sale")
            page.fill("[name=code]", "MUG")
            page.press("[name=code]", "Enter")
            click(page, "Book the sale")
            page.locator("#booked").get_by_text("Booked").wait_for()
            page.goto(url)
            expect(page.locator("#articles td b")).to_have_text(["39", "12"])
            look(page, "healthy")
            digest = digest_of(page, url)
            with page.expect_download() as download:
                click(page, "Download a backup")
            on_stick = tmp_path / download.value.suggested_filename
            download.value.save_as(on_stick)

            # A file in the folder's place makes it unusable, as a failing disk would.
            folder.rename("away")
            folder.touch()
            page.get_by_text("The daily backup has failed").wait_for()
            look(page, "failed")
            folder.unlink()
            eventually_blocking(lambda: list(folder.glob("*.backup")), DEADLINE_S)
            (daily,) = folder.glob("*.backup")
            assert daily != first

        for backup in on_stick, daily:
            shutil.rmtree(data)
            assert main([restore[0], str(backup), *restore[2:]]) == 0
            with started(start, beacon_port) as url:
                page.goto(url)
                expect(page.locator("#articles td b")).to_have_text(["39", "12"], timeout=60_000)
                assert digest_of(page, url) == digest
        assert daily.exists()

        with started([*start, "--no-backups"], beacon_port) as url:
            page.goto(url)
            page.get_by_text("This server takes no backups").wait_for()
            look(page, "none")


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_server_backs_up_at_its_start_unless_it_is_told_not_to(tmp_path, backend):
    data, folder = tmp_path / "shop", state_folder() / "backups"
    beacon_port = free_port()
    with serve(data, beacon_port, "--expect=1", "--json", "--no-backups") as server:
        host, port = json.loads(server.stdout.readline())["address"]
        cluster = "--cluster=shop", f"--servers={host}:{port}", "--timeout=60"
        assert main(["items", "put", "MUG", *cluster]) == 0
        assert main(["receive", "MUG=5", *cluster]) == 0
    assert not folder.exists()
    with serve(data, beacon_port, f"--backend={backend}") as server:
        assert any("backed up to" in line for line in server.stderr)
        server.terminate()
        _, log = server.communicate(timeout=DEADLINE_S)
    assert (server.returncode, "Traceback" in log) == (0, False)
    assert [summarize(path).seq for path in folder.glob("*.backup")] == [2]


@pytest.mark.parametrize(
    ("options", "takes_backups"),
    [
        ([], True),
        (["--log=nats://127.0.0.1:4222"], True),
        (["--storage=plugin"], True),
        (["--storage=memory"], False),
        (["--no-backups"], False),
    ],
)
def test_every_server_with_a_disk_takes_backups_by_default(tmp_path, options, takes_backups):
    parsed = make_parser().parse_args(["serve", "--cluster=shop", f"--data={tmp_path}", *options])
    backups = _daily_backups(FileCluster(tmp_path).server(1), parsed)
    assert (backups is not None) == takes_backups


@contextmanager
def serving(data, *options):
    """Yield a server, and the options with which a command reaches it."""
    with serve(data, free_port(), "--expect=1", "--json", *options) as server:
        host, port = json.loads(server.stdout.readline())["address"]
        yield server, ("--cluster=shop", f"--servers={host}:{port}", "--timeout=60")
        server.terminate()
        server.communicate(timeout=DEADLINE_S)


def test_health_check_reports_a_failed_backup(tmp_path, capsys):
    with serving(tmp_path / "shop", f"--backups={tmp_path}/nas/backups") as (server, cluster):
        assert any("the daily backup has failed" in line for line in server.stderr)
        assert main(["status", "--check", *cluster]) == 3
        assert "shop: the daily backup has failed" in capsys.readouterr().err
        assert main(["items", "put", "MUG", *cluster]) == 0


def test_rolled_back_server_stays_closed_until_the_loss_is_accepted(tmp_path):
    data = tmp_path / "shop"
    with serving(data) as (_, cluster):
        assert main(["items", "put", "MUG", *cluster]) == 0
        assert main(["receive", "MUG=5", *cluster]) == 0
    shutil.copytree(data, tmp_path / "older")
    with serving(data) as (_, cluster):
        assert main(["ship", "MUG=5", *cluster]) == 0
    shutil.rmtree(data)
    (tmp_path / "older").rename(data)
    for options in [], ["--no-backups"]:
        with serve(data, free_port(), *options) as server:
            _, log = server.communicate(timeout=DEADLINE_S)
        assert server.returncode != 0
        assert "was rolled back to an older copy" in log
        assert "Traceback" not in log
    (advice,) = re.findall(r"`distinv (recover .*?)`", log)
    assert main(shlex.split(advice)) == 0
    with serving(data) as (_, cluster):
        assert main(["ship", "MUG=5", *cluster]) == 0


def test_job_ends_when_its_server_is_gone(tmp_path, monkeypatch):
    (tmp_path / "endless_job.py").write_text(
        "import threading\n"
        "from distinv.backups import job\n"
        "job.run = lambda _: threading.Event().wait()\n"
        "job.main()\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    request = job.Job(tmp_path, BackupFolder(tmp_path, "shop", 1, 2), datetime.now(UTC))
    with start_module("endless_job") as process:
        process.communicate(request.encode() + b"\n", timeout=DEADLINE_S)
    assert process.returncode == 1


@pytest.mark.parametrize(
    ("options", "advice"),
    [(["--backups=shop/daily"], "another disk"), (["--backups=b", "--storage=memory"], "omit")],
)
def test_backups_that_could_never_work_are_refused(tmp_path, monkeypatch, options, advice):
    monkeypatch.chdir(tmp_path)
    with serve("shop", free_port(), *options) as server:
        _, log = server.communicate(timeout=DEADLINE_S)
    assert (server.returncode, list(tmp_path.iterdir())) == (2, [])
    assert advice in log
