"""Draws the report's plots as SVG files. This is the only module that imports matplotlib."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeAlias

import matplotlib

matplotlib.use("svg")

import matplotlib.pyplot as plt
from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, NullFormatter

from benchmarks.failures.gap import FAULTS, LABELS
from benchmarks.failures.gap_round import WORKERS
from benchmarks.harness import sync_delay
from benchmarks.harness.turns import QUANTILES
from benchmarks.throughput.compare import READERS

Results: TypeAlias = dict[str, Any]

SIZE = (7.2, 4.2)
"""Figure size in inches."""
COLORS = {
    "distinv": "#c1121f",
    "baseline": "#e5989b",
    "postgresql": "#336791",
    "postgresql-early": "#9dbcd4",
    "floor": "#6c757d",
    "etcd": "#1d4e89",
    "etcd-equal": "#74a9cf",
    "etcd-python": "#74a9cf",
    "jetstream": "#2a9d8f",
    "redis": "#e9a03b",
    "pysyncobj": "#7b2cbf",
    "pysyncobj-synced": "#a45ee5",
    "pysyncobj-memory": "#d7b9f0",
}
OURS = COLORS["distinv"]
STYLE: Any = {
    "svg.hashsalt": "distinv",  # Makes the output reproducible.
    "svg.fonttype": "none",
    "font.family": "sans-serif",
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.grid": True,
    "grid.alpha": 0.3,
    "legend.frameon": False,
}


def draw(results: Results, directory: Path) -> list[str]:
    """Draw the plots of all measured parts and return their file names."""
    drawn = []
    with plt.rc_context(STYLE):
        for name, (part, paint) in PLOTS.items():
            if part in results:
                figure, axes = plt.subplots(figsize=SIZE, layout="constrained")
                paint(results, axes)
                # An opaque background keeps the plot readable in dark mode.
                figure.savefig(
                    directory / f"{name}.svg", metadata={"Date": None}, facecolor="white"
                )
                plt.close(figure)
                drawn.append(f"{name}.svg")
    return drawn


def band(axes: Axes, points: Sequence[float], rows: Sequence[Any], name: str, **how: Any) -> None:
    """Plot the medians as a line, with a shaded band from minimum to maximum."""
    figures = [row[name] for row in rows]
    axes.plot(points, [each["median"] for each in figures], marker="o", markersize=4, **how)
    low, high = ([each[end] for each in figures] for end in ("min", "max"))
    axes.fill_between(points, low, high, color=how.get("color"), alpha=0.15, linewidth=0)


def start_at_zero(axes: Axes, figures: Sequence[Any]) -> None:
    """Start the y axis at 0, so that proportions are not distorted."""
    axes.set_ylim(0, 1.1 * max(each["max"] for each in figures))


def logarithmic(axis: Any) -> None:
    """Label a logarithmic axis with plain numbers instead of exponents."""
    axis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,g}"))
    axis.set_minor_formatter(NullFormatter())


def ticks_at(axis: Any, points: Sequence[float]) -> None:
    """Place ticks at the measured points only."""
    axis.set_ticks(points, [f"{point:,}" for point in points])
    axis.set_ticks([], minor=True)


def shipped(results: Results, axes: Axes) -> None:
    """Draw a group of bars per workload, with error bars from minimum to maximum."""
    data = results["orders"]
    names = list(data["peers"])
    for index, name in enumerate(names):
        rates = [row["per_s"] for row in data["rows"] if row["peer"] == name]
        spread = [[rate["median"] - rate["min"] for rate in rates]]
        spread.append([rate["max"] - rate["median"] for rate in rates])
        axes.barh(
            [group + index / (len(names) + 1) for group in range(len(rates))],
            [rate["median"] for rate in rates],
            1 / (len(names) + 1),
            xerr=spread,
            error_kw={"linewidth": 0.8},
            color=COLORS[name],
            label=name,
        )
    workloads = list(dict.fromkeys(row["what"] for row in data["rows"]))
    middle = (len(names) - 1) / 2 / (len(names) + 1)
    axes.set_yticks([group + middle for group in range(len(workloads))], workloads)
    axes.invert_yaxis()
    axes.set(xlabel=f"orders per second\n{sync_delay.note(data)}".strip())
    axes.set_title("Order throughput (servers and callers on one machine)")
    axes.legend(fontsize="small")


def throughput(results: Results, axes: Axes) -> None:
    rows = [row for row in results["compare"]["rows"] if row["what"] == "updates"]
    for peer, color in COLORS.items():
        own = [row for row in rows if row["peer"] == peer]
        if own:
            band(axes, [row["callers"] for row in own], own, "per_s", color=color, label=peer)
    axes.set(xscale="log", yscale="log", xlabel="concurrent callers", ylabel="updates per second")
    ticks_at(axes.xaxis, sorted({row["callers"] for row in rows}))
    logarithmic(axes.yaxis)
    axes.set_title("Update throughput (three servers and callers on one machine)")
    axes.legend(fontsize="small", ncols=2)


def latency(results: Results, axes: Axes) -> None:
    """Draw the cumulative latency distribution of updates, with 64 callers if measured."""
    rows = [row for row in results["compare"]["rows"] if row["what"] == "updates"]
    callers = READERS if any(row["callers"] == READERS for row in rows) else rows[0]["callers"]
    for row in rows:
        if row["callers"] == callers:
            color, percent = COLORS[row["peer"]], [100 * part for part in QUANTILES]
            axes.plot(row["latency_ms"], percent, color=color, label=row["peer"])
    axes.set(xscale="log", xlabel="latency (ms)", ylabel="updates completed (%)")
    logarithmic(axes.xaxis)
    axes.set_title(f"Cumulative distribution of update latency ({callers} callers)")
    axes.legend(fontsize="small")


def failover(results: Results, axes: Axes) -> None:
    """Draw each system's median pause and its range, grouped by fault."""
    peers = results["write_gap_ms"]["peers"]
    faults = [fault for fault in FAULTS if fault in peers["distinv"]]
    width = 0.8 / len(peers)
    for index, (name, gaps) in enumerate(peers.items()):
        pauses = [gaps[fault] for fault in faults]
        offset = width * (index - (len(peers) - 1) / 2)
        below = [each["median"] - each["min"] for each in pauses]
        above = [each["max"] - each["median"] for each in pauses]
        bars = axes.bar(
            [group + offset for group in range(len(faults))],
            [each["median"] for each in pauses],
            width,
            yerr=[below, above],
            capsize=3,
            color=COLORS[name],
            label=LABELS[name],
        )
        axes.bar_label(bars, fmt="{:,.0f} ms", padding=3)
    axes.set_xticks(range(len(faults)), [FAULTS[fault] for fault in faults])
    axes.grid(visible=False, axis="x")
    axes.set_ylabel("pause in writes (ms), median and range")
    axes.set_ylim(top=1.2 * axes.get_ylim()[1])  # Leave room for the legend.
    axes.set_title(f"Failover with three servers and {WORKERS} workers")
    axes.legend(loc="upper center", ncols=len(peers))


def curve(
    part: str, figure: str, label: str, title: str, *, log: bool = True
) -> Callable[[Results, Axes], None]:
    """Return a function that draws one scaling curve."""

    def paint(results: Results, axes: Axes) -> None:
        rows = results[part]["rows"]
        points = [row["point"] for row in rows]
        band(axes, points, rows, figure, color=OURS)
        axes.set(xlabel=results[part]["what"], ylabel=label)
        start_at_zero(axes, [row[figure] for row in rows])
        if log:
            axes.set_xscale("log")
        ticks_at(axes.xaxis, points)
        axes.set_title(title)

    return paint


PLOTS: dict[str, tuple[str, Callable[[Results, Axes], None]]] = {
    "orders": ("orders", shipped),
    "compare-throughput": ("compare", throughput),
    "compare-latency": ("compare", latency),
    "gap": ("write_gap_ms", failover),
    "servers": (
        "servers",
        curve(
            "servers",
            "per_s",
            "updates per second",
            "Throughput by cluster size (64 callers)",
            log=False,
        ),
    ),
    "lines": (
        "lines",
        curve("lines", "per_s", "order lines per second", "Throughput by order size (64 callers)"),
    ),
    "skus": (
        "skus",
        curve(
            "skus",
            "servers_us",
            "CPU time per update (µs)",
            "CPU time by inventory size (one server)",
        ),
    ),
}
"""The result key and drawing function of each plot, by file name.

A file name must start with the name of its part.
"""
