"""`backup`, `verify` and `restore` report their progress, and show it only on a terminal."""

import sys
from pathlib import Path

import pytest
from support.cli.command_line import CommandLine

from distinv import InventoryStore
from distinv._util.long_work import progress
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """A data directory with two ledger records."""
    with InventoryStore(tmp_path / "store") as store:
        store.put_item("a")
        store.receive({"a": 5})
    restore(tmp_path / "store", tmp_path / "node", cluster_name="shop")
    return tmp_path / "node"


def test_phases_report_the_share_that_is_done(node: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(progress, "_ITEMS_PER_REPORT", 1)
    backup, reports = node.with_name("backup"), list[tuple[str, int, int | None]]()
    for run, copies in (
        (lambda: back_up(node, backup), True),
        (lambda: verify(node), False),
        (lambda: restore(backup, node.with_name("new")), True),
    ):
        reports.clear()
        with progress.reporting_to(lambda *report: reports.append(report)):
            run()
        replayed = [(done, total) for phase, done, total in reports if "replaying" in phase]
        assert replayed == [(0, None), (0, 2), (1, 2), (2, 2)]
        assert copies == any("copying" in phase and done == total for phase, done, total in reports)


@pytest.mark.slow
@pytest.mark.parametrize("terminal", [True, False])
def test_progress_appears_only_on_a_terminal_and_never_in_the_output(
    terminal: bool, node: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: terminal)
    monkeypatch.setenv("TERM", "xterm")
    run, backup = CommandLine(capsys, "--json"), str(node.with_name("backup"))
    for ran in (
        run("backup", backup, "--data", str(node)),
        run("verify", str(node)),
        run("restore", backup, "--data", str(node.with_name("new"))),
    ):
        assert (ran.status, ran.out.count("\n")) == (0, 1)
        assert ran.json["seq"] >= 2
        if terminal:
            assert "replaying the ledger" in ran.err
            # The cursor is visible during the work, so a kill cannot leave it hidden.
            assert "\x1b[?25h" in ran.err.partition("replaying")[0]
        else:
            assert ran.err == ""
