"""Tests that the READMEs and the report match the suite's peers, settings and figures."""

import json
import re

import pytest
from documents import DOCS, ROOT, table

from benchmarks.failures import gap
from benchmarks.harness.figures import show_figures
from benchmarks.harness.history import LINES
from benchmarks.parts import REPORT
from benchmarks.peers import PEERS, STOCK_SYSTEMS
from benchmarks.peers.postgresql import SETTINGS
from benchmarks.peers.redis_aof import RedisAof

DISKS = {"0.1 ms per sync": "benchmarks", "2 ms per sync (simulated)": "benchmarks/2ms"}


def test_report_lists_every_peer_with_its_guarantees(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # The page covers newer versions in prose.
    monkeypatch.setattr(RedisAof, "version", lambda peer: "7.0.15")
    columns = ("Setup", "Durability when acknowledged", "Linearizable", "Exactly once")
    rows = table(DOCS / "benchmarks/report.md", ("System", "Version", *columns))
    documented = [tuple(row[column] for column in ("System", *columns)) for row in rows]
    assert documented == [
        (f"`{name}`", peer.title, promises.durable, promises.linearizable, promises.once)
        for name, peer in (STOCK_SYSTEMS | PEERS).items()
        for promises in [peer.promises]
    ]


def test_published_report_has_exactly_the_default_parts() -> None:
    report = json.loads((DOCS / "benchmarks/report.json").read_text("utf-8"))
    assert list(report["runs"]) == list(REPORT)


def test_benchmarks_readme_lists_every_postgresql_setting() -> None:
    documented = [
        tuple(row.values())
        for row in table(ROOT / "benchmarks/README.md", ("Setting", "Value", "Reason"))
    ]
    assert documented == [
        (f"`{name}`", f"`{value}`", why) for name, (value, why) in SETTINGS.items()
    ]


def test_readme_repeats_the_figures_of_both_reports() -> None:
    rows = table(ROOT / "README.md", ("calls per second", *DISKS))
    assert len(rows) >= 3
    for disk, folder in DISKS.items():
        report = json.loads((DOCS / folder / "report.json").read_text("utf-8"))
        results = {(each["what"], each["peer"]): each for each in report["workers"]["rows"]}
        for row in rows:
            what = re.sub(r" of \d+ lines?", "", row["calls per second"])
            expected = show_figures(results[what, "distinv"]["per_s"])
            if not what.startswith("LiveStock"):
                ratio = results[what, "postgresql-early"]["times_per_s"]
                expected += f", ratio {show_figures(ratio)}"
            assert row[disk] == expected


def test_readme_states_the_size_of_each_order() -> None:
    labels = [
        row["calls per second"] for row in table(ROOT / "README.md", ("calls per second", *DISKS))
    ]
    for label in labels:
        if label.startswith("orders"):
            size = f"{LINES} lines" if "worker" in label else "1 line"
            assert label.startswith(f"orders of {size},")


def test_readme_repeats_every_failover_pause() -> None:
    report = json.loads((DOCS / "benchmarks/report.json").read_text("utf-8"))
    peers = report["write_gap_ms"]["peers"]
    heads = ("pause in writes, in ms", *(gap.LABELS[name] for name in peers))
    assert [list(row.values()) for row in table(ROOT / "README.md", heads)] == [
        [label, *(show_figures(pauses[fault]) for pauses in peers.values())]
        for fault, label in gap.FAULTS.items()
        if fault in peers["distinv"]
    ]
