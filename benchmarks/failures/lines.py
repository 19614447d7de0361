"""Times transfers on typical and busy lines, in virtual time, beside other checkouts of distinv.

Run it with `python -m benchmarks.failures.lines [CHECKOUT ...]`. It fails if a call fails, or if a
transfer takes over 1.25 times as long as with the fastest of those checkouts, which must be of
0.7.0 or later.
"""

import argparse
import json
import logging
import os
import subprocess
import sys
from pathlib import Path
from statistics import mean
from typing import Any

from attrs import asdict

from benchmarks.harness.busy_lines import BUSY_LINES, sell_during
from benchmarks.harness.virtual_lines import time_all_lines

ROOT = Path(__file__).resolve().parents[2]
RATIO_MAX = 1.25
_PROGRAM = f"""
import sys, distinv
sys.path.insert(0, {str(ROOT)!r})
from benchmarks.failures.lines import print_figures
print_figures()
"""
"""Takes distinv from `PYTHONPATH`, but the benchmarks from this checkout."""

Figures = dict[str, dict[str, Any]]


def print_figures() -> None:
    logging.disable(logging.WARNING)
    typical = {name: {"seconds": mean(seconds)} for name, seconds in time_all_lines().items()}
    busy = {name: asdict(sell_during(case)) for name, case in BUSY_LINES.items()}
    print(json.dumps(typical | busy))


def measure(checkout: Path) -> Figures:
    """Return the figures for each line, with this harness and the checkout's distinv."""
    command = [sys.executable, "-P", "-c", _PROGRAM]
    output = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(checkout)})
    return dict(json.loads(output))


def print_row(name: str, figures: list[float]) -> None:
    print(f"{name:<30}", *(f"{figure:>8.2f}" for figure in figures))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkouts", metavar="CHECKOUT", type=Path, nargs="*")
    checkouts = parser.parse_args().checkouts
    for checkout in checkouts:
        if not (checkout / "distinv/__init__.py").is_file():
            parser.error(f"{checkout} has no distinv/__init__.py; expected a checkout of distinv")
    baselines = [measure(checkout) for checkout in checkouts]
    headings = [*(checkout.name for checkout in checkouts), "this", "ratio"]
    print(f"{'seconds':<30}", *(f"{heading:>8}" for heading in headings))
    ratios = []
    found = measure(ROOT)
    for name, figures in found.items():
        seconds = figures["seconds"]
        others = [baseline[name]["seconds"] for baseline in baselines]
        ratio = seconds / min(others, default=seconds)
        ratios.append(ratio)
        print_row(name, [*others, seconds, ratio])
    print("\nseconds per call")
    for name in BUSY_LINES:
        print_row(name, [each[name]["call_seconds"] for each in (*baselines, found)])
    failed_calls = sum(found[name]["failed_calls"] for name in BUSY_LINES)
    print(f"\nFailed calls: {failed_calls}")
    return 0 if max(ratios) <= RATIO_MAX and not failed_calls else 1


if __name__ == "__main__":
    sys.exit(main())
