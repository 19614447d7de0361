"""Measures the CPU time of importing orders and stock lists into an `InventoryStore`.

Each round runs `import_job` in new processes. With `--baseline`, another checkout has a turn too.
"""

import argparse
from pathlib import Path
from typing import Any

from benchmarks.harness.baselines import run_module
from benchmarks.harness.figures import Figures, show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from benchmarks.shop import import_job

LINES = 200_000


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    lines = options.lines or LINES
    jobs = {job: await measure_job(job, lines, options) for job in import_job.JOBS}
    return {"import_cpu": {"lines": lines, "jobs": jobs}}


async def measure_job(job: str, lines: int, options: argparse.Namespace) -> dict[str, Figures]:
    async def cpu_s(checkout: Path) -> float:
        module = import_job.__name__
        result = await run_module(checkout, module, job, str(lines), parent=options.directory)
        return float(result["cpu_s"])

    own_s = []
    baseline_s = []
    for _ in range(options.curve_rounds):
        own_s.append(await cpu_s(REPOSITORY))
        if options.baseline is not None:
            baseline_s.append(await cpu_s(options.baseline))
    figures = {"cpu_s": summary(own_s)}
    if baseline_s:
        figures["baseline_s"] = summary(baseline_s)
        figures["ratio"] = summary([own / baseline for own, baseline in zip(own_s, baseline_s)])
    return figures


def succeeded(found: dict[str, Any]) -> bool:
    """Return whether there are results. An import that leaves out a line ends its process."""
    return "import_cpu" in found


def show(found: dict[str, Any]) -> None:
    data = found["import_cpu"]
    print(f"CPU time of importing {data['lines']:,} lines")
    for job, figures in data["jobs"].items():
        text = f"{job:<14}{show_figures(figures['cpu_s'])} s"
        if "ratio" in figures:
            text += f", baseline {show_figures(figures['baseline_s'])} s"
            text += f", ratio {show_figures(figures['ratio'])}"
        print(text)
