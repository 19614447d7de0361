"""Small runs of every scenario, with real server processes."""

import json
import os
import secrets
import signal
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from distinv.testing.processes import ServerProcesses

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT / "examples" / "scenarios"))

import abandoned_carts  # noqa: E402
import flash_sale  # noqa: E402
import flash_sale_baskets  # noqa: E402
import grow_and_shrink  # noqa: E402
import lost_majority  # noqa: E402
import nightly_import  # noqa: E402
import online_retail  # noqa: E402
import order_desk  # noqa: E402
import order_upload  # noqa: E402
import server  # noqa: E402
import stage  # noqa: E402
import stocktake  # noqa: E402
import two_clusters  # noqa: E402
import worst_day  # noqa: E402

pytestmark = pytest.mark.sampled

SAMPLE_INVOICES = 40
MAX_WAIT_S = 100

RunExample = Callable[..., dict[str, Any]]


def command(script: str, *arguments: object) -> list[str]:
    """Return a command that runs a scenario."""
    return [sys.executable, str(ROOT / "examples" / "scenarios" / script), *map(str, arguments)]


def environment() -> dict[str, str]:
    path = os.pathsep.join(filter(None, (str(ROOT), os.environ.get("PYTHONPATH"))))
    return dict(os.environ, PYTHONPATH=path)


def run(script: str, *arguments: object, timeout: float = MAX_WAIT_S) -> tuple[int, dict[str, Any]]:
    """Run a script in a subprocess and return its exit status and JSON report."""
    done = subprocess.run(
        command(script, *arguments, "--json"),
        stdout=subprocess.PIPE,
        text=True,
        env=environment(),
        timeout=timeout,
    )
    return done.returncode, json.loads(done.stdout.splitlines()[-1])


@pytest.fixture
def run_example(
    run_main: RunExample, quick_program: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> RunExample:
    """Return a function that runs an example, asserts success, and returns its report."""
    quick = partial(ServerProcesses, program=quick_program)
    monkeypatch.setattr(stage, "ServerProcesses", quick)

    def run_and_check(script: ModuleType, *arguments: object) -> dict[str, Any]:
        report = run_main(script, *arguments)
        assert (report["verdict"], report["problems"]) == ("ok", [])
        for row in report["servers"]:
            assert row["digest"] == report["digest"]
            assert row["seq"] == report["servers"][0]["seq"]
        return report

    return run_and_check


@pytest.mark.slow
def test_flash_sale(run_example: RunExample) -> None:
    report = run_example(
        *(flash_sale, "--terminals", 10, "--units", 5, "--loss", 0.2, "--backend", "trio")
    )
    assert (report["sold"], report["refused"], report["left"], report["hanging"]) == (5, 5, 0, 0)
    assert len(report["servers"]) == 3


@pytest.mark.slow
def test_online_retail_survives_leader_kill(run_example: RunExample, tmp_path: Path) -> None:
    report = run_example(
        *(online_retail, tmp_path / "sample.csv", "--sample", SAMPLE_INVOICES),
        *("--terminals", 4, "--kill-leader", 1, "--election", "ring"),
        *("--timeout", 0.2, "--loss", 0.05),  # These cause unknown outcomes.
    )
    counts = [report[name] for name in ("sales", "returns", "adjustments")]
    assert (report["leader_kills"], report["refused"]) == (1, 0)
    assert sum(counts) == report["invoices"] == report["references"] > SAMPLE_INVOICES / 2


@pytest.mark.slow
def test_online_retail_rejects_orders_without_stock(
    run_example: RunExample, tmp_path: Path
) -> None:
    report = run_example(
        *(online_retail, tmp_path / "sample.csv", "--sample", 3 * SAMPLE_INVOICES),
        *("--terminals", 3, "--opening", 5, "--servers", 1, "--keys"),
    )
    assert report["refused"] > 0
    assert report["references"] + report["refused"] == report["invoices"]


@pytest.mark.slow
def test_voter_count_stays_odd_as_the_cluster_grows_and_shrinks(
    run_example: RunExample, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grow_and_shrink, "trading", partial(grow_and_shrink.trading, pause_s=0.02))
    report = run_example(grow_and_shrink, "--terminals", 1, "--seconds", 0.1)
    found = [(step["servers"], step["voters"]) for step in report["steps"]]
    assert found == [(1, 1), (3, 3), (5, 5), (7, 5), (3, 3)]
    assert set(report["voters"]) == {1, 3, 5}
    assert all(step["orders"] > 0 for step in report["steps"][1:])
    assert len(report["servers"]) == 3


@pytest.mark.slow
def test_lost_majority_example_recovers_from_both_outages(
    run_example: RunExample, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lost_majority, "LATE_S", 10)  # A busy machine must not fail the test.
    options = ("--terminals", 3, "--seconds", 2, "--timeout", 1, "--backend", "trio")
    report = run_example(lost_majority, *options)
    assert [each["leader"] for each in report["outages"]] == ["killed", "spared"]
    for each in report["outages"]:
        unavailable = {"NoLeader", "LeaderUnreachable", "NoQuorum", "NoServer", "TimedOut"}
        assert set(each["writes"]) <= {"answered", "OutcomeUnknown", *unavailable}
        assert sum(count for end, count in each["writes"].items() if end in unavailable) > 0
        assert each["local_reads"] > 0
        assert len(each["as_of"]) == 1
    assert len(report["servers"]) == 3


@pytest.mark.slow
def test_flash_sale_with_baskets_accounts_for_every_unit(run_example: RunExample) -> None:
    report = run_example(
        *(flash_sale_baskets, "--terminals", 16, "--units", 6),
        *("--loss", 0.1, "--backend", "trio", "--servers", 1),
    )
    sold = report["sold_at_once"] + report["sold_when_paid"]
    assert report["sold_when_paid"] + report["given_back"] == report["set_aside"] > 0
    assert (sold + report["left"], report["hanging"]) == (6, 0)
    assert report["refused"] == sum(report["missing"].values()) > 0


@pytest.mark.slow
def test_abandoned_carts_expire_identically_on_all_servers(run_example: RunExample) -> None:
    report = run_example(
        *(abandoned_carts, "--carts", 60, "--ttl", 3, "--terminals", 4, "--backend", "trio")
    )
    assert report["carts"] == report["expired"] == 60
    assert report["after_the_leader"] > 0
    assert len(report["servers"]) == 3


@pytest.mark.slow
def test_stocktake_finds_differences_while_tills_sell(run_example: RunExample) -> None:
    report = run_example(stocktake, "--articles", 200, "--differences", 20, "--terminals", 3)
    assert (report["articles"], report["differences"]) == (200, 20)
    assert report["orders_meanwhile"] > 0
    first, then = report["copied_from"]
    assert first != then


@pytest.mark.slow
def test_order_upload_applies_repeated_upload_once(run_example: RunExample) -> None:
    report = run_example(
        order_upload, "--servers", 1, "--orders", 100, "--terminals", 2, "--backend", "trio"
    )
    applied, replayed = report["applied"], report["replayed"]
    assert applied[0] == replayed[1] == report["lines"] - len(report["refused_lines"])
    assert applied[1] == replayed[0] == 0
    assert report["met"] < report["parked_orders"]
    assert report["shortfall"] > 0


@pytest.mark.slow
def test_nightly_import_completes_after_kill_and_rerun(
    run_example: RunExample, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nightly_import, "SKUS", nightly_import.SKUS[:200])
    report = run_example(
        *(nightly_import, "--lines", 5_000, "--seconds", 0.2, "--terminals", 2, "--servers", 1),
        *("--slower", 1_000),  # This test does not check performance.
    )
    assert report["from_the_killed_run"] >= 0.4 * 5_000
    assert report["from_the_killed_run"] + report["from_the_second_run"] == 5_000


@pytest.mark.slow
def test_two_clusters_with_the_same_name_either_warn_or_merge(
    run_example: RunExample, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A user's state folder never records temporary data. That of a test does, which would keep the
    # second cluster from starting.
    monkeypatch.setenv("XDG_STATE_HOME", os.devnull)
    report = run_example(two_clusters)
    names = {f"{group}-{number}" for group in ("north", "south") for number in (1, 2, 3)}
    assert set(report["alarms"]) == names
    assert {each["name"] for each in report["servers"]} == names
    roles = sorted(each["role"] for each in report["servers"])
    assert roles == ["follower"] * 4 + ["leader", "learner"]


@pytest.mark.slow
def test_worst_day_ends_with_books_that_equal_the_shelf() -> None:
    status, report = run("worst_day.py", timeout=worst_day.CATCH_UP_S)
    assert (status, report["problems"]) == (0, [])
    counts = [report[name] for name in ("till_sales", "returns", "web_orders", "turned_away")]
    invoices, _ = worst_day.read_invoices(None)
    assert sum(counts) == len(invoices)
    assert all(counts)


@pytest.mark.slow
def test_worst_day_with_a_copy_enters_only_the_papers_that_had_not_reached_it() -> None:
    status, report = run("worst_day.py", "--ending", "copy", timeout=worst_day.CATCH_UP_S)
    assert (status, report["problems"]) == (0, [])
    assert (report["papers"], report["entered_again"]) == (64, 3)
    assert set(report["copy_lag_ms"]) == {"median", "max"}


@pytest.mark.slow
def test_worst_day_fails_if_a_till_loses_its_journal_too(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    restore = worst_day.restore

    async def restore_without_journal(servers: ServerProcesses, backup: Path) -> None:
        for file in servers.directory.glob("till-2.db*"):
            file.unlink()
        await restore(servers, backup)

    monkeypatch.setattr(worst_day, "restore", restore_without_journal)
    monkeypatch.setattr(sys, "argv", ["worst_day.py"])
    assert worst_day.main() == 1
    assert "The books differ from the shelf" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("script", "arguments", "message"),
    [
        (online_retail, ["nowhere.csv"], "cannot read nowhere.csv"),
        (online_retail, [__file__], "not in the format of the Online Retail data set"),
        (online_retail, [__file__, "--sample", "5"], "already exists; choose another name"),
        (worst_day, ["--retail", "nowhere.csv"], "cannot read nowhere.csv"),
        (flash_sale, ["--election", "coin"], "choose one of: bully"),
        (flash_sale, ["--units", "0"], "must be at least 1"),
        (lost_majority, ["--servers", "4"], "must be an odd number, at least 3"),
        (flash_sale, ["--loss", "1"], "must be at least 0 and less than 1"),
        (order_desk, ["shop", "MUG", "--sell", "-1"], "cannot be negative"),
        (order_desk, ["shop", "MUG", "--key", "nowhere"], "nowhere"),
        (server, ["shop", "unused", "--election", "coin"], "choose one of: bully"),
    ],
)
def test_usage_error_prints_message_without_traceback(
    script: ModuleType,
    arguments: list[str],
    message: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(sys, "argv", [script.__name__, *arguments])
    try:
        status = script.main()
    except SystemExit as end:
        status = end.code
    stderr = capsys.readouterr().err
    assert status == 2
    assert message in stderr.splitlines()[-1]
    assert "Traceback" not in stderr


@pytest.mark.slow
def test_order_desk_sells_through_reference_servers(tmp_path: Path) -> None:
    """Both scripts run on asyncio and on trio."""
    cluster = f"shop-{secrets.token_hex(4)}"
    running = [
        subprocess.Popen(
            command("server.py", cluster, tmp_path / f"node-{n}", "--backend", backend, "--json"),
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            env=environment(),
        )
        for n, backend in enumerate(("asyncio", "trio", "asyncio"))
    ]
    try:
        ask = ("order_desk.py", cluster, "MUG")
        status, report = run(*ask, "--receive", 10, "--sell", 6, "--reference", "order-1")
        assert (status, report["verdict"], report["sold"], report["available"]) == (0, "ok", 6, 4)
        assert len(report["servers"]) == 3
        status, report = run(*ask, "--sell", 6, "--backend", "trio")
        assert (status, report["verdict"], report["refused"]) == (1, "refused", 6)
        for node in running:
            node.send_signal(signal.SIGTERM)
        for node in running:
            out, _ = node.communicate(timeout=MAX_WAIT_S)
            left = json.loads(out.splitlines()[-1])
            assert node.returncode == 0
            assert (left["verdict"], left["digest"]) == ("ok", report["digest"])
    finally:
        for node in running:
            node.kill()
            node.communicate()
