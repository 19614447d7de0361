"""Small runs of the benchmarks, which check the structure of their results."""

import os
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import pytest

from benchmarks import __main__ as benchmarks
from benchmarks.failures import gap, gap_round, rolling, switching
from benchmarks.harness import goals, load
from benchmarks.shop import till, till_requests
from benchmarks.throughput import long_day, rates, sizing, transports, web
from distinv import InventoryClient
from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.sampled

ROOT = Path(__file__).parents[2]

Run = Callable[..., dict[str, Any]]


@pytest.fixture(autouse=True)
def short_waits(quick_program: tuple[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten warm-ups and pauses, since these tests do not check performance."""
    monkeypatch.setattr(rates, "ServerProcesses", partial(ServerProcesses, program=quick_program))
    monkeypatch.setattr(load, "run_round", partial(load.run_round, warm_up_s=0.05))
    monkeypatch.chdir(ROOT)  # The servers must be able to import benchmarks.harness.short_log.
    for module, pause in (
        (gap_round, "QUIET_S"),
        (load, "WARM_UP_S"),
        (rolling, "QUIET_S"),
        (rolling, "AROUND_S"),
        (switching, "QUIET_S"),
    ):
        monkeypatch.setattr(module, pause, 0.1)


@pytest.fixture
def run(run_main: Run) -> Run:
    return partial(run_main, benchmarks, "--rounds", 1, "--wait", 0)


@pytest.mark.slow
def test_rate_and_memory_benchmarks_report_figures(run: Run) -> None:
    found = run(
        *("updates", "reads", "memory", "--seconds", "0.1", "--callers", "4", "--levels", "1000"),
        *("--servers", "1"),
    )
    assert found["runs"]["updates"]["machine"]["cores"] == os.cpu_count()
    rows = {(row["what"], row["callers"]): row for row in found["rates"]}
    assert rows.keys() == {("updates", 4), ("linearizable reads", 64)}
    for row in rows.values():  # On a busy machine, no call may complete in such a short round.
        assert (row["per_s"]["median"] > 0) == (row["p50_ms"]["median"] > 0)
    assert found["memory_mb"]["full"]["min"] > 0


@pytest.mark.slow
def test_gap_benchmark_measures_each_event_beside_a_baseline(run: Run) -> None:
    found = run("gap", "--kills", "1", "--peers", "distinv", "--baseline", str(ROOT))
    peers = found["write_gap_ms"]["peers"]
    assert list(peers) == ["distinv", "baseline"]
    for gaps in peers.values():
        assert gaps.keys() == {"killed", "silent", "returned"}
        assert all(gap_ms["median"] > 0 for gap_ms in gaps.values())


@pytest.mark.slow
def test_gap_benchmark_says_that_it_uses_loopback(
    run: Run, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    gap.show(run("gap", "--kills", "1", "--peers", "distinv"))
    assert "Measured on loopback, which can shorten the pause: root" in capfd.readouterr().out


@pytest.mark.slow
def test_gap_round_has_a_new_client_for_each_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    writers: set[InventoryClient] = set()
    watchers: set[InventoryClient] = set()
    status = InventoryClient.status

    async def record_update(inventory: InventoryClient, sku: str) -> None:
        writers.add(inventory)
        await load.update(inventory, sku)

    async def record_status(inventory: InventoryClient, **options: Any) -> Any:
        watchers.add(inventory)
        return await status(inventory, **options)

    monkeypatch.setattr(gap_round, "update", record_update)
    monkeypatch.setattr(InventoryClient, "status", record_status)
    anyio.run(gap_round.run_on_new_cluster, "ring", tmp_path)
    assert (len(writers), len(watchers)) == (2 * gap_round.WORKERS, 1)
    assert writers.isdisjoint(watchers)


@pytest.mark.slow
def test_curve_reports_every_point() -> None:
    """Call `measure` directly, because `main` fails if a slow machine yields an empty round."""
    options = benchmarks.read_options(["lines", "--quick", "--seconds", "0.1", "--wait", "0"])
    found = anyio.run(benchmarks.measure, options)
    assert found["failed"] == {}
    rows = found["lines"]["rows"]
    assert [row["point"] for row in rows] == [1, 20, 100]
    assert all((row["per_s"]["median"] > 0) == (row["p50_ms"]["median"] > 0) for row in rows)
    assert any(row["per_s"]["median"] > 0 for row in rows)


@pytest.mark.parametrize("runs", [3])
@pytest.mark.slow
def test_every_start_order_bootstraps_one_cluster(run: Run, runs: int) -> None:
    found = run("births", "--runs", runs, "--side-by-side", runs)["births"]
    assert (found["runs"], found["good"], found["problems"]) == (runs, runs, [])
    assert found["born_s"].keys() == set(["within 50 ms", "500 ms apart", "one late"][:runs])


@pytest.mark.slow
def test_lagging_server_catches_up_from_snapshot(run: Run) -> None:
    found = run("come-back", "--commands", "400", "--keep", "5")["come_back"]
    assert found["by_snapshot"]
    assert found["seq_after"] - found["seq_before"] == 400
    assert len(found["digests"]) == len(found["state_digests"]) == 1


@pytest.mark.slow
def test_sales_continue_after_a_crash_during_a_backlog(run: Run) -> None:
    (found,) = run("backlog", "--rounds", "1", "--seconds", "0.1")["backlog"]["distinv"]
    assert found["wrong_units"] == 0


@pytest.mark.slow
def test_all_servers_are_replaced_under_load(run: Run) -> None:
    found = run("replace", "--orders", "500")["replace"]
    assert [server["snapshots"] for server in found["servers"]] == [1, 1, 1]
    assert (found["failed"], found["is_stock_exact"]) == ([], True)


@pytest.mark.slow
def test_books_benchmark_compares_each_export_with_the_ledger(run: Run) -> None:
    jobs = run("books", "--orders", "50")["books"]["versions"]["distinv"]
    assert jobs["the whole ledger"]["ledgers"]["median"] == 1
    assert "report of the year by event" in jobs


@pytest.mark.slow
def test_import_benchmark_compares_each_job_with_the_baseline(run: Run) -> None:
    found = run("import-cpu", "--lines", "50", "--baseline", str(Path(__file__).parents[2]))
    jobs = found["import_cpu"]["jobs"]
    assert [job for job in jobs if "ratio" in jobs[job]] == ["orders", "first-stock", "next-stock"]


@pytest.mark.slow
def test_till_sells_during_a_job_of_the_back_office(run: Run) -> None:
    found = run("busy-day", "--levels", "2000", "--jobs", "close-shop")["busy_day"]
    job = found["versions"]["distinv"]["jobs"]["close-shop"]
    assert (job["problems"], job["failed_sales"]) == ([], 0)
    assert job["longest_wait_ms"]["median"] > 0


@pytest.mark.slow
def test_new_server_becomes_voter_under_write_load(run: Run) -> None:
    few = ("--levels", "3000", "--keep", "2", "--seconds", "0.1")
    found = run("million", *few)["million"]
    assert found["installed_s"] <= found["voter_s"]
    assert found["writes"]["until it votes"]["per_s"] > 0
    assert found["memory_mb"]["joined"].keys() == {"server-1", "server-2", "server-3"}
    assert len(found["digests"]) == 1


@pytest.mark.slow
def test_rolling_restart_fails_no_calls(run: Run) -> None:
    found = run("rolling", "--callers", "8", "--transfers", "1")["rolling"]
    assert (found["failed_count"], found["rounds"], found["transfers"]) == (0, 1, 1)
    assert found["answered"] > 0
    assert len(found["digests"]) == 1


@pytest.mark.parametrize("switches", [8])
@pytest.mark.slow
def test_switches_and_leader_kills_fail_no_calls(
    run: Run, switches: int, capfd: pytest.CaptureFixture[str]
) -> None:
    found = run("switching", "--switches", switches, "--callers", "8")
    data = found["switching"]
    assert (data["failed"], data["leader_kills"], len(data["digests"])) == ([], switches, 1)
    assert data["shipped"] == data["answered"] > 0
    assert list(data["rows"][0]["after_restart"].values()) == ["ring/group"] * 3
    switching.show(found)
    assert "on all 3; on all 3" in capfd.readouterr().out


@pytest.mark.slow
def test_transport_benchmark_compares_a_cluster_and_a_client(
    run: Run, capfd: pytest.CaptureFixture[str]
) -> None:
    found = run("transports", "--rounds", "2", "--seconds", "0.5", "--callers", "4")
    assert [len(row["tcp"]["by_round"]["per_s"]) for row in found["transports"]["rows"]] == [2, 2]
    transports.show(found)
    assert capfd.readouterr().out.count("TCP / UDP = ") == 2


@pytest.mark.slow
def test_long_day_reports_every_stretch_and_the_maintenance(run: Run) -> None:
    found = run("long-day", "--orders", "300")
    assert [row["orders"] for row in found["long_day"]["rows"]] == list(range(10, 301, 10))
    assert list(found["long_day"]["maintenance"]) == ["backup", "verify", "restore"]
    assert all(cost["peak_mb"] > 10 for cost in found["long_day"]["maintenance"].values())
    long_day.show(found)


@pytest.mark.slow
def test_workers_benchmark_measures_every_goal_and_a_baseline() -> None:
    """Call `measure` directly, because `main` fails if PostgreSQL is not installed."""
    small = ["--rounds", "1", "--seconds", "0.5", "--orders", "100", "--wait", "0"]
    if shutil.which("cc"):
        small += ["--sync-ms", "2"]  # A system fails unless the delay reaches all of its servers.
    options = benchmarks.read_options(["workers", "--baseline", str(ROOT), *small])
    found = anyio.run(benchmarks.measure, options)
    assert found["failed"] == {}
    assert all("not installed" in reason for reason in found["workers"]["absent"].values())
    measured = {(row["what"], row["peer"]) for row in found["workers"]["rows"]}
    assert measured > {(what, peer) for what in goals.GOALS for peer in ("distinv", "baseline")}
    assert measured > {("local reads, 1 worker", "distinv"), ("local reads, 16 workers", "distinv")}


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler")
def test_cluster_keeps_selling_when_the_leader_has_a_slow_disk(run: Run) -> None:
    (found,) = run("slow-disk", "--seconds", "1")["slow_disk"]["rounds"]["distinv"]
    assert found["slow_syncs"] > 0
    assert (found["failed"], found["wrong_units"]) == (0, 0)


@pytest.mark.slow
def test_sizing_separates_measured_from_extrapolated_figures(
    run: Run, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sizing, "MAINTAINED_MAX", 10)
    found = run("sizing", "--orders", "100", "--seconds", "0.5")
    rows = found["sizing"]["rows"]
    assert [(row["orders"], "maintenance" in row) for row in rows] == [
        (10, True),
        (100, False),
        (1_000, False),
        (10_000, False),
    ]
    assert sizing.largest_real(rows)["orders"] == 100
    sizing.show(found)
    assert "minutes for verify, from 10 orders" in capfd.readouterr().out


@pytest.mark.parametrize("streams", [1_000])
@pytest.mark.slow
def test_all_event_streams_get_every_sale(
    run: Run, streams: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The benchmark itself fails if any stream misses a sale."""
    monkeypatch.setattr(web, "STREAMS", streams)
    found = run("web", "--quick", "--seconds", "0.1", "--servers", "1")
    assert f"% of a core, {streams:,} streams: distinv web" in found["web"]


@pytest.mark.slow
def test_till_benchmark_reports_every_figure(
    run: Run, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """The benchmark itself fails if a receipt is lost or doubled."""
    monkeypatch.setattr(till, "RECEIPTS", 75)
    monkeypatch.setattr(till_requests, "OUTAGES_S", {"an hour": 3_600})
    found = run("till", "--servers", "1")
    data = found["till"]
    assert len(data["sell"]) == 6
    assert len(data["requests"]) == 3
    assert min(data["requests"].values()) >= 1
    assert data["waiting_entries"].keys() == {"running", "restarted"}
    assert [row["receipts"] for row in data["catch_up"]] == [75, 750]
    till.show(found)
    assert "blocking, catching up" in capfd.readouterr().out
