"""The speed goals, and whether the results of the `workers` part meet them."""

from typing import Any

from benchmarks.harness.figures import show_figures
from benchmarks.throughput import workers
from benchmarks.throughput.worker_turn import ORDERS, READS, SHARED_CLIENT, Workload

GOALS = {
    Workload(ORDERS, 1).name: 0.65,
    Workload(ORDERS, 4).name: 0.7,
    Workload(ORDERS, 16).name: 1.0,
    Workload(READS, 1).name: 0.17,
    Workload(READS, 16).name: 0.25,
    SHARED_CLIENT: 2.5,
}
"""The minimum ratio of distinv's rate to that of tuned PostgreSQL, by workload."""
MISSED = "**missed**"


def markdown(results: dict[str, Any]) -> list[str]:
    """Return the lines of the table, or no lines if the comparison was not measured."""
    data = results.get("workers")
    if not data or workers.TUNED in data["absent"]:
        return []
    if data.get("sync_ms"):
        return []  # These goals are for the real disk.
    rows = {(row["what"], row["peer"]): row for row in data["rows"]}
    heads = ["Workload", f"Rate / `{workers.TUNED}`", "Goal", "Verdict"]
    if (SHARED_CLIENT, workers.BASELINE) in rows:
        heads += [f"{figure} / distinv {data[workers.BASELINE]}" for figure in ("Rate", "p99")]
    lines = [f"| {' | '.join(heads)} |", "|---" * len(heads) + "|"]
    for what, goal in GOALS.items():
        ratio = rows[what, workers.TUNED]["times_per_s"]
        verdict = "met" if ratio["median"] >= goal else MISSED
        if data["history"] < workers.ORDERS:
            verdict = "too few orders"
        cells = [what, show_figures(ratio), f"at least {goal:g}", verdict]
        if baseline := rows.get((what, workers.BASELINE)):
            cells += [show_figures(baseline[name]) for name in ("times_per_s", "times_p99")]
        lines.append(f"| {' | '.join(cells)} |")
    return lines
