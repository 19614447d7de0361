"""Per-round ratios that the tables of the individual parts do not show."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from benchmarks.harness.figures import Figures, summary

LATENCY_PEERS = ("etcd", "floor")
"""The peers whose single-caller update latency is compared with distinv's."""
CURVE_RATIOS = (
    ("Throughput: 10 % packet loss / no loss", "loss", "per_s", 10, 0),
    ("CPU time per update: 1,000,000 SKUs / 1,000 SKUs", "skus", "servers_us", 1_000_000, 1_000),
    ("Throughput: trio / asyncio", "backends", "per_s", "trio", "asyncio"),
)
"""The label, curve and figure of each ratio, and the points of its numerator and denominator."""


def measured(results: dict[str, Any]) -> Iterator[tuple[str, Figures]]:
    """Yield the label and value of each ratio for which the results have data."""
    rows = results.get("compare", {}).get("rows", ())
    latencies = {
        row["peer"]: row.get("times_p50")
        for row in rows
        if (row["what"], row["callers"]) == ("updates", 1)
    }
    for peer in LATENCY_PEERS:
        if ratio := latencies.get(peer):
            yield f"Median update latency with 1 caller: distinv / {peer}", ratio
    for label, curve, figure, numerator, denominator in CURVE_RATIOS:
        rows = results.get(curve, {}).get("rows", ())
        by_point = {row["point"]: row["by_round"][figure] for row in rows}
        if numerator in by_point and denominator in by_point:
            pairs = zip(by_point[numerator], by_point[denominator], strict=True)
            yield label, summary([above / below for above, below in pairs])
